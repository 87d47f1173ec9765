package io.github.highwater.internal;

import java.util.OptionalInt;

/**
 * A lease as it was last granted or renewed.
 *
 * @param sent a stopwatch that was started before the node responded, so that the deadline never
 *     outlasts the cluster's
 */
public record Grant(
    String resource,
    String holder,
    long token,
    OptionalInt slot,
    long ttlMs,
    long remainingMs,
    Stopwatch sent) {
  // With this fraction of its TTL left, a lease is renewed early if another lease is due, so that
  // one request renews both.
  static final double NEARLY_DUE = 7 / 8.0;
  // With this fraction of its TTL left, a lease is due for renewal.
  static final double DUE = 3 / 4.0;
  // With this fraction of its TTL left, a lease's renewal is reported as late.
  static final double LATE = 1 / 2.0;
  // With this fraction of its TTL left, a lease counts as lost. The margin allows for clock drift
  // and for the time to stop the work.
  static final double MARGIN = 1 / 8.0;

  /** Returns the fraction of the TTL that is left. */
  double left() {
    return (remainingMs - sent.elapsedMs()) / ttlMs;
  }

  /** Returns the time until the lease counts as lost. */
  double usableMs() {
    return (left() - MARGIN) * ttlMs;
  }
}
