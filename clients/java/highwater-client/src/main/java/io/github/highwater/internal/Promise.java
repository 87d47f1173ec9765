package io.github.highwater.internal;

import java.util.concurrent.locks.LockSupport;

/**
 * A value that one thread supplies to the thread that created the promise. The creating thread
 * waits for the value through {@link Callers}. A CompletableFuture would not do: waiting for one in
 * a ForkJoinPool can run unrelated tasks.
 */
public final class Promise<T> {
  private final Thread owner = Thread.currentThread();
  private volatile T value;

  public void complete(T result) {
    value = result;
    LockSupport.unpark(owner);
  }

  /** Returns the value, or null if there is none yet. */
  T poll() {
    return value;
  }
}
