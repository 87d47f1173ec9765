package io.github.highwater.spring;

import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.sql.Connection;
import java.util.List;
import java.util.Optional;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.SimpleConnectionHandle;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.jdbc.support.SQLExceptionTranslator;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The database of a fenced transaction manager, and the uses of it that cannot be made safe. */
class GuardedDatabase {
  private final AbstractPlatformTransactionManager manager;
  private final DataSource dataSource;

  GuardedDatabase(AbstractPlatformTransactionManager manager, DataSource dataSource) {
    this.manager = manager;
    this.dataSource = dataSource;
  }

  final AbstractPlatformTransactionManager manager() {
    return manager;
  }

  final DataSource dataSource() {
    return dataSource;
  }

  /** Returns the keys under which Spring binds this database's resources to a thread. */
  List<Object> resourceKeys() {
    return List.of(dataSource);
  }

  /**
   * Returns the holder of this thread's connection, or null. Each transaction has its own holder.
   */
  final Object boundResource() {
    return TransactionSynchronizationManager.getResource(dataSource);
  }

  /** Returns the connection of this thread's transaction. */
  final Connection connection() {
    if (boundResource() instanceof ConnectionHolder holder) {
      // Bypass the holder, which would cache the connection although Hibernate may release it at
      // the commit.
      return holder.getConnectionHandle().getConnection();
    }
    throw new IllegalStateException(
        "the transaction exposes no JDBC connection; configure HibernateJpaVendorAdapter");
  }

  /** Returns the connection that Spring keeps for this thread, without borrowing one. */
  Optional<Connection> heldConnection() {
    return boundResource() instanceof ConnectionHolder holder
            && holder.getConnectionHandle() instanceof SimpleConnectionHandle handle
        ? Optional.of(handle.getConnection())
        : Optional.empty();
  }

  /** Reports whether another manager can commit on the connection of this manager's transaction. */
  boolean sharesConnections() {
    return false;
  }

  /** Returns what keeps this database from being fenced, and its remedy, without connecting. */
  Optional<String> obstacle(HighwaterProperties.Transactions settings) {
    if (manager.getTransactionSynchronization()
        == AbstractPlatformTransactionManager.SYNCHRONIZATION_NEVER) {
      return Optional.of("its transaction synchronization is off. Restore the default");
    }
    if (dataSource == null) {
      return Optional.of("it has no DataSource. Set one on the manager");
    }
    if (DataSources.routes(dataSource)) {
      return Optional.of(
          "its routing DataSource could seal one database and read another. Give each database a manager of its own. "
              + Coverage.REPLICA_REMEDY);
    }
    return Optional.empty();
  }

  /**
   * Throws if this thread's read-only transaction runs on a replica, which could lack an earlier
   * holder's writes.
   */
  final void requirePrimary() {
    if (Guards.isReplica(connection())) {
      throw new IllegalStateException(
          "read-only transactions go to a replica, which can lack an earlier holder's writes. "
              + Coverage.REPLICA_REMEDY);
    }
  }

  /**
   * Checks on the server that work under a lease can run. Throws as {@link Guards#check} does.
   *
   * @throws UncheckedSqlException if there is no guard
   */
  final void checkServer() {
    Guards.check(dataSource);
    if (!PrimaryUnderLease.isInstalled(dataSource)) {
      var readOnly = new TransactionTemplate(manager);
      readOnly.setReadOnly(true);
      readOnly.executeWithoutResult(status -> requirePrimary());
    }
  }

  /**
   * Passes the errors of commits and rollbacks to an observer when the manager translates them.
   * Spring shows a listener only the errors that remain a {@code TransactionException}.
   */
  void onCompletionError(Consumer<RuntimeException> observer) {
    if (manager instanceof JdbcTransactionManager jdbc) {
      SQLExceptionTranslator translator = jdbc.getExceptionTranslator();
      jdbc.setExceptionTranslator((task, sql, error) -> {
        observer.accept(new UncheckedSqlException(error.getMessage(), error));
        return translator.translate(task, sql, error);
      });
    }
  }

  /** Runs an action when nothing is left of this thread's transaction but the COMMIT statement. */
  void whenCommitIsSent(Runnable action) {
    action.run();
  }

  /** Starts refusing outdated entities. Plain JDBC has none. */
  void checkEntities() {}

  /** Refuses a lease on a thread whose persistence context has data from before the seal. */
  void requireNoEntities(String resource) {}
}
