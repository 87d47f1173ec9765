package io.github.highwater.internal.net;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.Executor;
import java.util.function.ObjLongConsumer;

/**
 * Delivers items in order, on a thread of an executor. When full, it drops the oldest. Thread-safe.
 */
public final class Mailbox<T> {
  private final Executor executor;
  private final int capacity;
  private final ObjLongConsumer<T> receiver;
  private final Queue<T> queue = new ArrayDeque<>();
  private long dropped;
  private boolean delivering;

  /**
   * Creates a mailbox. The receiver gets each item with the number of items that were dropped
   * before it, and must not throw.
   */
  public Mailbox(Executor executor, int capacity, ObjLongConsumer<T> receiver) {
    this.executor = executor;
    this.capacity = capacity;
    this.receiver = receiver;
  }

  public synchronized void post(T item) {
    if (queue.size() == capacity) {
      queue.remove();
      dropped++;
    }
    queue.add(item);
    if (!delivering) {
      try {
        executor.execute(this::deliver);
        delivering = true;
      } catch (OutOfMemoryError _) {
        // No thread can be started now. Ignore that, because the caller may be renewing a lease.
        // The item stays queued, and the next post tries again to start the delivery.
      }
    }
  }

  private void deliver() {
    while (true) {
      T item;
      long skipped;
      synchronized (this) {
        item = queue.poll();
        if (item == null) {
          delivering = false;
          return;
        }
        skipped = dropped;
        dropped = 0;
      }
      receiver.accept(item, skipped);
    }
  }
}
