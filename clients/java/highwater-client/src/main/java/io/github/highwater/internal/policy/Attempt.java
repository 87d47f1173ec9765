package io.github.highwater.internal.policy;

/**
 * When, where and why a request is sent.
 *
 * @param number the attempt's number, counted from 1
 * @param retry whether the attempt follows a failure or silence, unlike a first attempt or a
 *     refresh
 * @param hedge whether the attempt follows silence
 * @param reconnect whether the attempt needs a new connection, since a TCP balancer may have sent
 *     the idle connections to a failed node
 */
public record Attempt(
    int number, int endpoint, double sent, boolean retry, boolean hedge, boolean reconnect) {}
