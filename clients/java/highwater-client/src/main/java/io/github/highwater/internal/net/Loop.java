package io.github.highwater.internal.net;

import java.io.Closeable;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.util.Comparator;
import java.util.Queue;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** The thread that runs a client's sockets and timers. It never runs the application's code. */
public final class Loop implements Executor {
  private static final long ORIGIN = System.nanoTime();

  private final Threads threads;
  private final Selector selector;
  private final Queue<Runnable> tasks = new ConcurrentLinkedQueue<>();
  private final TreeSet<Timer> timers =
      new TreeSet<>(Comparator.<Timer>comparingDouble(t -> t.due).thenComparingLong(t -> t.order));
  private long scheduled;
  private volatile boolean stopped;

  /** The buffer that all reads share. It has room for the largest TLS record. */
  final ByteBuffer buffer = ByteBuffer.allocate(64 << 10);

  public Loop(Threads threads) {
    this.threads = threads;
    try {
      selector = Selector.open();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    threads.create("highwater-io", this::run).start();
  }

  /** Reads the monotonic clock, in milliseconds. Any thread may call this. */
  public static double now() {
    return (System.nanoTime() - ORIGIN) / 1e6;
  }

  /** Runs a task after those already submitted, unless the loop stops. Any thread may call this. */
  @Override
  public void execute(Runnable task) {
    if (!stopped) {
      tasks.add(task);
      selector.wakeup();
    }
  }

  /** Closes all sockets and ends the thread. Any thread may call this. */
  public void stop() {
    stopped = true;
    selector.wakeup();
  }

  /** Returns a timer that is not yet set. */
  public Timer timer(Runnable action) {
    return new Timer(action);
  }

  /**
   * Sets the operations to wait for on a channel, and the action to run when one of them is ready.
   */
  SelectionKey watch(SocketChannel channel, int operations, Runnable ready) throws IOException {
    return channel.register(selector, operations, ready);
  }

  static void closeQuietly(Closeable closeable) {
    try {
      closeable.close();
    } catch (IOException _) {
      // Ignored, because the descriptor is released even if closing fails.
    }
  }

  private void run() {
    while (!stopped) {
      try {
        turn();
      } catch (IOException | RuntimeException | Error e) {
        survive(e);
      }
    }
    selector.keys().forEach(key -> closeQuietly(key.channel()));
    closeQuietly(selector);
  }

  /**
   * Logs a failure and lets the loop continue. Every lease and caller depends on this thread, and
   * an OutOfMemoryError may be temporary.
   */
  private void survive(Throwable failure) {
    LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(10));
    try {
      threads.warn("unexpected failure in the client's I/O thread", failure);
    } catch (OutOfMemoryError _) {
      // Logging needs memory too, so the failure stays unlogged.
    }
  }

  private void turn() throws IOException {
    // Clears an interrupt, which would make select() spin. Only stop() ends the loop.
    Thread.interrupted();
    double delay = timers.isEmpty() ? 60_000 : timers.first().due - now();
    if (delay <= 0 || !tasks.isEmpty()) {
      selector.selectNow();
    } else {
      selector.select((long) Math.ceil(delay));
    }
    // Serve the sockets before the timers, so that after a pause, a response that has arrived does
    // not time out.
    for (var ready = selector.selectedKeys().iterator(); ready.hasNext(); ) {
      SelectionKey key = ready.next();
      ready.remove();
      if (key.isValid()) {
        ((Runnable) key.attachment()).run();
      }
    }
    for (double now = now(); !timers.isEmpty() && timers.first().due <= now; ) {
      timers.pollFirst().action.run();
    }
    // Tasks that are submitted meanwhile wait for the next turn, so that busy callers cannot starve
    // renewals.
    for (int count = tasks.size(); count > 0; count--) {
      tasks.remove().run();
    }
  }

  /** An action that runs once each time that it is set. */
  public final class Timer {
    private final Runnable action;
    private final long order = scheduled++;
    private double due;

    private Timer(Runnable action) {
      this.action = action;
    }

    /** Runs the action after the delay, which may be infinite. Replaces any earlier setting. */
    public void set(double delayMs) {
      cancel();
      if (Double.isFinite(delayMs)) {
        due = now() + Math.max(delayMs, 0);
        timers.add(this);
      }
    }

    public void cancel() {
      timers.remove(this);
    }
  }
}
