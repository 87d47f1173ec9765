package io.github.highwater.internal;

import io.github.highwater.GuardBusyException;
import io.github.highwater.Lease;
import io.github.highwater.Sealer;
import io.github.highwater.UnavailableException;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.policy.Schedule;
import java.lang.reflect.UndeclaredThrowableException;
import java.time.Duration;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicReference;

/** Runs a Sealer within its time limits. */
final class Sealing {
  // The shortest time limit of a seal. It must outlast a guard's own delays: 2 s before it evicts a
  // stalled holder, and 3 s before it reports that it is busy.
  private static final double MIN_TRY_MS = 5000;
  // The longest time limit of one attempt to seal, unless the client's timeout is longer. Without
  // it, an acquire with a long wait would keep its lease for that long while the database does not
  // respond.
  private static final double MAX_TRY_MS = 60_000;

  private Sealing() {}

  /**
   * Seals the lease. While the guard is busy, it retries for the longer of waitMs and timeoutMs.
   */
  static void seal(Context context, Sealer sealer, Lease lease, double waitMs, double timeoutMs) {
    double end = Loop.now() + Math.max(waitMs, timeoutMs);
    double longestMs = Math.max(timeoutMs, MAX_TRY_MS);
    GuardBusyException busy = null;
    double backoffMs = 0;
    do {
      lease.check();
      long limitMs = (long) Math.max(Math.min(end - Loop.now(), longestMs), MIN_TRY_MS);
      try {
        if (tryOnce(context, sealer, lease, limitMs)) {
          return;
        }
        break;
      } catch (GuardBusyException e) {
        busy = e;
      }
      backoffMs = Schedule.nextBackoff(backoffMs);
      context.callers().sleep(Math.min(backoffMs, end - Loop.now()));
    } while (Loop.now() < end);
    throw busy != null
        ? busy
        : new UnavailableException(
            "the seal of "
                + lease.resource()
                + " did not finish in time; check the guard and its pool, or raise the timeout",
            null);
  }

  /**
   * Runs the sealer once, and returns false if the limit passes first. The sealer runs on a worker,
   * because JDBC calls ignore interrupts.
   */
  private static boolean tryOnce(Context context, Sealer sealer, Lease lease, long limitMs) {
    Promise<Boolean> finished = new Promise<>();
    AtomicReference<Throwable> failure = new AtomicReference<>();
    FutureTask<Void> task =
        new FutureTask<>(
            () -> {
              try {
                sealer.seal(lease, Duration.ofMillis(limitMs));
              } catch (Throwable e) {
                failure.set(e);
              }
              finished.complete(true);
            },
            null);
    double patienceMs = (double) limitMs + sealer.connectionWait().toMillis();
    context.threads().execute(task);
    try {
      if (context.callers().await(finished, patienceMs) == null) {
        return false;
      }
    } finally {
      task.cancel(finished.poll() == null);
    }
    if (failure.get() instanceof RuntimeException e) {
      throw e;
    } else if (failure.get() instanceof Error e) {
      throw e;
    } else if (failure.get() != null) { // a checked exception, which Kotlin code can throw
      throw new UndeclaredThrowableException(failure.get());
    }
    return true;
  }
}
