package io.github.highwater.internal;

import io.github.highwater.CancelledException;
import io.github.highwater.ClientClosedException;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.policy.Schedule;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * Blocks the application's threads while they wait for the client's results, and wakes them when
 * the client closes. Thread-safe.
 */
public final class Callers {
  private final Set<Thread> parked = ConcurrentHashMap.newKeySet();
  // The number of acquires in progress and unreleased leases, which closing waits for.
  private final AtomicInteger users = new AtomicInteger();
  private volatile Promise<Boolean> drained; // null until the client is closing
  private volatile boolean stopped;

  Callers() {}

  /** Reports whether this thread is interrupted or the client is closing. */
  boolean cancelled() {
    return drained != null || Thread.currentThread().isInterrupted();
  }

  void checkCancelled() {
    if (drained != null) {
      throw closed();
    }
    if (Thread.currentThread().isInterrupted()) {
      throw new CancelledException("the thread was interrupted", null);
    }
  }

  /**
   * Waits for the promise and returns its value, or null after the limit. Throws if this thread is
   * interrupted or the client closes first.
   */
  <T> T await(Promise<T> promise, double limitMs) {
    park(() -> promise.poll() != null || cancelled(), limitMs);
    T value = promise.poll();
    if (value == null) {
      checkCancelled();
    }
    return value;
  }

  void sleep(double ms) {
    await(new Promise<>(), ms);
  }

  /**
   * Waits for a result from the I/O loop, even if the call is cancelled, as cleanup must. Fails
   * only once the client has stopped.
   */
  public <T> Result<T> join(Promise<Result<T>> promise) {
    park(() -> promise.poll() != null || stopped, Schedule.NEVER);
    return Objects.requireNonNullElseGet(promise.poll(), () -> Result.failed(closed()));
  }

  /** Counts an operation or lease that closing must wait for, until the matching {@link #leave}. */
  void enter() {
    users.incrementAndGet();
  }

  void leave() {
    if (users.decrementAndGet() == 0 && drained != null) {
      drained.complete(true);
    }
  }

  /** Cancels all calls. Returns true only to the first caller, which must then call stop. */
  synchronized boolean cancelAll() {
    if (drained != null) {
      return false;
    }
    drained = new Promise<>();
    parked.forEach(LockSupport::unpark);
    return true;
  }

  /**
   * Waits, up to a limit, until each {@link #enter} has had its {@link #leave}, and then wakes any
   * thread that is still waiting in {@link #join}.
   */
  void stop(double limitMs) {
    park(() -> users.get() == 0, limitMs);
    stopped = true;
    parked.forEach(LockSupport::unpark);
  }

  private void park(BooleanSupplier until, double limitMs) {
    Thread thread = Thread.currentThread();
    double end = Loop.now() + limitMs;
    boolean interrupted = false;
    parked.add(thread);
    while (!until.getAsBoolean() && Loop.now() < end) {
      if (!thread.isInterrupted()) {
        LockSupport.parkNanos(this, (long) ((end - Loop.now()) * 1e6));
      } else if (!until.getAsBoolean()) { // clear the interrupt, or parking would spin
        interrupted = Thread.interrupted();
      }
    }
    parked.remove(thread);
    if (interrupted) {
      thread.interrupt();
    }
  }

  private static ClientClosedException closed() {
    return new ClientClosedException("the client is closed", null);
  }
}
