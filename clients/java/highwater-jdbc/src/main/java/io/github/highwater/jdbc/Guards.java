package io.github.highwater.jdbc;

import io.github.highwater.HighwaterException;
import io.github.highwater.Lease;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.Sealer;
import io.github.highwater.UnavailableException;
import java.sql.SQLException;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * Seals a database's guard, so that no earlier holder can write after a lease has been returned.
 *
 * <pre>{@code
 * HoldOptions.waiting(Duration.ofMinutes(1)).seal(Guards.of(dataSource))
 * }</pre>
 */
public final class Guards {
  private Guards() {}

  /**
   * Returns the sealer of a PostgreSQL, MariaDB or MySQL database. It throws {@link
   * UnavailableException} if the database does not respond.
   *
   * <p>Each seal borrows a connection on one of the client's threads. The data source must
   * therefore not choose its database by thread.
   */
  public static Sealer of(DataSource dataSource) {
    Objects.requireNonNull(dataSource, "dataSource");
    return (lease, limit) -> {
      try (var connection = new BorrowedConnection(dataSource)) {
        connection.limit(limit);
        connection.seal(List.of(lease));
      } catch (SQLException e) {
        throw explain(SqlErrors.unchecked(e), lease);
      } catch (UncheckedSqlException | OutcomeUnknownException e) {
        throw explain(e, lease);
      }
    };
  }

  private static HighwaterException explain(HighwaterException error, Lease lease) {
    if (SqlErrors.find(error).filter(SqlErrors::endsSession).isEmpty()) {
      return error;
    }
    return new UnavailableException(
        "could not seal " + SqlErrors.describe(lease) + ": " + error.getMessage(), error);
  }
}
