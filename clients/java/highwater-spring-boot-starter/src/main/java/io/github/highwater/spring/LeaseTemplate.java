package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.GuardBusyException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseHeldException;
import io.github.highwater.LeaseLostException;
import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import javax.sql.DataSource;

/**
 * Runs work under a lease, so that every Spring transaction that it begins presents the token.
 *
 * <pre>{@code
 * leases.run("invoices/" + id, HoldOptions.noWait(), () -> invoices.settle(id));
 * }</pre>
 *
 * <p>The database is sealed before the work starts, so everything that the work reads is current.
 * Earlier reads may not be. Each method therefore throws {@link IllegalStateException}, before it
 * changes anything, if this thread is in a transaction or its persistence context holds entities.
 *
 * <p>Calls can be nested outside transactions, which then present all of the tokens. The template
 * is thread-safe.
 */
public final class LeaseTemplate {
  private static final Duration SEAL_LIMIT = Duration.ofSeconds(10);

  private final Client client;
  private final List<GuardedDatabase> databases;
  private final Map<DataSource, String> managerNames = new LinkedHashMap<>();

  LeaseTemplate(Client client, Map<String, GuardedDatabase> databases) {
    this.client = client;
    this.databases = List.copyOf(databases.values());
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
    requireNoEarlierReads(name);
    try (Lease lease = client.hold(name, sealing(options))) {
      return inScope(lease, work);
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
    if (!LeaseScope.leases().contains(lease)) {
      requireNoEarlierReads(lease.resource());
      seal(lease, SEAL_LIMIT);
    }
    lease.check();
    return inScope(lease, work);
  }

  /**
   * Acquires a lease, seals, and binds the lease to this thread. This is for adapters that lock and
   * unlock in separate calls. The caller must {@linkplain LeaseScope#unbind unbind} the scope and
   * release its lease.
   *
   * @return nothing if the resource is still taken after the wait
   */
  public Optional<LeaseScope> tryOpen(String name, HoldOptions options) {
    requireNoEarlierReads(name);
    return client.tryHold(name, sealing(options)).map(LeaseScope::open);
  }

  private void requireNoEarlierReads(String name) {
    databases.forEach(database -> database.requireNoEarlierReads(name));
  }

  private HoldOptions sealing(HoldOptions options) {
    return options.seal(
        (lease, limit) -> {
          seal(lease, limit);
          options.sealer().ifPresent(sealer -> sealer.seal(lease, limit));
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

  private static <T> T inScope(Lease lease, Supplier<T> work) {
    LeaseScope scope = LeaseScope.open(lease);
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
