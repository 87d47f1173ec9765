package io.github.highwater.internal.policy;

/**
 * When, where and why a request is sent.
 *
 * @param number the attempt's number, counted from 1
 * @param retry whether an earlier attempt failed or got no response; false for a first attempt, and
 *     for a wait's routine repeat
 * @param hedge whether the previous attempt is still open, without a response
 * @param reconnect whether the attempt needs a new connection, since a TCP balancer may have sent
 *     the idle connections to a failed node
 */
public record Attempt(
    int number, int endpoint, double sent, boolean retry, boolean hedge, boolean reconnect) {}
