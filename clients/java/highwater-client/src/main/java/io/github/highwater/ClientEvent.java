package io.github.highwater;

import java.time.Duration;

/**
 * A sign of trouble. Fields that do not apply to its kind are null or 0.
 *
 * @param endpoint for a retry or failover: the URL of the endpoint
 * @param resource for a late renewal or loss: the lease's resource
 * @param token for a late renewal or loss: the lease's fencing token
 * @param remaining for a late renewal: the time until the lease expires
 * @param cause for a loss, and for a retry after a failure: the error that caused the event
 * @param dropped how many events were discarded before this one, because the listener was slow
 */
public record ClientEvent(
    Kind kind,
    String endpoint,
    String resource,
    long token,
    Duration remaining,
    HighwaterException cause,
    long dropped) {
  /** What happened. Later versions may add kinds. */
  public enum Kind {
    /** Another attempt starts, because one has failed or is slow. */
    RETRY,
    /** A call got its final response from another endpoint than the first that it tried. */
    FAILOVER,
    /** A lease has only half of its TTL left. */
    LATE_RENEWAL,
    /** A lease that the caller has received has expired, or was revoked or fenced. */
    LOSS
  }
}
