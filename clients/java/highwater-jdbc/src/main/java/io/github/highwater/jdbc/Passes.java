package io.github.highwater.jdbc;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Remembers for which resources the guard's triggers were recently found intact. A result is stored
 * under its "scope", which consists of a database and a prefix of resource names. All resources
 * with that prefix belong to the same tables, so one result covers them all.
 */
final class Passes {
  private static final long LASTS_NANOS = Duration.ofSeconds(5).toNanos();
  private static final Map<String, Long> PASSED_AT = new ConcurrentHashMap<>();

  private Passes() {}

  static boolean cover(String name) {
    long now = System.nanoTime();
    return PASSED_AT.entrySet().stream()
        .anyMatch(pass -> name.startsWith(pass.getKey()) && now - pass.getValue() < LASTS_NANOS);
  }

  static void add(String scope) {
    long now = System.nanoTime();
    PASSED_AT.values().removeIf(at -> now - at >= LASTS_NANOS);
    PASSED_AT.put(scope, now);
  }
}
