package io.github.highwater.internal.policy;

/**
 * The result of an unsuccessful attempt.
 *
 * @param position a queued wait's place in the resource's queue
 */
public record Verdict(Outcome outcome, double retryAfter, int position) {}
