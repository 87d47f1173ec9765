package io.github.highwater.jdbc;

import io.github.highwater.GuardBusyException;
import io.github.highwater.HighwaterException;
import io.github.highwater.Lease;
import io.github.highwater.StaleTokenException;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.Objects;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Classifies drivers' errors by SQLSTATE and error number. Their classes mislead: MariaDB's driver
 * reports a stale token as a transient connection failure, and a killed session as a timeout.
 */
final class SqlErrors {
  private static final Pattern HIGH_WATER =
      Pattern.compile("fence stale token=\\d+ high_water=(\\d{1,18})");
  private static final Pattern SESSION_ENDED = Pattern.compile("08...|57P..|25P0[34]");
  // Limits the search through an error's causes, whose chain can be circular.
  private static final int MAX_CAUSES = 32;

  // Error numbers of MariaDB and MySQL. PostgreSQL's driver always reports 0.
  private static final int OUTDATED_SNAPSHOT = 1020;
  private static final int COMMIT_FAILED = 1180;
  private static final int LOCK_TIMEOUT = 1205;
  private static final int MARIADB_DRIVER_CLOSED = 1220;
  private static final int READ_ONLY_SERVER = 1290;
  private static final int DOES_NOT_EXIST = 1305;
  private static final int NO_EXECUTE = 1370;
  private static final int BINARY_LOG_FAILED = 1598;
  private static final int KILLED = 1927;

  private SqlErrors() {}

  /** Returns the first SQLException in the chain of an error and its causes. */
  static Optional<SQLException> find(Throwable error) {
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause)
        .limit(MAX_CAUSES)
        .filter(SQLException.class::isInstance)
        .map(SQLException.class::cast)
        .findFirst();
  }

  static boolean hasState(SQLException error, String... states) {
    return Arrays.asList(states).contains(error.getSQLState());
  }

  /**
   * Reports whether the error means that the session has ended. A pool that has discarded a
   * connection reports its further use without a SQLSTATE.
   */
  static boolean endsSession(SQLException error) {
    String state = error.getSQLState();
    return state == null
        || SESSION_ENDED.matcher(state).matches()
        || error.getErrorCode() == KILLED;
  }

  /** Reports a deadlock or an outdated snapshot, after which a new transaction can succeed. */
  static boolean isConflict(SQLException error) {
    return hasState(error, "40001", "40P01") || error.getErrorCode() == OUTDATED_SNAPSHOT;
  }

  /** Reports an error with which MariaDB and MySQL can roll back the whole transaction. */
  static boolean mayRollBack(SQLException error) {
    return isConflict(error) || error.getErrorCode() == LOCK_TIMEOUT;
  }

  /** Reports that a driver or pool refused a call because its connection was already closed. */
  static boolean wasClosed(SQLException error) {
    return error.getSQLState() == null
        || hasState(error, "08003")
        || error.getErrorCode() == MARIADB_DRIVER_CLOSED;
  }

  /** Reports that a schema, routine or savepoint does not exist, or is hidden from this user. */
  static boolean isMissing(SQLException error) {
    return hasState(error, "3F000", "42883")
        || error.getErrorCode() == DOES_NOT_EXIST
        || error.getErrorCode() == NO_EXECUTE;
  }

  /**
   * Reports whether an error of COMMIT proves that the transaction was rolled back. The cases are
   * in clients/testdata/commit-errors.csv.
   */
  static boolean rejectsCommit(SQLException error) {
    int number = error.getErrorCode();
    boolean interrupted = hasState(error, "25S03", "40003", "70100", "S1T00", "XX000");
    boolean fromDriverOrProxy =
        hasState(error, "HY000", "S1000")
            && (number <= 0 || number / 1000 == 2 || number / 1000 == 9);
    boolean failedMidway =
        hasState(error, "53100", "58030") || number == COMMIT_FAILED || number == BINARY_LOG_FAILED;
    return !(endsSession(error)
        || interrupted
        || fromDriverOrProxy
        || failedMidway
        || isPanic(error));
  }

  /**
   * Reports whether the error is a PostgreSQL PANIC, after which a commit may be durable whatever
   * the SQLSTATE. The driver's message begins with the severity, but the server may have translated
   * it. So this also accepts an error that has a lost connection chained to it, as a PANIC always
   * does.
   */
  private static boolean isPanic(SQLException error) {
    SQLException next = error.getNextException();
    return String.valueOf(error.getMessage()).startsWith("PANIC: ")
        || (next != null && hasState(next, "08006"));
  }

  /** Translates the error of presenting a lease's token. */
  static HighwaterException ofClaim(SQLException error, Lease lease) {
    if (hasState(error, "TF001", "TF003")) {
      Matcher mark = HIGH_WATER.matcher(error.getMessage());
      long highWater = mark.find() ? Long.parseLong(mark.group(1)) : lease.token();
      return new StaleTokenException(
          "the database rejected " + describe(lease) + ": " + error.getMessage(),
          lease.resource(),
          lease.token(),
          highWater,
          error);
    }
    if (hasState(error, "55P03") || error.getErrorCode() == LOCK_TIMEOUT) {
      return new GuardBusyException(
          "another transaction blocks " + describe(lease) + ": " + error.getMessage(), error);
    }
    if (hasState(error, "25006") || error.getErrorCode() == READ_ONLY_SERVER) {
      return new UncheckedSqlException(
          "cannot present "
              + describe(lease)
              + " in a read-only transaction, because the guard must lock its mark; use a writable connection to the primary, or seal the lease and read without a token",
          error);
    }
    return ofGuard(error);
  }

  /** Translates the error of calling any routine of the guard. */
  static HighwaterException ofGuard(SQLException error) {
    if (isMissing(error) || hasState(error, "42501", "42000")) {
      return new UncheckedSqlException(
          "the database has no guard that this user may call; run highwater fence install: "
              + error.getMessage(),
          error);
    }
    return unchecked(error);
  }

  static HighwaterException unchecked(SQLException error) {
    return hasState(error, "TF002")
        ? new NoTokenException(error.getMessage(), error)
        : new UncheckedSqlException(error.getMessage(), error);
  }

  static String describe(Lease lease) {
    return "token " + lease.token() + " for " + lease.resource();
  }
}
