package io.github.highwater;

import java.time.Duration;

/** Commits a new lease's token to a guard, so that no earlier holder can write after that. */
@FunctionalInterface
public interface Sealer {
  /**
   * Presents the token in a transaction of its own, and returns once that has committed.
   *
   * <p>This runs on one of the client's threads. When the limit passes or the hold is cancelled,
   * that thread is interrupted and the lease is released. An implementation whose I/O ignores
   * interrupts, as JDBC does, should enforce the limit itself.
   *
   * @param limit the time allowed for this try, at least 5 s
   * @throws GuardBusyException to be called again, while the wait or the client's timeout lasts
   * @throws StaleTokenException if the guard has seen a newer token
   */
  void seal(Lease lease, Duration limit);

  /**
   * Returns how long each call of {@link #seal} may wait for a connection, in addition to the time
   * limit that the call is given. A sealer that borrows from a connection pool returns at least the
   * pool's timeout. The default is zero.
   */
  default Duration connectionWait() {
    return Duration.ZERO;
  }
}
