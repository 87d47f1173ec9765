package io.github.highwater.internal;

import java.security.SecureRandom;
import java.util.HexFormat;

/** Generates idempotency keys. */
final class IdempotencyKeys {
  private static final SecureRandom RANDOM = new SecureRandom();

  private IdempotencyKeys() {}

  /**
   * Returns the Unix time in milliseconds, in base 36, followed by 120 random bits. Nodes store
   * keys in order, so the time keeps recent keys together.
   */
  static String next() {
    byte[] random = new byte[15];
    RANDOM.nextBytes(random);
    return Long.toString(System.currentTimeMillis(), 36) + HexFormat.of().formatHex(random);
  }
}
