package io.github.highwater.spring;

import java.util.Locale;
import java.util.regex.Pattern;

/**
 * What a statement means to a {@link FencedConnection}, judged by its first words. A write that is
 * taken for {@link #OTHER} gets no token, so an enforcing guard rejects it.
 */
enum SqlKind {
  WRITE,
  /** A write that is also {@link #DDL}. */
  TRUNCATE,
  /**
   * DDL, which commits on MariaDB and MySQL. On PostgreSQL, some DDL cannot run in a transaction.
   */
  DDL,
  COMMIT,
  /** A procedure call, which may write, but may also commit. */
  CALL,
  /** A call of the guard: the transaction presents its own tokens. */
  CLAIM,
  /** Begins a transaction or locks tables without the driver's knowledge. */
  CONTROL,
  OTHER;

  private static final Pattern GUARD =
      Pattern.compile("(?i)\\w+\\s+fence\\.(enter|take_over|maintenance)");
  private static final Pattern WRITES = Pattern.compile("(?i)\\b(insert|update|delete|merge)\\b");
  private static final Pattern LOCK_TABLES = Pattern.compile("(?i)lock\\s+tables\\b");
  private static final Pattern NOT_DDL =
      Pattern.compile(
          "(?i)[^a-z]*(or\\s+replace\\s+)?(temporary|prepare|format|select|with|insert|update|delete)\\b");

  static SqlKind of(String sql) {
    int start = firstWord(sql);
    int end = start;
    while (end < sql.length() && Character.isLetter(sql.charAt(end))) {
      end++;
    }
    if (startsWith(GUARD, sql, start)) {
      return CLAIM;
    }
    return switch (sql.substring(start, end).toLowerCase(Locale.ROOT)) {
      case "insert", "update", "delete", "merge", "replace" -> WRITE;
      case "with" -> WRITES.matcher(sql).find() ? WRITE : OTHER;
      case "truncate" -> TRUNCATE;
      case "create", "alter", "drop", "rename", "analyze", "optimize" ->
          continuesAsDdl(sql.substring(end)) ? DDL : OTHER;
      case "commit" -> COMMIT;
      case "call" -> CALL;
      case "begin", "start", "xa" -> CONTROL;
      case "lock" -> startsWith(LOCK_TABLES, sql, start) ? CONTROL : OTHER;
      default -> OTHER;
    };
  }

  /**
   * Reports whether the rest of a statement makes it DDL. The next word can follow a comment, or be
   * inside a comment that the server runs.
   */
  private static boolean continuesAsDdl(String rest) {
    boolean runsComment = rest.stripLeading().startsWith("/*!");
    return !startsWith(NOT_DDL, rest, runsComment ? 0 : firstWord(rest));
  }

  private static boolean startsWith(Pattern pattern, String sql, int start) {
    return pattern.matcher(sql).region(start, sql.length()).lookingAt();
  }

  /** Skips comments, and punctuation such as that of <code>{? = call f()}</code>. */
  private static int firstWord(String sql) {
    int at = 0;
    while (at < sql.length() && !Character.isLetter(sql.charAt(at))) {
      if (sql.startsWith("/*", at)) {
        at = after(sql, "*/", at + 2);
      } else if (sql.startsWith("--", at) || sql.startsWith("#", at)) {
        at = after(sql, "\n", at);
      } else {
        at++;
      }
    }
    return at;
  }

  private static int after(String sql, String text, int from) {
    int found = sql.indexOf(text, from);
    return found < 0 ? sql.length() : found + text.length();
  }
}
