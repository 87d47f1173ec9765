package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.GuardBusyException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseHeldException;
import io.github.highwater.LeaseLostException;
import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Runs work under a lease, so that its writes to the database present the token.
 *
 * <pre>{@code
 * leases.run("invoices/" + id, HoldOptions.noWait(), () -> invoices.settle(id));
 * }</pre>
 *
 * <p>The database is sealed before the work's first query, so everything that it reads is current.
 * Earlier reads may not be. Each method therefore throws {@link IllegalStateException}, before it
 * changes anything, if this thread is in a transaction or its persistence context holds entities.
 * In a callback after a commit or a rollback, the work does not see the finished transaction.
 *
 * <p>Any bean can depend on the template. During startup, its methods also throw {@link
 * IllegalStateException} if a transaction manager cannot be created yet because it depends on the
 * calling bean.
 *
 * <p>Calls can be nested, but not inside a transaction. A transaction in a nested call presents the
 * tokens of all enclosing calls too. The template is thread-safe.
 */
public final class LeaseTemplate {
  private final Client client;
  private final Coverage coverage;
  private final ClientCloser closer;

  LeaseTemplate(Client client, Coverage coverage, ClientCloser closer) {
    this.client = client;
    this.coverage = coverage;
    this.closer = closer;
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
    var seal = Seal.prepare(name, coverage);
    Lease lease = seal.acquire(options, sealing -> client.hold(name, sealing));
    Runnable done = closer.keepOpenFor(lease);
    try (lease) {
      return inScope(seal.open(lease), work);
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
      if (LeaseScope.leases().contains(lease)) {
        lease.check();
        return inScope(LeaseScope.open(lease, null), work);
      }
      var seal = Seal.prepare(lease.resource(), coverage);
      seal.apply(lease, Seal.LIMIT);
      lease.check();
      return inScope(seal.open(lease), work);
    } finally {
      done.run();
    }
  }

  /**
   * Acquires a lease, seals, and binds the lease to this thread. This is for adapters that lock and
   * unlock in separate calls. The caller must {@linkplain LeaseScope#unbind unbind} the scope and
   * release its lease. If this is called in a web request, or in a transaction's callback, the
   * scope is also unbound when that request or transaction ends, because the thread then does
   * unrelated work.
   *
   * @return nothing if the resource is still taken after the wait
   */
  public Optional<LeaseScope> tryOpen(String name, HoldOptions options) {
    var seal = Seal.prepare(name, coverage);
    if (seal.suspends() && TransactionSynchronizationManager.isSynchronizationActive()) {
      // Refuse if the scope would have to suspend Spring's active transaction synchronizations. The
      // caller decides when the scope ends, and Spring would fail if it needed the synchronizations
      // before then.
      throw new IllegalStateException(
          "cannot lock "
              + name
              + " while a connection is bound to this thread; lock in a @TransactionalEventListener or outside @Transactional, or use LeaseTemplate.run");
    }
    List<ManagedTransaction> finished = ManagedTransaction.bound();
    return seal.acquire(options, sealing -> client.tryHold(name, sealing))
        .map(lease -> {
          closer.keepOpenUntilReleased(lease);
          LeaseScope scope = seal.open(lease);
          finished.forEach(transaction -> transaction.beforeCleanup(scope::unbind));
          WebRequest.atEnd(scope::unbind);
          return scope;
        });
  }

  private static <T> T inScope(LeaseScope scope, Supplier<T> work) {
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
