package io.github.highwater.internal.policy;

/**
 * When, where and why a request is sent.
 *
 * @param number counts from 1
 * @param retry it follows a failure or silence, unlike a first attempt or a refresh
 * @param hedge it follows silence
 * @param reconnect it needs a new connection, since a TCP balancer may have sent the idle ones to a
 *     failed node
 */
public record Attempt(
    int number, int endpoint, double sent, boolean retry, boolean hedge, boolean reconnect) {}
