package io.github.highwater.spring;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Optional;

/**
 * Identifies the database behind a connection, to tell whether two connection pools lead to the
 * same guard. Comparing their JDBC URLs cannot show that.
 */
final class DatabaseIdentity {
  private static final String POSTGRES =
      "SELECT extract(epoch FROM pg_postmaster_start_time()) || ' ' || current_database()";

  // Identifies the server, because on MariaDB and MySQL, all of its databases share one guard. The
  // high bits of UUID_SHORT hold the server's start time.
  private static final String MYSQL =
      "SELECT CONCAT_WS(' ', @@hostname, @@port, @@server_id, UUID_SHORT() >> 24)";

  private DatabaseIdentity() {}

  static boolean isPostgres(Connection connection) throws SQLException {
    return connection.getMetaData().getDatabaseProductName().equals("PostgreSQL");
  }

  /**
   * Returns the identity of the connection's database, or nothing if the server does not report it.
   * The result changes when the server restarts, so only equal results prove anything. With
   * auto-commit off, the query can begin a transaction.
   */
  static Optional<String> of(Connection connection) throws SQLException {
    String product = connection.getMetaData().getDatabaseProductName();
    boolean postgres = product.equals("PostgreSQL");
    if (!postgres && !product.equals("MariaDB") && !product.equals("MySQL")) {
      return Optional.empty();
    }
    try (Statement statement = connection.createStatement();
        ResultSet rows = statement.executeQuery(postgres ? POSTGRES : MYSQL)) {
      return Optional.ofNullable(rows.next() ? rows.getString(1) : null);
    } catch (SQLException compatibleProduct) {
      if (postgres && !connection.getAutoCommit()) {
        // PostgreSQL aborts a transaction after a failed query, so roll back to keep the connection
        // usable.
        connection.rollback();
      }
      return Optional.empty();
    }
  }
}
