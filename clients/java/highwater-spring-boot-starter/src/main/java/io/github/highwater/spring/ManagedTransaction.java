package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.jdbc.Claim;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Tracks a transaction of a Spring transaction manager that presents tokens whenever its thread has
 * a lease. The tracking lasts from the transaction's start until its last callback has returned. If
 * the transaction has presented tokens, this class checks them before the commit and reports the
 * outcome.
 */
@SuppressWarnings("ReferenceEquality") // transactions and resources are compared by identity
final class ManagedTransaction implements TransactionSynchronization {
  private static final ThreadLocal<List<ManagedTransaction>> ALL =
      ThreadLocal.withInitial(ArrayList::new);

  private final TransactionExecution execution;
  private final GuardedDatabase database;
  private final TransactionCounts counts;
  private final Object resource;
  private final List<Runnable> cleanups = new ArrayList<>();
  private Claim claim; // null without a lease, and in a read-only transaction
  private Runnable stopWatching = () -> {};
  private RuntimeException refusal;
  private RuntimeException completionError;
  private boolean commitSent;
  private boolean finished;
  private boolean committed;

  ManagedTransaction(
      TransactionExecution execution, GuardedDatabase database, TransactionCounts counts) {
    this.execution = execution;
    this.database = database;
    this.counts = counts;
    resource = database.boundResource();
  }

  static Optional<ManagedTransaction> of(TransactionExecution execution) {
    return ALL.get().stream().filter(each -> each.execution == execution).findAny();
  }

  /** Returns the transaction that this thread's statements for a database would join. */
  static Optional<ManagedTransaction> current(GuardedDatabase database) {
    return bound().stream()
        .filter(each -> each.resource == database.boundResource())
        .reduce((outer, inner) -> inner);
  }

  /** Returns this thread's transactions that are not suspended. */
  static List<ManagedTransaction> bound() {
    return ALL.get().stream()
        .filter(each -> each.resource == each.database.boundResource())
        .toList();
  }

  /** Reports whether this thread has a transaction, even a suspended one. */
  static boolean exists() {
    return !ALL.get().isEmpty();
  }

  void present(List<Lease> leases) {
    if (execution.isReadOnly()) {
      // A read-only transaction cannot present tokens, and need not: after the seal, its reads are
      // current.
      leases.forEach(Lease::check);
      database.requirePrimary();
    } else {
      claim = Claim.present(database.connection(), leases);
      stopWatching = FencedConnection.watch(database.connection(), claim);
    }
  }

  void register() {
    TransactionSynchronizationManager.registerSynchronization(this);
    ALL.get().add(this);
  }

  /**
   * Reports whether the transaction has committed or rolled back, so that only its callbacks still
   * run.
   */
  boolean isFinished() {
    return finished;
  }

  /** Runs an action after the last callback, before Spring releases the resources. */
  void beforeCleanup(Runnable action) {
    cleanups.add(0, action);
  }

  /**
   * Puts this synchronization first, so that the application's callbacks find the transaction
   * finished.
   */
  @Override
  public int getOrder() {
    return HIGHEST_PRECEDENCE;
  }

  /**
   * Presents the tokens again if necessary. Spring calls this when an inner transaction of any
   * manager has ended. If that transaction committed on the same connection, this transaction's
   * tokens ended with it.
   */
  @Override
  public void resume() {
    if (claim != null && !finished && database.sharesConnections()) {
      claim.afterInnerTransaction();
    }
  }

  /**
   * Stops watching the connection for commits by the application's code, because the next commit
   * comes from the transaction manager.
   */
  @Override
  public void beforeCompletion() {
    stopWatching.run();
  }

  @Override
  public void afterCommit() {
    finished = true;
  }

  @Override
  public void afterCompletion(int status) {
    finished = true;
    committed = status == STATUS_COMMITTED;
  }

  void afterSavepointRollback() {
    if (claim != null && !finished) {
      claim.afterSavepointRollback();
    }
  }

  /**
   * Throws if the fenced transaction must not commit, for example because a lease is lost. It runs
   * after the application's synchronizations.
   */
  void checkBeforeCommit() {
    if (claim == null || execution.isRollbackOnly()) {
      // Nothing to check: the transaction has presented no token, or is rollback-only. JPA's commit
      // rolls such a transaction back.
      return;
    }
    try {
      claim.beforeCommit();
    } catch (RuntimeException e) {
      refusal = e;
      throw e;
    }
    database.whenCommitIsSent(() -> commitSent = true);
  }

  /** Records the first error of the commit or the rollback. */
  void failed(RuntimeException error) {
    if (completionError == null) {
      completionError = error;
    }
  }

  /** Counts the outcome, and throws if a more precise error should replace Spring's. */
  void end(Throwable failure) {
    ALL.get().remove(this);
    cleanups.forEach(Runnable::run);
    if (claim == null) {
      return;
    }
    if (refusal != null) {
      // Throw the error of checkBeforeCommit again, because Spring replaces it if the rollback
      // fails too.
      throw counts.failed(refusal);
    }
    if (failure instanceof RuntimeException error) {
      failed(error);
    }
    if (!committed && completionError != null) {
      RuntimeException explained =
          commitSent ? claim.commitFailed(completionError) : claim.rollbackFailed(completionError);
      if (counts.failed(explained) != completionError) {
        throw explained;
      }
      return;
    }
    try {
      if (committed) {
        claim.afterCommit();
      } else {
        claim.afterRollback();
      }
    } catch (OutcomeUnknownException e) {
      throw counts.failed(e);
    }
    counts.completed(committed);
  }
}
