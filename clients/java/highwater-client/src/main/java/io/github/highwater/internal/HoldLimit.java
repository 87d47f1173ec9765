package io.github.highwater.internal;

import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * How long a job may keep its lease: a hold's {@code maxHold}, or ShedLock's {@code lockAtMostFor}.
 */
public final class HoldLimit {
  private volatile Stopwatch started = Stopwatch.start();
  private final String job;
  private final String setting;
  private final Duration length;

  /**
   * Starts a limit of the given length. {@code job} and {@code setting} name the job and the option
   * that set the limit, for the error that reports the lease lost.
   */
  public HoldLimit(String job, String setting, Duration length) {
    this.job = job;
    this.setting = setting;
    this.length = length;
  }

  /** Reports the lease lost, which stops its renewals. Its holder can still release it. */
  public void end(Lease lease) {
    lease.markLost(
        new LeaseLostException(job + " ran longer than its " + setting + " of " + length, null));
  }

  void restart() {
    started = Stopwatch.start();
  }

  boolean isReached() {
    return started.elapsedMs() >= (double) TimeUnit.MILLISECONDS.convert(length);
  }
}
