package io.github.highwater.internal.policy;

/**
 * The result of an unsuccessful attempt.
 *
 * @param position a queued wait's place in the resource's queue
 * @param noRefresh the node does not allow a queued wait to be repeated early
 */
public record Verdict(Outcome outcome, double retryAfter, int position, boolean noRefresh) {}
