package io.github.highwater.spring;

import java.sql.Connection;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The database of a fenced transaction manager, and the uses of it that cannot be made safe. */
class GuardedDatabase {
  private final DataSource dataSource;

  GuardedDatabase(DataSource dataSource) {
    this.dataSource = dataSource;
  }

  final DataSource dataSource() {
    return dataSource;
  }

  /** Returns the connection of this thread's transaction. */
  final Connection connection() {
    if (TransactionSynchronizationManager.getResource(dataSource)
        instanceof ConnectionHolder holder) {
      return holder.getConnection();
    }
    throw new IllegalStateException(
        "the transaction exposes no JDBC connection; configure HibernateJpaVendorAdapter");
  }

  /**
   * Returns the reason why a seal would not make this database's reads current, if there is one.
   */
  Optional<String> obstacle(HighwaterProperties.Transactions settings) {
    DataSource target = dataSource;
    while (target instanceof DelegatingDataSource proxy) {
      target = proxy.getTargetDataSource();
    }
    if (target == null) {
      return Optional.of("it has no DataSource");
    }
    if (target instanceof AbstractRoutingDataSource) {
      return Optional.of("its routing DataSource could seal one database and read another");
    }
    return Optional.empty();
  }

  /** Starts refusing entities that were loaded outside the lease. Plain JDBC has none. */
  void checkDetachedEntities() {}

  /** Refuses a lease on a thread that could still see data from before the seal. */
  void requireNoEarlierReads(String resource) {
    if (TransactionSynchronizationManager.isActualTransactionActive()
        || TransactionSynchronizationManager.hasResource(dataSource)) {
      throw new IllegalStateException(
          "cannot start work under lease "
              + resource
              + " inside a transaction, which may have read outdated data and would commit after the release; take the lease outside @Transactional");
    }
  }
}
