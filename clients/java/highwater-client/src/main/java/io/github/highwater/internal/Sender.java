package io.github.highwater.internal;

import java.util.function.Consumer;

/** Serves a client's requests. It runs on the client's I/O thread. */
public interface Sender {
  /**
   * Sends a request, and retries it until it succeeds, is finally refused or runs out of time. The
   * time allowed is timeoutMs, plus the request's wait if it is a waiting acquire. The sender then
   * calls {@code done} once, possibly before this method returns.
   *
   * @return an action that cancels the request. If a waiting acquire has already been granted, the
   *     action instead closes its other attempts that are still open.
   */
  <T> Runnable send(Request<T> request, double timeoutMs, Consumer<Result<T>> done);
}
