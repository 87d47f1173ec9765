package io.github.highwater.internal.net;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Owns a client's threads, and runs the work that may block. Thread-safe. */
public final class Threads implements Executor {
  private static final System.Logger LOG = System.getLogger("io.github.highwater");
  private static final long STOP_MS = 1000;

  private final Set<Thread> all = ConcurrentHashMap.newKeySet();
  private final ExecutorService workers =
      new ThreadPoolExecutor(
          0,
          Integer.MAX_VALUE,
          5,
          TimeUnit.SECONDS,
          new SynchronousQueue<>(),
          task -> create("highwater-worker", task),
          new ThreadPoolExecutor.DiscardPolicy());
  private final Mailbox<Runnable> log = new Mailbox<>(this, 1024, (entry, dropped) -> entry.run());

  /**
   * Runs a task at once, on an idle or a new thread. After {@link #stop}, the task is discarded.
   */
  @Override
  public void execute(Runnable task) {
    workers.execute(task);
  }

  /** Logs on a worker, because the application's log may block. The cause may be null. */
  public void warn(String message, Throwable cause) {
    log.post(() -> LOG.log(Level.WARNING, message, cause));
  }

  /**
   * Waits for the other threads to finish, interrupts the threads that do not, and warns if any
   * still runs.
   */
  public void stop() {
    workers.shutdown();
    List<Thread> others = new ArrayList<>(all);
    others.remove(Thread.currentThread());
    join(others);
    others.forEach(Thread::interrupt);
    join(others);
    if (others.stream().anyMatch(Thread::isAlive)) {
      LOG.log(Level.WARNING, "a callback or name lookup is still blocked after close()");
    }
  }

  Thread create(String name, Runnable task) {
    all.removeIf(thread -> thread.getState() == Thread.State.TERMINATED);
    // The new thread inherits no thread-local values from the caller.
    Thread thread = new Thread(null, task, name, 0, false);
    thread.setDaemon(true);
    all.add(thread);
    return thread;
  }

  private static void join(List<Thread> threads) {
    double end = Loop.now() + STOP_MS;
    boolean interrupted = false;
    for (Thread thread : threads) {
      while (thread.isAlive() && Loop.now() < end) {
        try {
          thread.join(Math.max((long) (end - Loop.now()), 1));
        } catch (InterruptedException e) {
          interrupted = true;
        }
      }
    }
    if (interrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
