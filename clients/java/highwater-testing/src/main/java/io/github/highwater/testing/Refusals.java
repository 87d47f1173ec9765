package io.github.highwater.testing;

import io.github.highwater.internal.Problem;
import java.util.HashMap;
import java.util.Map;

/** The error responses of a node. */
final class Refusals {
  private Refusals() {}

  static Map<String, Object> notHeld(String resource) {
    return problem("not-held", 404, "The resource is not held", resource + " is not held");
  }

  static Map<String, Object> lost(String reason) {
    var problem = problem("lease-lost", 410, "The lease has ended", "the lease has ended");
    problem.put("reason", reason);
    return problem;
  }

  static Map<String, Object> tokenUnknown(long token) {
    String detail = "token " + token + " was not issued for this resource";
    return problem("token-unknown", 404, "Unknown token", detail);
  }

  static Map<String, Object> sequenceUnknown(String name) {
    return problem("sequence-unknown", 404, "The sequence does not exist", name + " is unknown");
  }

  static Map<String, Object> sequenceExists(String name) {
    return problem("sequence-exists", 409, "The sequence exists", name + " is already in use");
  }

  /** Returns a lease-held error, to which the caller may add fields. */
  static Map<String, Object> held(String reason, String detail, long remainingMs) {
    var problem = problem("lease-held", 409, "The resource is held", detail);
    problem.put("reason", reason);
    problem.put("remaining_ms", remainingMs);
    problem.put("retry_after_ms", 1000 * Math.clamp(Math.ceilDiv(remainingMs, 1000), 1L, 5L));
    return problem;
  }

  private static Map<String, Object> problem(String code, int status, String title, String detail) {
    return new HashMap<>(
        Map.of("type", Problem.PREFIX + code, "status", status, "title", title, "detail", detail));
  }
}
