package io.github.highwater;

import java.util.OptionalInt;
import java.util.function.Consumer;

/**
 * The exclusive use of a resource, renewed in the background until it is closed or lost.
 *
 * <p>A process can pause between any check and its next write, so only a guard that checks {@link
 * #token} makes writes safe. A lease is thread-safe and belongs to no thread. It is not reentrant.
 * Later versions may add methods to this interface.
 */
public interface Lease extends AutoCloseable {
  /** Returns the resource. For a lease from a pool, that is the slot's name: {@code POOL/N}. */
  String resource();

  /** Returns the fencing token to send with every write. */
  long token();

  /** Returns the holder's name, which is informational. */
  String holder();

  /** Returns the slot's number, if the lease is from a pool. */
  OptionalInt slot();

  /** Reports whether work may continue. Reads the clock and sends no request. False is final. */
  boolean isHeld();

  /**
   * Throws unless {@link #isHeld} is true.
   *
   * @throws LeaseLostException once the lease may have ended, or has been released
   */
  void check();

  /**
   * Restarts {@link HoldOptions#maxHold}, which then limits the time between two calls instead of
   * the whole job. Under ShedLock, it restarts {@code lockAtMostFor}. Sends no request. Does
   * nothing without such a limit, or once the limit has run out.
   */
  default void progress() {}

  /**
   * Runs an action once if the lease is lost, but not if it is released first. Actions share one of
   * the client's threads, so they should be brief. If the lease is already lost, the action runs
   * now, on this thread.
   */
  void onLoss(Consumer<? super LeaseLostException> action);

  /**
   * Reports a loss that the client cannot see, such as a guard's rejection. Renewal stops and
   * {@link #check} throws. The holder must still close the lease. Has no effect on an ended lease.
   */
  void markLost(LeaseLostException cause);

  /**
   * Stops renewing and releases the lease, even if this thread is interrupted. Call it after the
   * work has stopped. If the cluster is unreachable, this logs a warning and the lease expires.
   *
   * @return whether {@link #isHeld} was true until this call
   */
  boolean release();

  /**
   * Releases the lease like {@link #release}, and reports a loss, so that a {@code try} block does
   * not appear to succeed without its lease. Does nothing after a release.
   *
   * @throws LeaseLostException if the lease was lost before this call
   */
  @Override
  void close();
}
