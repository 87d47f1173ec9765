package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.GuardBusyException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseHeldException;
import io.github.highwater.LeaseLostException;
import io.github.highwater.Sealer;
import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Runs work under a lease, so that its writes to the database present the token.
 *
 * <pre>{@code
 * leases.run("invoices/" + id, HoldOptions.noWait(), () -> invoices.settle(id));
 * }</pre>
 *
 * <p>The database is sealed before the work starts, so everything that the work reads is current.
 * Earlier reads may not be. Each method therefore throws {@link IllegalStateException}, before it
 * changes anything, if this thread is in a transaction or its persistence context holds entities.
 * In a callback after a commit or a rollback, the work does not see the finished transaction.
 *
 * <p>Calls can be nested outside transactions, which then present all of the tokens. The template
 * is thread-safe.
 */
public final class LeaseTemplate {
  private static final Duration SEAL_LIMIT = Duration.ofSeconds(10);

  private final Client client;
  private final Map<String, GuardedDatabase> databases;
  private final ClientCloser closer;
  private final Map<DataSource, String> managerNames = new LinkedHashMap<>();

  LeaseTemplate(Client client, Map<String, GuardedDatabase> databases, ClientCloser closer) {
    this.client = client;
    this.databases = databases;
    this.closer = closer;
    databases.forEach((name, database) -> managerNames.put(database.dataSource(), name));
  }

  /** Like {@link #call(String, HoldOptions, Supplier)}, for work without a result. */
  public void run(String name, HoldOptions options, Runnable work) {
    call(name, options, withoutResult(work));
  }

  /** Like {@link #call(Lease, Supplier)}, for work without a result. */
  public void run(Lease lease, Runnable work) {
    call(lease, withoutResult(work));
  }

  /**
   * Acquires a lease, seals, runs the work on this thread, and releases the lease.
   *
   * @throws LeaseHeldException if the resource is still taken after the wait
   * @throws LeaseLostException if the lease was lost; transactions that had committed stay
   *     committed
   */
  public <T> T call(String name, HoldOptions options, Supplier<T> work) {
    boolean suspends = checkThread(name);
    Lease lease = client.hold(name, sealing(options));
    Runnable done = closer.keepOpenFor(lease);
    try (lease) {
      return inScope(lease, suspends, work);
    } finally {
      done.run();
    }
  }

  /**
   * Seals with a lease that the caller holds, and runs the work on this thread. The lease stays
   * held. Use this for a long-lived lease, or to pass a lease to another thread.
   *
   * @throws LeaseLostException if the lease has ended
   * @throws GuardBusyException if another transaction blocks the seal
   */
  public <T> T call(Lease lease, Supplier<T> work) {
    Runnable done = closer.keepOpenFor(lease);
    try {
      boolean suspends = false;
      if (!LeaseScope.leases().contains(lease)) {
        suspends = checkThread(lease.resource());
        seal(lease, SEAL_LIMIT);
      }
      lease.check();
      return inScope(lease, suspends, work);
    } finally {
      done.run();
    }
  }

  /**
   * Acquires a lease, seals, and binds the lease to this thread. This is for adapters that lock and
   * unlock in separate calls. The caller must {@linkplain LeaseScope#unbind unbind} the scope and
   * release its lease. The scope also ends with the web request or the transaction's callbacks in
   * which it was opened, because the thread then goes on to unrelated work.
   *
   * @return nothing if the resource is still taken after the wait
   */
  public Optional<LeaseScope> tryOpen(String name, HoldOptions options) {
    boolean suspends = checkThread(name);
    if (suspends && TransactionSynchronizationManager.isSynchronizationActive()) {
      // Spring would fail if the scope were still open when it next used the synchronizations.
      throw new IllegalStateException(
          "cannot lock "
              + name
              + " while a connection is bound to this thread; lock in a @TransactionalEventListener or outside @Transactional, or use LeaseTemplate.run");
    }
    List<ManagedTransaction> finished = ManagedTransaction.bound();
    return client
        .tryHold(name, sealing(options))
        .map(
            lease -> {
              closer.keepOpenUntilReleased(lease);
              LeaseScope scope = open(lease, suspends);
              finished.forEach(transaction -> transaction.beforeCleanup(scope::unbind));
              WebRequest.atEnd(scope::unbind);
              return scope;
            });
  }

  Map<String, GuardedDatabase> databases() {
    return databases;
  }

  /**
   * Refuses a lease on a thread that could still see data from before the seal. Returns whether the
   * thread has a connection that can be hidden from the work instead.
   */
  private boolean checkThread(String resource) {
    if (databases.isEmpty()) {
      return false; // a plain lock
    }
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
    return databases.values().stream().anyMatch(database -> database.boundResource() != null);
  }

  private HoldOptions sealing(HoldOptions options) {
    Optional<Sealer> own = options.sealer();
    return options.seal(
        new Sealer() {
          @Override
          public void seal(Lease lease, Duration limit) {
            LeaseTemplate.this.seal(lease, limit);
            own.ifPresent(sealer -> sealer.seal(lease, limit));
          }

          @Override
          public Duration connectionWait() {
            return managerNames.keySet().stream()
                .map(dataSource -> Guards.of(dataSource).connectionWait())
                .reduce(own.map(Sealer::connectionWait).orElse(Duration.ZERO), Duration::plus);
          }
        });
  }

  private void seal(Lease lease, Duration limit) {
    managerNames.forEach(
        (dataSource, name) -> {
          try {
            Guards.of(dataSource).seal(lease, limit);
          } catch (UncheckedSqlException e) {
            throw new UncheckedSqlException(
                "cannot seal the database of transaction manager '"
                    + name
                    + "' (highwater.transactions.managers selects those to fence): "
                    + e.getMessage(),
                e.getCause());
          }
        });
  }

  private LeaseScope open(Lease lease, boolean suspends) {
    return LeaseScope.open(lease, suspends ? new Suspension(databases.values()) : null);
  }

  private <T> T inScope(Lease lease, boolean suspends, Supplier<T> work) {
    LeaseScope scope = open(lease, suspends);
    try {
      return work.get();
    } finally {
      scope.unbind();
    }
  }

  private static Supplier<Void> withoutResult(Runnable work) {
    return () -> {
      work.run();
      return null;
    };
  }
}
