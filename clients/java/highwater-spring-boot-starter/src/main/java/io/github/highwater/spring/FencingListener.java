package io.github.highwater.spring;

import io.github.highwater.Lease;
import java.util.ArrayList;
import java.util.List;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;

/**
 * Presents the thread's tokens in each new transaction of one transaction manager. It is a
 * listener, so the application's manager bean does not have to be wrapped or replaced.
 */
final class FencingListener implements TransactionExecutionListener {
  private final AbstractPlatformTransactionManager manager;
  private final GuardedDatabase database;
  private final TransactionCounts counts;

  private FencingListener(GuardedDatabase database, TransactionCounts counts) {
    this.manager = database.manager();
    this.database = database;
    this.counts = counts;
  }

  /**
   * Adds the listener to the database's manager. Installing again, as a child context does, changes
   * nothing.
   */
  static void install(GuardedDatabase database, TransactionCounts counts) {
    // Copy the listeners, because the application may have set an immutable list.
    var listeners = new ArrayList<>(database.manager().getTransactionExecutionListeners());
    if (listeners.stream().anyMatch(FencingListener.class::isInstance)) {
      return;
    }
    listeners.add(new FencingListener(database, counts));
    database.manager().setTransactionExecutionListeners(listeners);
    database.onCompletionError(
        error -> ManagedTransaction.current(database).ifPresent(open -> open.failed(error)));
  }

  @Override
  public void afterBegin(TransactionExecution execution, Throwable failure) {
    // Only a new transaction presents tokens. A savepoint needs none: no lease can be bound inside
    // a transaction, so the transaction around it has already presented them.
    if (failure != null || !execution.isNewTransaction()) {
      return;
    }
    var transaction = new ManagedTransaction(execution, database, counts);
    List<Lease> leases = LeaseScope.leases();
    try {
      if (!leases.isEmpty()) {
        transaction.present(leases);
      }
    } catch (RuntimeException | Error e) {
      counts.failed(e);
      abandon((DefaultTransactionStatus) execution, e);
      throw e;
    }
    transaction.register();
  }

  /**
   * Rolls back a new transaction whose tokens could not be presented. When a listener throws,
   * Spring resumes the outer transaction that it had suspended, but leaves the new transaction
   * open. This rolls back through a copy of the status without the suspended resources, so that the
   * outer transaction is not resumed twice.
   */
  private void abandon(DefaultTransactionStatus status, Throwable reason) {
    try {
      manager.rollback(
          new DefaultTransactionStatus(
              status.getTransactionName(),
              status.getTransaction(),
              /* newTransaction= */ true,
              status.isNewSynchronization(),
              /* nested= */ false,
              status.isReadOnly(),
              status.isDebug(),
              /* suspendedResources= */ null));
    } catch (RuntimeException e) {
      reason.addSuppressed(e);
    }
  }

  @Override
  public void beforeCommit(TransactionExecution execution) {
    ManagedTransaction.of(execution).ifPresent(ManagedTransaction::checkBeforeCommit);
  }

  @Override
  public void afterCommit(TransactionExecution execution, Throwable failure) {
    ManagedTransaction.of(execution).ifPresent(transaction -> transaction.end(failure));
  }

  @Override
  public void afterRollback(TransactionExecution execution, Throwable failure) {
    if (execution.isNewTransaction()) {
      ManagedTransaction.of(execution).ifPresent(transaction -> transaction.end(failure));
    } else if (failure == null) {
      ManagedTransaction.current(database).ifPresent(ManagedTransaction::afterSavepointRollback);
    }
  }
}
