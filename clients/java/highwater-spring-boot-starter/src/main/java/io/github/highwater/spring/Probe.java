package io.github.highwater.spring;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Examines a data source that the work may never use. A pool can take long to report that its
 * database is down, so an attempt has a thread of its own, and only the first attempt gets much
 * time.
 *
 * <p>The first attempt gets as long as the pool waits, or up to 3 s if the connection that the work
 * is reading cannot see a guard. Later attempts get up to 250 ms.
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
   * Starts an attempt unless one is running, and reports whether it finds in time that the data
   * source can seal.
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
