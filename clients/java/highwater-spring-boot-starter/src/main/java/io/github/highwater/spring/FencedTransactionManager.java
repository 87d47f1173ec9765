package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.jdbc.Claim;
import java.util.Collection;
import java.util.List;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Presents the thread's tokens in each new transaction. Without a lease, it only delegates.
 *
 * <p>A {@link TransactionExecutionListener} cannot do this: if it throws, as it must for a stale
 * token, Spring leaves the transaction open and bound to the thread.
 */
final class FencedTransactionManager
    implements ResourceTransactionManager, ConfigurableTransactionManager {
  private final AbstractPlatformTransactionManager delegate;
  private final GuardedDatabase database;
  private final TransactionCounts counts;

  FencedTransactionManager(
      AbstractPlatformTransactionManager delegate,
      GuardedDatabase database,
      TransactionCounts counts) {
    this.delegate = delegate;
    this.database = database;
    this.counts = counts;
  }

  @Override
  public TransactionStatus getTransaction(TransactionDefinition definition) {
    TransactionStatus status = delegate.getTransaction(definition);
    List<Lease> leases = LeaseScope.leases();
    // No scope opens inside a transaction, so a joined one has already presented these tokens.
    if (leases.isEmpty() || !status.isNewTransaction()) {
      return status;
    }
    try {
      if (status.isReadOnly()) {
        leases.forEach(Lease::check); // it cannot claim, and the seal has made its reads current
      } else {
        Claim claim = Claim.present(database.connection(), leases);
        TransactionSynchronizationManager.registerSynchronization(
            new FencedTransaction(delegate, status, claim, counts));
      }
      return status;
    } catch (RuntimeException | Error e) {
      counts.failed(e);
      try {
        delegate.rollback(status);
      } catch (RuntimeException rollback) {
        e.addSuppressed(rollback);
      }
      throw e;
    }
  }

  @Override
  public void commit(TransactionStatus status) {
    FencedTransaction.current(delegate)
        .ifPresentOrElse(fenced -> fenced.commit(status), () -> delegate.commit(status));
  }

  @Override
  public void rollback(TransactionStatus status) {
    FencedTransaction.current(delegate)
        .ifPresentOrElse(fenced -> fenced.rollback(status), () -> delegate.rollback(status));
  }

  @Override
  public Object getResourceFactory() {
    return ((ResourceTransactionManager) delegate).getResourceFactory();
  }

  @Override
  public Collection<TransactionExecutionListener> getTransactionExecutionListeners() {
    return delegate.getTransactionExecutionListeners();
  }

  @Override
  public void setTransactionExecutionListeners(Collection<TransactionExecutionListener> listeners) {
    delegate.setTransactionExecutionListeners(listeners);
  }
}
