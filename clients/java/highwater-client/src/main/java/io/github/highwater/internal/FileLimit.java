package io.github.highwater.internal;

import io.github.highwater.internal.net.SmallFiles;
import java.io.IOException;
import java.nio.file.Path;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Divides the process's file descriptors among requests, so that some are left for renewals. */
final class FileLimit {
  private static final int DEFAULT = 8192;
  private static final int LIMIT = read();

  private FileLimit() {}

  /** Returns one nth of the limit on open files, and at least 2. */
  static int share(int n) {
    return Math.max(LIMIT / n, 2);
  }

  private static int read() {
    try {
      String limits = SmallFiles.read(Path.of("/proc/self/limits"), 64 << 10);
      Matcher line = Pattern.compile("Max open files +(\\d{1,9})").matcher(limits);
      return line.find() ? Integer.parseInt(line.group(1)) : DEFAULT;
    } catch (IOException e) {
      return DEFAULT; // only Linux shows the limit in /proc
    }
  }
}
