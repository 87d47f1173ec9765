package io.github.highwater.internal;

import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.net.SmallFiles;
import java.io.IOException;
import java.nio.file.Path;

/**
 * The API key or identity token (a JSON Web Token) that authenticates requests: a fixed value, or
 * the last valid content of a file.
 */
public final class ApiKey {
  private static final double MAX_AGE_MS = 1000;

  private final Path file;
  private String value;
  private double readAt = Loop.now();

  private ApiKey(Path file, String value) {
    this.file = file;
    this.value = value;
  }

  /** Returns a key that never changes. An empty string stands for no API key. */
  public static ApiKey fixed(String key) {
    if (!key.strip().matches("[!-~]*")) {
      throw new IllegalArgumentException(
          "apiKey must be ASCII without spaces or control characters");
    }
    return new ApiKey(null, key.strip());
  }

  public static ApiKey fromFile(Path file) {
    try {
      return new ApiKey(file, read(file));
    } catch (IOException e) {
      throw new IllegalArgumentException(
          "apiKeyFile must name a file with an API key or a token: " + e.getMessage(), e);
    }
  }

  String current() {
    if (file != null && Loop.now() - readAt >= MAX_AGE_MS) {
      readAt = Loop.now();
      try {
        value = read(file);
      } catch (IOException _) {
        // Keep using the previous API key, because the file may be in the middle of a rotation.
      }
    }
    return value;
  }

  /** Makes the next request read the key's file again. Returns false if the key has no file. */
  boolean expire() {
    readAt = Double.NEGATIVE_INFINITY;
    return file != null;
  }

  private static String read(Path file) throws IOException {
    String key = SmallFiles.read(file, 64 << 10).strip().replaceFirst("^([\"'])(.*)\\1$", "$2");
    if (!key.matches("[!-~]+")) {
      throw new IOException("it must have one line of ASCII without spaces");
    }
    return key;
  }
}
