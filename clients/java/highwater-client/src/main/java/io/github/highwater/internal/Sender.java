package io.github.highwater.internal;

import java.util.function.Consumer;

/** Serves a client's requests. It runs on the client's I/O thread. */
public interface Sender {
  /**
   * Sends a request, and retries it until the cluster decides or its wait plus the timeout is up.
   * It then calls {@code done} once, possibly before it returns.
   *
   * @return an action that cancels the request, or closes the attempts that a granted wait left
   *     open
   */
  <T> Runnable send(Request<T> request, double timeoutMs, Consumer<Result<T>> done);
}
