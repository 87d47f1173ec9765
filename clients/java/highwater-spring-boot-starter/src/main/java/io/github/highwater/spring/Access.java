package io.github.highwater.spring;

import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.sql.Connection;
import java.sql.SQLException;

/** What a connection can do with guarded data. */
enum Access {
  NONE, // its database has no guard
  READER, // it cannot seal, but may read a guarded primary
  REPLICA, // of a guarded database
  UNKNOWN_REPLICA, // MariaDB and MySQL hide from some users whether there is a guard
  WRITER;

  private static final String PERMISSION_DENIED = "42501";
  private static final int MYSQL_NO_EXECUTE = 1370;

  /** Asks the database, and commits no write. Throws if the connection is broken. */
  static Access of(Connection connection) throws SQLException {
    boolean replica = false;
    try {
      replica = Guards.isReplica(connection);
      Guards.check(DataSourceBean.lending(connection));
      return WRITER;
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
        return replica ? UNKNOWN_REPLICA : READER;
      }
      return NONE;
    }
  }
}
