package io.github.highwater.spring;

import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.List;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Hides a thread's connections and persistence contexts from work under a lease, because they can
 * hold data from before the seal. These resources outlast a transaction until its last callback
 * returns, and also exist under the propagations {@code SUPPORTS} and {@code NOT_SUPPORTED}.
 */
final class Suspension {
  // The thread's transaction synchronizations, or null if synchronization was inactive.
  private final List<TransactionSynchronization> synchronizations;
  private final IdentityHashMap<Object, Object> resources = new IdentityHashMap<>();
  private final String name = TransactionSynchronizationManager.getCurrentTransactionName();
  private final boolean active = TransactionSynchronizationManager.isActualTransactionActive();
  private final boolean readOnly = TransactionSynchronizationManager.isCurrentTransactionReadOnly();
  private final Integer isolation =
      TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();

  Suspension(Collection<GuardedDatabase> databases) {
    if (TransactionSynchronizationManager.isSynchronizationActive()) {
      synchronizations = TransactionSynchronizationManager.getSynchronizations();
      synchronizations.forEach(TransactionSynchronization::suspend);
    } else {
      synchronizations = null;
    }
    for (GuardedDatabase database : databases) {
      for (Object key : database.resourceKeys()) {
        Object resource = TransactionSynchronizationManager.unbindResourceIfPossible(key);
        if (resource != null) {
          resources.put(key, resource);
        }
      }
    }
    TransactionSynchronizationManager.clear();
  }

  /** Restores what was hidden. Call it once, on the same thread. */
  void resume() {
    resources.forEach(TransactionSynchronizationManager::bindResource);
    TransactionSynchronizationManager.setCurrentTransactionName(name);
    TransactionSynchronizationManager.setActualTransactionActive(active);
    TransactionSynchronizationManager.setCurrentTransactionReadOnly(readOnly);
    TransactionSynchronizationManager.setCurrentTransactionIsolationLevel(isolation);
    if (synchronizations != null) {
      TransactionSynchronizationManager.initSynchronization();
      for (TransactionSynchronization synchronization : synchronizations) {
        synchronization.resume();
        TransactionSynchronizationManager.registerSynchronization(synchronization);
      }
    }
  }
}
