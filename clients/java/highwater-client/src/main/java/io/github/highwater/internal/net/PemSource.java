package io.github.highwater.internal.net;

import java.io.IOException;
import java.nio.file.Path;

/** Supplies the current text of a PEM file. */
@FunctionalInterface
public interface PemSource {
  String read() throws IOException;

  static PemSource file(Path path) {
    return () -> SmallFiles.read(path, 4 << 20);
  }
}
