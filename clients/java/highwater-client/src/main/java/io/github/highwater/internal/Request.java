package io.github.highwater.internal;

import io.github.highwater.internal.policy.CallKind;
import java.util.Map;
import java.util.function.BiFunction;

/**
 * A call of the HTTP API.
 *
 * @param body the JSON body, or null for none; each attempt adds its own wait_ms
 * @param idempotencyKey the Idempotency-Key header, or null for none
 * @param waitMs how long the call may wait, which may be infinite
 * @param queues whether the node is asked to wait; otherwise waitMs only prolongs the client's
 *     retries
 * @param decoder takes a response and the stopwatch of its attempt, and throws
 *     IllegalArgumentException if the response does not match the request
 */
public record Request<T>(
    CallKind kind,
    String method,
    String path,
    Map<String, Object> body,
    String idempotencyKey,
    double waitMs,
    boolean queues,
    BiFunction<Map<String, Object>, Stopwatch, T> decoder) {

  /**
   * Returns a copy of this acquire without a wait, to undo it. If the acquire is queued, sending
   * the copy removes it from the queue. If it was granted, the response has the grant to release.
   */
  Request<T> withdrawal() {
    return new Request<>(CallKind.RELEASE, method, path, body, idempotencyKey, 0, false, decoder);
  }
}
