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

/**
 * The database of a transaction manager whose transactions are fenced. It also detects the setups
 * and uses that fencing cannot make safe, such as reads from a replica.
 */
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
   * Returns the {@link ConnectionHolder} in which Spring keeps this thread's connection, or null.
   * Each transaction has its own instance.
   */
  final Object boundResource() {
    return TransactionSynchronizationManager.getResource(dataSource);
  }

  /** Returns the connection of this thread's transaction. */
  final Connection connection() {
    if (boundResource() instanceof ConnectionHolder holder) {
      // Do not call holder.getConnection(). It would cache the connection, which Hibernate may
      // release at the commit.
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

  /**
   * Reports whether another transaction manager can commit on the connection that a transaction of
   * this database's manager is using.
   */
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
   * Connects to the database, and checks that it can be sealed and that read-only transactions
   * under a lease will not go to a replica. Throws as {@link Guards#check} does.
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
   * Passes the SQL errors of commits and rollbacks to the observer, just before the transaction
   * manager translates them. Spring's transaction listeners are not enough: they see only the
   * errors that are still a {@code TransactionException} after that translation.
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

  /**
   * Starts refusing to save, under a lease, a JPA entity that was loaded without the lease and has
   * since changed in the database. This does nothing for plain JDBC, which has no entities.
   */
  void checkEntities() {}

  /** Refuses a lease on a thread whose persistence context has data from before the seal. */
  void requireNoEntities(String resource) {}
}
