package io.github.highwater.internal.policy;

/**
 * The result of an unsuccessful attempt to send a request.
 *
 * @param position the request's place in the resource's queue, if it is an acquire that is waiting
 */
public record Verdict(Outcome outcome, double retryAfter, int position) {}
