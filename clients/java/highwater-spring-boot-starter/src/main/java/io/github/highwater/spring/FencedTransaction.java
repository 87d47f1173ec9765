package io.github.highwater.spring;

import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.jdbc.Claim;
import java.util.Optional;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Completes a transaction that has presented tokens, and reports its outcome. As a synchronization,
 * it is suspended and resumed with its transaction.
 */
final class FencedTransaction implements TransactionSynchronization {
  private final PlatformTransactionManager manager;
  private final TransactionStatus outermost;
  private final Claim claim;
  private final TransactionCounts counts;
  private RuntimeException refusal;
  private boolean committing;
  private int completion = STATUS_UNKNOWN;

  FencedTransaction(
      PlatformTransactionManager manager,
      TransactionStatus outermost,
      Claim claim,
      TransactionCounts counts) {
    this.manager = manager;
    this.outermost = outermost;
    this.claim = claim;
    this.counts = counts;
  }

  static Optional<FencedTransaction> current(PlatformTransactionManager manager) {
    if (TransactionSynchronizationManager.isSynchronizationActive()) {
      for (var synchronization : TransactionSynchronizationManager.getSynchronizations()) {
        if (synchronization instanceof FencedTransaction fenced && fenced.manager == manager) {
          return Optional.of(fenced);
        }
      }
    }
    return Optional.empty();
  }

  void commit(TransactionStatus status) {
    if (status != outermost) {
      boolean undoesSavepoint = status.hasSavepoint() && status.isRollbackOnly();
      manager.commit(status);
      if (undoesSavepoint) {
        claim.afterSavepointRollback();
      }
      return;
    }
    // Registered last, so that it runs after the application's callbacks.
    TransactionSynchronizationManager.registerSynchronization(new CommitCheck());
    complete(() -> manager.commit(status));
  }

  void rollback(TransactionStatus status) {
    if (status != outermost) {
      boolean undoesSavepoint = status.hasSavepoint();
      manager.rollback(status);
      if (undoesSavepoint) {
        claim.afterSavepointRollback();
      }
      return;
    }
    complete(() -> manager.rollback(status));
  }

  @Override
  public void afterCompletion(int status) {
    completion = status;
  }

  private void complete(Runnable commitOrRollback) {
    try {
      commitOrRollback.run();
    } catch (RuntimeException e) {
      if (completion == STATUS_COMMITTED) { // an afterCommit callback has failed
        counts.completed(true);
        throw e;
      }
      throw counts.failed(explain(e));
    }
    try {
      claim.afterCommit();
    } catch (OutcomeUnknownException e) {
      throw counts.failed(e);
    }
    counts.completed(completion == STATUS_COMMITTED);
  }

  private RuntimeException explain(RuntimeException error) {
    if (refusal != null) {
      return refusal; // Spring replaces it if the rollback fails too
    }
    if (committing) {
      return claim.commitFailed(error);
    }
    return completion == STATUS_UNKNOWN ? claim.rollbackFailed(error) : error;
  }

  private final class CommitCheck implements TransactionSynchronization {
    @Override
    public void beforeCommit(boolean readOnly) {
      if (outermost.isRollbackOnly()) {
        return; // JPA rolls back in its commit
      }
      try {
        claim.beforeCommit();
        committing = true;
      } catch (RuntimeException e) {
        refusal = e;
        throw e;
      }
    }
  }
}
