package io.github.highwater.internal;

import java.util.function.Consumer;

/** Serves a client's requests, on the loop. */
public interface Sender {
  /**
   * Retries until the cluster decides, or for the request's wait plus the timeout. It then calls
   * {@code done} once, possibly before it returns.
   *
   * @return an action that cancels the request, or closes the attempts that a granted wait left
   *     open
   */
  <T> Runnable send(Request<T> request, double timeoutMs, Consumer<Result<T>> done);
}
