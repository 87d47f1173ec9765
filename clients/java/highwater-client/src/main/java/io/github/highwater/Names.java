package io.github.highwater;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.highwater.internal.Api;
import java.io.ByteArrayOutputStream;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HexFormat;
import java.util.Set;

/** Builds the names of resources and sequences. */
public final class Names {
  private static final int MAX_SEGMENT = 128;

  private Names() {}

  /**
   * Turns any text, such as a URL, into one valid segment of a name, of at most 128 bytes.
   * Different texts give different segments, barring a SHA-256 collision. All clients give the same
   * result.
   */
  public static String segment(String text) {
    byte[] bytes = utf8(text);
    String escaped = Api.escape(bytes, "-._~");
    if (escaped.length() <= MAX_SEGMENT && !Set.of("", ".", "..").contains(escaped)) {
      return escaped;
    }
    try {
      String suffix =
          "=" + HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(bytes));
      return escaped.substring(0, Math.min(escaped.length(), MAX_SEGMENT - suffix.length()))
          + suffix;
    } catch (NoSuchAlgorithmException e) {
      throw new AssertionError("every JVM has SHA-256", e);
    }
  }

  /** Encodes a lone surrogate like any other code point. String.getBytes would make it a "?". */
  private static byte[] utf8(String text) {
    var bytes = new ByteArrayOutputStream();
    for (int c : text.codePoints().toArray()) {
      if (Character.getType(c) == Character.SURROGATE) {
        bytes.write(0xed);
        bytes.write(0x80 | ((c >> 6) & 0x3f));
        bytes.write(0x80 | (c & 0x3f));
      } else {
        bytes.writeBytes(Character.toString(c).getBytes(UTF_8));
      }
    }
    return bytes.toByteArray();
  }
}
