package io.github.highwater.spring;

import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/** What a connection can do with guarded data. */
enum Access {
  NONE, // the database has no guard
  // The database is a guarded primary. The connection is not allowed to call the guard, but may be
  // able to read the data.
  READER,
  // The connection is allowed to call the guard, but its server or session is read-only for now, so
  // it cannot seal.
  READ_ONLY,
  // A primary on which the user may not call the guard, and MariaDB or MySQL hides from that user
  // whether there is a guard.
  UNKNOWN_PRIMARY,
  UNKNOWN_REPLICA, // a replica for which MariaDB or MySQL hides whether it has a guard
  REPLICA, // a replica of a guarded database
  WRITER;

  private static final String PERMISSION_DENIED = "42501";
  private static final int MYSQL_NO_EXECUTE = 1370;
  private static final String POSTGRES_READ_ONLY =
      "SELECT current_setting('transaction_read_only') = 'on'";

  // MariaDB runs the SQL in the first inline comment, and MySQL the SQL in the second. Newer
  // versions of MariaDB report read_only as a word.
  private static final String MYSQL_READ_ONLY =
      "SELECT CONCAT(@@read_only) NOT IN ('0', 'OFF') /*M! OR @@tx_read_only */ /*!80000 OR @@transaction_read_only */";

  /**
   * Asks the database what the connection can do, and commits no write. Throws if the connection is
   * broken.
   */
  static Access of(Connection connection) throws SQLException {
    boolean replica = false;
    try {
      replica = Guards.isReplica(connection);
      Guards.check(DataSourceBean.lending(connection));
      return isReadOnly(connection) ? READ_ONLY : WRITER;
    } catch (IllegalArgumentException otherProduct) {
      return NONE;
    } catch (IllegalStateException cannotWrite) {
      return replica ? REPLICA : READER;
    } catch (UncheckedSqlException e) {
      if (connection.isClosed()) {
        throw e.getCause();
      } else if (PERMISSION_DENIED.equals(e.getCause().getSQLState())) {
        return replica ? REPLICA : READER;
      } else if (e.getCause().getErrorCode() == MYSQL_NO_EXECUTE) {
        return replica ? UNKNOWN_REPLICA : UNKNOWN_PRIMARY;
      }
      return NONE;
    }
  }

  /**
   * Reports whether the connection may read a guarded primary but cannot seal it, so that another
   * data source must do the seal.
   */
  boolean needsAnotherSealer() {
    return this == READER || this == READ_ONLY || this == UNKNOWN_PRIMARY;
  }

  /** Reports whether a new connection shows that a read-only period has ended. */
  boolean isOutdatedBy(Connection connection) throws SQLException {
    return (this == READ_ONLY || this == REPLICA) && !isReadOnly(connection);
  }

  /**
   * Asks the server whether the session is read-only, because the driver knows only its own
   * setting.
   */
  private static boolean isReadOnly(Connection connection) throws SQLException {
    boolean postgres = DatabaseIdentity.isPostgres(connection);
    boolean readOnly;
    try (Statement statement = connection.createStatement();
        ResultSet rows = statement.executeQuery(postgres ? POSTGRES_READ_ONLY : MYSQL_READ_ONLY)) {
      readOnly = rows.next() && rows.getBoolean(1);
    }
    if (!connection.getAutoCommit()) {
      // End the query's transaction, so that the work does not inherit its snapshot. A rollback
      // would also undo the pool's SET statements.
      connection.commit();
    }
    return readOnly;
  }
}
