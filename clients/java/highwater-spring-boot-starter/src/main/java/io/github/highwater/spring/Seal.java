package io.github.highwater.spring;

import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.Sealer;
import io.github.highwater.UnavailableException;
import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Seals the databases of the transaction managers, and of data sources without a {@link
 * DataSourceHook}, for one thread's work under one lease.
 *
 * <p>Threads that each hold a connection and wait for another can deadlock on the pool. So a thread
 * that holds a connection seals on that connection. Where it cannot, it leaves the seal to the
 * {@link DataSourceHook}, which seals on the first connection that the work borrows.
 */
final class Seal {
  /**
   * The time limit of a seal that runs outside an acquire. A seal during an acquire gets its limit
   * from the client.
   */
  static final Duration LIMIT = Duration.ofSeconds(10);

  private final Coverage coverage;
  private final Map<String, GuardedDatabase> databases;
  // The name of each data source's transaction manager, for error messages.
  private final Map<DataSource, String> managers = new LinkedHashMap<>();
  private final Map<DataSource, Connection> usable = new HashMap<>();
  private boolean canDefer;
  private boolean holdsConnection;
  private boolean suspends;
  // Whether the acquire has returned to the calling thread. The seal runs on another thread, and
  // must no longer use the calling thread's connections then. Guarded by this.
  private boolean connectionsReturned;

  private Seal(Coverage coverage, Map<String, GuardedDatabase> databases) {
    this.coverage = coverage;
    this.databases = databases;
    // The seal can be postponed until the work borrows its first connection only if every data
    // source is behind our proxy, which sees that. Any other data source could lead to the same
    // database, and be read before the seal.
    canDefer = coverage.dataSources().stream().allMatch(DataSourceBean::isHooked);
  }

  /**
   * Returns a seal that suits this thread's transactions and connections. It changes nothing yet.
   *
   * @throws IllegalStateException if the work could still see data from before the seal
   */
  static Seal prepare(String resource, Coverage coverage) {
    var seal = new Seal(coverage, coverage.databasesFor(resource));
    if (coverage.isEnabled()) {
      seal.requireNoOldData(resource);
    }
    seal.holdsConnection = ManagedTransaction.exists();
    seal.databases.forEach(seal::add);
    coverage.dataSources().forEach(seal::add);
    return seal;
  }

  private void requireNoOldData(String resource) {
    List<ManagedTransaction> bound = ManagedTransaction.bound();
    boolean inTransaction =
        bound.isEmpty()
            ? TransactionSynchronizationManager.isActualTransactionActive()
            : !bound.stream().allMatch(ManagedTransaction::isFinished);
    if (inTransaction) {
      throw new IllegalStateException(
          "cannot start work under lease "
              + resource
              + " inside a transaction, which may have read outdated data and would commit after the release; take the lease outside @Transactional");
    }
    if (bound.isEmpty()) {
      databases.values().forEach(database -> database.requireNoEntities(resource));
    }
  }

  private void add(String manager, GuardedDatabase database) {
    managers.put(database.dataSource(), manager);
    suspends |= database.boundResource() != null;
    Optional<Connection> held = database.heldConnection();
    if (held.isPresent()) {
      holdsConnection = true;
      if (canWrite(held.get())) {
        usable.put(database.dataSource(), held.get());
      } else {
        suspends = true;
      }
    }
  }

  /**
   * Checks whether Spring has bound a connection of the data source to this thread, and if so,
   * whether it must be unbound while the work runs. The work would otherwise read on that
   * connection without borrowing it, and so without triggering the seal.
   */
  private void add(DataSourceBean bean) {
    bean.inspect();
    if (TransactionSynchronizationManager.getResource(bean.target())
        instanceof ConnectionHolder bound) {
      boolean hidden = bean.isKnown() ? bean.isFenced() : mayHaveGuard(bound);
      holdsConnection = true;
      suspends |= hidden;
      canDefer &= hidden;
    }
  }

  private static boolean mayHaveGuard(ConnectionHolder bound) {
    try {
      // Check that Spring's ConnectionHolder has a connection before asking for it. After Spring
      // has resumed a suspended scope, the ConnectionHolder stays empty until its next use.
      return bound.getConnectionHandle() != null && Access.of(bound.getConnection()) != Access.NONE;
    } catch (SQLException | UnavailableException broken) {
      return true;
    }
  }

  private static boolean canWrite(Connection connection) {
    try {
      return !connection.isReadOnly() && !Guards.isReplica(connection);
    } catch (SQLException | UncheckedSqlException broken) {
      return false;
    }
  }

  /**
   * Reports whether the connections that Spring has bound to this thread must be unbound while the
   * work runs, because they can have data from before the seal.
   */
  boolean suspends() {
    return suspends;
  }

  /** Binds a sealed lease to this thread. */
  LeaseScope open(Lease lease) {
    return LeaseScope.open(lease, suspends ? new Suspension(databases.values()) : null);
  }

  /** Runs an acquisition, after adding this seal to its options. */
  <T> T acquire(HoldOptions options, Function<HoldOptions, T> hold) {
    Optional<Sealer> own = options.sealer();
    var sealer =
        new Sealer() {
          @Override
          public void seal(Lease lease, Duration limit) {
            apply(lease, limit);
            own.ifPresent(sealer -> sealer.seal(lease, limit));
          }

          @Override
          public Duration connectionWait() {
            Stream<DataSource> ahead =
                coverage.dataSources().stream()
                    .filter(DataSourceBean::needsSealAhead)
                    .map(DataSourceBean::target);
            return Stream.concat(managers.keySet().stream(), ahead)
                .map(dataSource -> Guards.of(dataSource).connectionWait())
                .reduce(own.map(Sealer::connectionWait).orElse(Duration.ZERO), Duration::plus);
          }
        };
    try {
      return hold.apply(options.seal(sealer));
    } finally {
      // From now on, the sealer must leave this thread's connections alone. It runs on one of the
      // client's threads, which can outlast an acquire that has given up.
      synchronized (this) {
        connectionsReturned = true;
      }
    }
  }

  void apply(Lease lease, Duration limit) {
    managers.forEach((dataSource, manager) -> {
      try {
        apply(dataSource, lease, limit);
      } catch (UncheckedSqlException e) {
        throw new UncheckedSqlException(
            "cannot seal the database of transaction manager '%s' (highwater.transactions.managers selects those to fence): %s"
                .formatted(manager, e.getMessage()),
            e.getCause());
      }
    });
    coverage.dataSources().forEach(bean -> bean.sealAhead(List.of(lease), limit));
  }

  private void apply(DataSource dataSource, Lease lease, Duration limit) {
    // Look the beans up before the seal, during which a Spring scope can replace them.
    List<DataSourceBean> beans = coverage.behind(dataSource);
    if (!onHeldConnection(usable.get(dataSource), lease, limit)) {
      if (holdsConnection && canDefer && DataSourceHook.behind(dataSource).isPresent()) {
        return;
      }
      Guards.of(dataSource).seal(lease, limit);
    }
    beans.forEach(bean -> bean.markSealed(lease));
  }

  private synchronized boolean onHeldConnection(Connection held, Lease lease, Duration limit) {
    if (held == null || connectionsReturned) {
      return false;
    }
    try {
      if (!suspends && !held.getAutoCommit()) {
        // The work will use this connection, and must not inherit the snapshot of an earlier query.
        held.commit();
      }
      Guards.of(DataSourceBean.lending(held)).seal(lease, limit);
      return true;
    } catch (SQLException e) {
      throw new UncheckedSqlException(e.getMessage(), e);
    } catch (IllegalStateException uncommittedWork) {
      if (!suspends) {
        throw uncommittedWork;
      }
      return false;
    }
  }
}
