package io.github.highwater.internal.net;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;

/** Reads credentials and other small files. Thread-safe. */
public final class SmallFiles {
  private SmallFiles() {}

  /**
   * Reads a file, with one character for each byte. Errors omit the path, in case the path is the
   * secret itself.
   */
  public static String read(Path path, int maxBytes) throws IOException {
    if (!Files.isRegularFile(path)) { // reading a pipe would block
      throw new IOException("it does not exist or is not a regular file");
    }
    byte[] bytes;
    // Use a stream, because a channel would fail on an interrupted thread.
    try (InputStream in = new FileInputStream(path.toFile())) {
      bytes = in.readNBytes(maxBytes + 1);
    }
    if (bytes.length > maxBytes) {
      throw new IOException("it is larger than " + maxBytes + " bytes");
    }
    String text = new String(bytes, ISO_8859_1);
    // Decode UTF-16 by dropping its zero bytes, which suffices because only ASCII matters here.
    boolean utf16 = text.startsWith("\377\376") || text.startsWith("\376\377");
    return utf16 ? text.substring(2).replace("\0", "") : text.replaceFirst("^\357\273\277", "");
  }
}
