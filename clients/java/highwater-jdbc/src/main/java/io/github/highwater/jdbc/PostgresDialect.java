package io.github.highwater.jdbc;

import io.github.highwater.Lease;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;

/** The statements with which one connection uses PostgreSQL's guard. */
final class PostgresDialect implements Dialect {
  private final Connection connection;
  private String transactionId;

  PostgresDialect(Connection connection) {
    this.connection = connection;
  }

  /**
   * Reports whether a transaction is open and has an ID, which it gets by writing or locking. With
   * auto-commit off, a pool's own statements leave a transaction open, such as HikariCP's
   * statements for its schema and its test query. They write nothing, so that transaction has no
   * ID.
   */
  @Override
  public boolean inTransaction() throws SQLException {
    return hasBegun() && assignedTransactionId() != null;
  }

  private boolean hasBegun() throws SQLException {
    try {
      // Set the read-only flag to its current value, which JDBC forbids inside a transaction. A
      // query cannot be used for this test, because it would itself start a transaction.
      connection.setReadOnly(connection.isReadOnly());
      return false;
    } catch (SQLException e) {
      if (SqlErrors.hasState(e, "25001")) {
        return true;
      }
      throw e;
    }
  }

  @Override
  public void requireGuard() throws SQLException {
    // The query does not fail if the guard or the privilege is missing, because such errors would
    // fill the server's log.
    String query =
        "SELECT CASE WHEN NOT has_schema_privilege(to_regnamespace('fence')::oid, 'USAGE') THEN 'false' ELSE has_function_privilege(to_regprocedure('fence.enter(text, bigint, text)'), 'EXECUTE')::text END";
    String allowed = Statements.queryValue(connection, query);
    if (allowed == null) {
      throw new SQLException("function fence.enter does not exist", "42883");
    }
    if (!allowed.equals("true")) {
      throw new SQLException("permission denied for function fence.enter", "42501");
    }
  }

  @Override
  public boolean isReplica() throws SQLException {
    return "true".equals(Statements.queryValue(connection, "SELECT pg_is_in_recovery()::text"));
  }

  @Override
  public void enter(Lease lease) throws SQLException {
    try (PreparedStatement enter = connection.prepareStatement("SELECT fence.enter(?, ?, ?)")) {
      enter.setString(1, lease.resource());
      enter.setLong(2, lease.token());
      enter.setString(3, lease.holder());
      enter.execute();
    }
  }

  @Override
  public boolean losesClaims() {
    return false;
  }

  @Override
  public void rememberTransaction() throws SQLException {
    transactionId = Statements.queryValue(connection, "SELECT pg_current_xact_id()::text");
  }

  /**
   * Reports whether the open transaction has the ID that {@link #rememberTransaction} has saved.
   * Throws in an aborted transaction, whose COMMIT would roll back without an error.
   */
  @Override
  public boolean isSameTransaction() throws SQLException {
    return transactionId.equals(assignedTransactionId());
  }

  /**
   * Reports whether the transaction from {@link #rememberTransaction} ended before the work failed.
   * It normally compares the saved ID with that of the open transaction. If the error has aborted
   * the open transaction, it rolls back and asks whether the saved ID was committed. A savepoint
   * could identify an aborted transaction without a rollback, but would keep the work from calling
   * pg_export_snapshot().
   */
  @Override
  public boolean endedBefore(RuntimeException error) throws SQLException {
    try {
      return !isSameTransaction();
    } catch (SQLException e) {
      if (!SqlErrors.hasState(e, "25P02")) {
        throw e;
      }
    }
    connection.rollback(); // an aborted transaction accepts no query
    String status =
        Statements.queryValue(connection, "SELECT pg_xact_status('" + transactionId + "')");
    return "committed".equals(status);
  }

  private String assignedTransactionId() throws SQLException {
    return Statements.queryValue(connection, "SELECT pg_current_xact_id_if_assigned()::text");
  }

  @Override
  public void leave() {
    // Nothing to clear: on PostgreSQL, presented tokens end with their transaction.
  }
}
