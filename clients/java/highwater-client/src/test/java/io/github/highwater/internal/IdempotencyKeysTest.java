package io.github.highwater.internal;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.HashSet;
import java.util.Set;
import org.junit.jupiter.api.Test;

class IdempotencyKeysTest {
  @Test
  void keyIsTheTimeAnd120RandomBits() {
    Set<String> seen = new HashSet<>();
    for (int i = 0; i < 100; i++) {
      String key = Api.allocate("ids", 1).idempotencyKey();
      assertTrue(key.matches("[0-9a-z]{8}[0-9a-f]{30}"), key);
      long age = System.currentTimeMillis() - Long.parseLong(key.substring(0, 8), 36);
      assertTrue(Math.abs(age) < 3_600_000, key + " does not begin with the time");
      assertTrue(seen.add(key.substring(8)), key + " repeats another key's random part");
    }
  }
}
