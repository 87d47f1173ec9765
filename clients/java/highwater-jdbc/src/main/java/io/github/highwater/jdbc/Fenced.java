package io.github.highwater.jdbc;

import io.github.highwater.GuardBusyException;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.StaleTokenException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * Runs a transaction that presents fencing tokens to the database's guard.
 *
 * <pre>{@code
 * Fenced.run(dataSource, lease, connection -> settle(connection));
 * }</pre>
 *
 * <p>Each call borrows one connection, presents the tokens, runs the work once and commits. What
 * the work reads on that connection includes every write of earlier holders, at any isolation
 * level. The work must not commit, roll back or close the connection, but may use savepoints. A
 * nested call is a separate transaction, and needs a {@linkplain Guards sealed} lease.
 *
 * <p>A call that returns has committed. It throws {@link OutcomeUnknownException} if a failed
 * commit may have succeeded, or if the work ended the transaction itself. The work's own unchecked
 * exception is rethrown after a rollback, and has a suppressed {@code OutcomeUnknownException} if
 * the work may have committed part of its changes. The other exceptions mean that nothing was
 * saved:
 *
 * <ul>
 *   <li>{@link StaleTokenException} if another holder has taken over;
 *   <li>{@link LeaseLostException} if a lease ended before the commit;
 *   <li>{@link GuardBusyException} if another transaction blocks a resource;
 *   <li>{@link EvictedException} if the session ended before the commit;
 *   <li>{@link NoTokenException} for a write to another resource's row, or on MariaDB for a write
 *       after {@code SET} or a failed statement;
 *   <li>{@link UncheckedSqlException} for a read-only connection, and any other {@link
 *       SQLException};
 *   <li>{@link IllegalStateException} if the connection is already in a transaction, which stays
 *       open. A transaction is assumed to be the pool's own, and is committed, if it has neither
 *       written nor locked a row on PostgreSQL, or has used no table on MariaDB and MySQL. Any
 *       other transaction may hold the caller's work.
 * </ul>
 */
public final class Fenced {
  private Fenced() {}

  /** Your code that runs inside a fenced transaction, and returns nothing. */
  @FunctionalInterface
  public interface Work {
    /** Runs the statements. The connection is valid only during this call. */
    void run(Connection connection) throws SQLException;
  }

  /** Your code that runs inside a fenced transaction, and returns a result. */
  @FunctionalInterface
  public interface Query<T> {
    /** Runs the statements. The connection is valid only during this call. */
    T call(Connection connection) throws SQLException;
  }

  /** Runs a transaction with one lease's token. */
  public static void run(DataSource dataSource, Lease lease, Work work) {
    run(dataSource, List.of(lease), work);
  }

  /** Runs a transaction with the tokens of one or more leases, given in any order. */
  public static void run(DataSource dataSource, Collection<? extends Lease> leases, Work work) {
    Objects.requireNonNull(work, "work");
    call(
        dataSource,
        leases,
        connection -> {
          work.run(connection);
          return null;
        });
  }

  /** Runs a transaction with one lease's token, and returns its result. */
  public static <T> T call(DataSource dataSource, Lease lease, Query<T> work) {
    return call(dataSource, List.of(lease), work);
  }

  /** Runs a transaction with the tokens of one or more leases, and returns its result. */
  public static <T> T call(
      DataSource dataSource, Collection<? extends Lease> leases, Query<T> work) {
    Objects.requireNonNull(work, "work");
    try (var connection = new BorrowedConnection(dataSource)) {
      return connection.call(List.copyOf(leases), work);
    } catch (SQLException e) {
      throw SqlErrors.unchecked(e);
    }
  }
}
