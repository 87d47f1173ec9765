package io.github.highwater.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/**
 * Checks arguments. Each error is an IllegalArgumentException that begins with the field's name.
 */
public final class Validate {
  /** The longest TTL, and the longest wait that one request can ask for. */
  public static final long MAX_MS = 86_400_000;

  /** The most slots of a pool. */
  public static final int MAX_LIMIT = 1024;

  static final int MAX_NAME = 512;

  private static final long MAX_TOKEN = 999_999_999_999_999L;
  private static final int MAX_POOL_NAME = MAX_NAME - "/1023".length();
  private static final int MAX_METADATA = 4096;
  private static final int MAX_DEPTH = 32;
  private static final Set<Class<?>> NUMBERS =
      Set.of(
          Byte.class,
          Short.class,
          Integer.class,
          Long.class,
          Float.class,
          Double.class,
          BigInteger.class,
          BigDecimal.class);

  private Validate() {}

  public static Duration duration(String field, Duration value, long leastMs) {
    Objects.requireNonNull(value, field);
    if (value.compareTo(Duration.ofMillis(leastMs)) < 0
        || value.compareTo(Duration.ofMillis(MAX_MS)) > 0) {
      throw new IllegalArgumentException(
          field + " must be from " + leastMs + " ms to 24 h, not " + value);
    }
    return value;
  }

  public static void count(String field, int value, int most) {
    if (value < 1 || value > most) {
      throw new IllegalArgumentException(field + " must be from 1 to " + most + ", not " + value);
    }
  }

  public static void token(String field, long value) {
    if (value < 1 || value > MAX_TOKEN) {
      throw new IllegalArgumentException(
          field + " must be from 1 to " + MAX_TOKEN + ", not " + value);
    }
  }

  public static String holder(String value) {
    return text("holder", value, 256);
  }

  public static void name(String field, String value) {
    // Refuse empty and dot segments, because URL normalization, as in a proxy, would turn a request
    // for "a/../b" into a valid request for "b".
    String path = "/" + text(field, value, MAX_NAME) + "/";
    if (path.contains("//") || path.contains("/./") || path.contains("/../")) {
      throw new IllegalArgumentException(
          field + " must not have an empty, \".\" or \"..\" segment");
    }
  }

  static void poolName(String value) {
    name("resource", text("resource", value, MAX_POOL_NAME));
  }

  /**
   * Validates a lease's metadata, and returns an unmodifiable copy, because every attempt must send
   * the same body.
   */
  public static Map<String, Object> metadata(Map<String, ?> value) {
    Object copy = copy(Objects.requireNonNull(value, "metadata"), 1);
    String json = Json.format(copy);
    if (!UTF_8.newEncoder().canEncode(json)) {
      throw new IllegalArgumentException("metadata must not contain a lone surrogate");
    }
    if (json.getBytes(UTF_8).length > MAX_METADATA) {
      throw new IllegalArgumentException(
          "metadata must be at most " + MAX_METADATA + " bytes of JSON");
    }
    return Json.object(copy);
  }

  private static Object copy(Object value, int depth) {
    if (value == null
        || value instanceof String
        || value instanceof Boolean
        || (NUMBERS.contains(value.getClass())
            && Double.isFinite(((Number) value).doubleValue()))) {
      return value;
    }
    if (depth > MAX_DEPTH) {
      throw new IllegalArgumentException("metadata must be nested at most " + MAX_DEPTH + " deep");
    }
    if (value instanceof Collection<?> items) {
      return items.stream().map(item -> copy(item, depth + 1)).toList();
    }
    if (value instanceof Map<?, ?> map
        && map.keySet().stream().allMatch(String.class::isInstance)) {
      Map<Object, Object> fields = new LinkedHashMap<>();
      map.forEach((name, field) -> fields.put(name, copy(field, depth + 1)));
      return Collections.unmodifiableMap(fields);
    }
    throw new IllegalArgumentException(
        "metadata must consist of strings, finite numbers, booleans, null, collections and maps"
            + " with string keys, not this "
            + value.getClass().getName());
  }

  private static String text(String field, String value, int maxBytes) {
    Objects.requireNonNull(value, field);
    if (value
        .codePoints()
        .anyMatch(c -> Character.isISOControl(c) || Character.getType(c) == Character.SURROGATE)) {
      throw new IllegalArgumentException(
          field + " must be Unicode text without control characters");
    }
    if (value.isEmpty() || value.getBytes(UTF_8).length > maxBytes) {
      throw new IllegalArgumentException(field + " must be 1 to " + maxBytes + " bytes long");
    }
    return value;
  }
}
