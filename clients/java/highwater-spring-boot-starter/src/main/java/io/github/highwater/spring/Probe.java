package io.github.highwater.spring;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Finds out whether a data source can seal, without holding up work that may never use it. A pool
 * can take long to report that its database is down, so each attempt runs on its own thread, and
 * the caller waits only for a limited time.
 *
 * <p>The caller chooses that time for the first attempt: the pool's own timeout, or 3 s if there is
 * probably no guard. Later attempts get up to 250 ms.
 */
final class Probe {
  private static final Duration LATER_WAIT = Duration.ofMillis(250);

  private final Callable<Access> examine;
  private FutureTask<Access> attempt; // guarded by this
  private long deadline; // the attempt's deadline, in System.nanoTime; guarded by this

  Probe(Callable<Access> examine) {
    this.examine = examine;
  }

  /**
   * Reports whether the data source is found, within the time limit, to be able to seal. Starts an
   * attempt to connect unless one is running. {@code firstWait} is the time limit of the first
   * attempt.
   */
  boolean findsWriter(Duration firstWait) {
    FutureTask<Access> current;
    long left;
    synchronized (this) {
      if (attempt == null || attempt.isDone()) {
        deadline = System.nanoTime() + (attempt == null ? firstWait : LATER_WAIT).toNanos();
        attempt = new FutureTask<>(examine);
        startThread(attempt);
      }
      current = attempt;
      left = deadline - System.nanoTime();
    }
    try {
      return current.get(left, TimeUnit.NANOSECONDS) == Access.WRITER;
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return false;
    } catch (ExecutionException | TimeoutException unreachable) {
      return false;
    }
  }

  static void startThread(Runnable work) {
    var thread = new Thread(work, "highwater-check");
    thread.setDaemon(true);
    thread.start();
  }
}
