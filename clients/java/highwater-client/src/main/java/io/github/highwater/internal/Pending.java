package io.github.highwater.internal;

import io.github.highwater.CancelledException;
import io.github.highwater.ClientClosedException;
import io.github.highwater.internal.policy.Schedule;

/** A request that a caller's thread has handed to the loop. */
final class Pending<T> {
  private final Context context;
  private final Promise<Result<T>> result = new Promise<>();
  private Runnable cancel; // confined to the loop

  Pending(Context context, Sender sender, Request<T> request, double timeoutMs) {
    this.context = context;
    context.loop().execute(() -> cancel = sender.send(request, timeoutMs, result::complete));
  }

  /** Returns the value. If the caller is cancelled, this cancels the request too. */
  T await() {
    try {
      return context.callers().await(result, Schedule.NEVER).get();
    } catch (CancelledException | ClientClosedException e) {
      cancel();
      throw e;
    }
  }

  /** Waits despite cancellation. A cancelled request ends at once, with what is known about it. */
  Result<T> join() {
    return context.callers().join(result);
  }

  void cancel() {
    context.loop().execute(() -> cancel.run());
  }
}
