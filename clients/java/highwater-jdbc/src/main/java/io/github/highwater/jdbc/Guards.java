package io.github.highwater.jdbc;

import io.github.highwater.HighwaterException;
import io.github.highwater.Lease;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.Sealer;
import io.github.highwater.UnavailableException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * Seals a database's guard, so that no earlier holder can write once {@code hold} has returned.
 *
 * <pre>{@code
 * HoldOptions.waiting(Duration.ofMinutes(1)).seal(Guards.of(dataSource))
 * }</pre>
 */
public final class Guards {
  private static final int MIN_CONNECTION_WAIT_S = 60;
  private static final Duration CHECK_LIMIT = Duration.ofSeconds(10);

  private Guards() {}

  /**
   * Returns the sealer of a PostgreSQL, MariaDB or MySQL database. It throws {@link
   * UnavailableException} if the database does not respond.
   *
   * <p>Each seal borrows a connection on one of the client's threads. The data source must
   * therefore not choose its database by thread. The seal waits for a connection as long as the
   * pool does, up to 60 s or the data source's login timeout if that is longer.
   */
  public static Sealer of(DataSource dataSource) {
    return new DatabaseSealer(Objects.requireNonNull(dataSource, "dataSource"));
  }

  /**
   * Checks that a database can be sealed, without changing it. This does not check which tables are
   * guarded.
   *
   * @throws UncheckedSqlException if the database has no guard that the user may call
   * @throws IllegalArgumentException if the database is not PostgreSQL, MariaDB or MySQL
   * @throws IllegalStateException if the database has a guard but is a replica or read-only, or if
   *     its connections are in a transaction
   * @throws UnavailableException if the database cannot be reached, so that nothing is known
   */
  public static void check(DataSource dataSource) {
    boolean connected = false;
    try (var connection = new BorrowedConnection(dataSource)) {
      connection.limit(CHECK_LIMIT);
      connected = true;
      connection.requireGuard();
    } catch (SQLException e) {
      throw connected && !SqlErrors.endsSession(e)
          ? SqlErrors.ofGuard(e)
          : new UnavailableException("cannot reach the database: " + e.getMessage(), e);
    }
  }

  /**
   * Reports whether a connection leads to a read-only replica. A replica can lag behind a seal, so
   * work under a lease must not write what it derives from a replica.
   */
  public static boolean isReplica(Connection connection) {
    try {
      return Dialect.of(connection).isReplica();
    } catch (SQLException e) {
      throw SqlErrors.unchecked(e);
    }
  }

  private record DatabaseSealer(DataSource dataSource) implements Sealer {
    @Override
    public void seal(Lease lease, Duration limit) {
      try (var connection = new BorrowedConnection(dataSource)) {
        connection.limit(limit);
        connection.seal(List.of(lease));
      } catch (SQLException e) {
        throw explain(SqlErrors.unchecked(e), lease);
      } catch (UncheckedSqlException | OutcomeUnknownException e) {
        throw explain(e, lease);
      }
    }

    /**
     * Returns the data source's login timeout, but at least MIN_CONNECTION_WAIT_S seconds. HikariCP
     * reports the time that it waits for a connection as its login timeout.
     */
    @Override
    public Duration connectionWait() {
      try {
        return Duration.ofSeconds(Math.max(dataSource.getLoginTimeout(), MIN_CONNECTION_WAIT_S));
      } catch (SQLException | UnsupportedOperationException e) {
        return Duration.ofSeconds(MIN_CONNECTION_WAIT_S);
      }
    }
  }

  private static HighwaterException explain(HighwaterException error, Lease lease) {
    if (SqlErrors.find(error).filter(SqlErrors::endsSession).isEmpty()) {
      return error;
    }
    return new UnavailableException(
        "could not seal " + SqlErrors.describe(lease) + ": " + error.getMessage(), error);
  }
}
