package io.github.highwater.internal;

import io.github.highwater.CancelledException;
import io.github.highwater.ClientClosedException;
import io.github.highwater.internal.policy.Schedule;

/** A request that a caller's thread has handed to the client's I/O thread. */
final class Pending<T> {
  private final Context context;
  private final Promise<Result<T>> result = new Promise<>();
  private Runnable cancel; // used only on the I/O loop's thread

  Pending(Context context, Sender sender, Request<T> request, double timeoutMs) {
    this.context = context;
    context.loop().execute(() -> cancel = sender.send(request, timeoutMs, result::complete));
  }

  /** Waits for the request's result. If the caller is cancelled, this cancels the request too. */
  T await() {
    try {
      return context.callers().await(result, Schedule.NEVER).get();
    } catch (CancelledException | ClientClosedException e) {
      cancel();
      throw e;
    }
  }

  /**
   * Waits for the result even if the caller is cancelled. A request that was itself cancelled ends
   * at once, with what is known about it.
   */
  Result<T> join() {
    return context.callers().join(result);
  }

  void cancel() {
    context.loop().execute(() -> cancel.run());
  }
}
