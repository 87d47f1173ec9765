package io.github.highwater.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;

/**
 * Replaces the read-only data source of a {@link LazyConnectionDataSourceProxy}. A replica can lag
 * behind the seal, so a thread with a lease reads from the primary.
 */
final class PrimaryUnderLease extends DelegatingDataSource {
  private final DataSource primary;

  private PrimaryUnderLease(DataSource primary, DataSource replica) {
    super(replica);
    this.primary = primary;
  }

  /**
   * Makes a thread with a lease read from the primary instead of the data source's replica. To do
   * so, it wraps the read-only data source of a {@link LazyConnectionDataSourceProxy} in this
   * class. Returns the wrapper, or nothing if there is no replica. Installing again changes
   * nothing.
   */
  static Optional<PrimaryUnderLease> install(DataSource dataSource) {
    return lazyProxy(dataSource)
        .map(lazy -> {
          DataSource replica = replica(lazy);
          if (replica != null && !(replica instanceof PrimaryUnderLease)) {
            lazy.setReadOnlyDataSource(new PrimaryUnderLease(lazy.getTargetDataSource(), replica));
          }
          return (PrimaryUnderLease) replica(lazy);
        });
  }

  static boolean isInstalled(DataSource dataSource) {
    return lazyProxy(dataSource)
        .filter(lazy -> replica(lazy) instanceof PrimaryUnderLease)
        .isPresent();
  }

  private static Optional<LazyConnectionDataSourceProxy> lazyProxy(DataSource dataSource) {
    return DataSources.unwrap(dataSource, LazyConnectionDataSourceProxy.class).map(Proxies::target);
  }

  /** Reads the proxy's read-only data source from its field, because Spring has no getter. */
  private static DataSource replica(LazyConnectionDataSourceProxy lazy) {
    return (DataSource) new DirectFieldAccessor(lazy).getPropertyValue("readOnlyDataSource");
  }

  @Override
  public Connection getConnection() throws SQLException {
    return LeaseScope.leases().isEmpty()
        ? super.getConnection()
        : readOnly(primary.getConnection());
  }

  @Override
  public Connection getConnection(String user, String password) throws SQLException {
    return LeaseScope.leases().isEmpty()
        ? super.getConnection(user, password)
        : readOnly(primary.getConnection(user, password));
  }

  /** Makes the connection read-only. The pool resets the flag when the connection returns. */
  private static Connection readOnly(Connection connection) throws SQLException {
    try {
      if (!connection.getAutoCommit()) {
        // End any transaction that the pool's own statements have begun, because a connection
        // cannot be made read-only inside a transaction.
        connection.commit();
      }
      connection.setReadOnly(true);
      return connection;
    } catch (SQLException e) {
      try (connection) {
        throw e;
      }
    }
  }
}
