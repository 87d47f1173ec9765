package io.github.highwater.spring;

import io.github.highwater.Lease;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * Binds a sealed lease to a thread, whose transactions then present its token. Scopes can be
 * nested, and other threads inherit them only through a {@link LeaseTaskDecorator}. {@link
 * LeaseTemplate} opens them.
 */
public final class LeaseScope {
  private static final ThreadLocal<List<LeaseScope>> OPEN =
      ThreadLocal.withInitial(CopyOnWriteArrayList::new);

  private final List<LeaseScope> threadScopes = OPEN.get();
  private final Thread owner = Thread.currentThread();
  private final Lease lease;
  private Suspension suspension; // used only by the thread that opened the scope

  private LeaseScope(Lease lease, Suspension suspension) {
    this.lease = lease;
    this.suspension = suspension;
  }

  /**
   * Binds a lease to this thread, and returns the new scope. {@code suspension}, which may be null,
   * hides the thread's earlier connections and persistence contexts. It ends when this thread
   * unbinds the scope.
   */
  static LeaseScope open(Lease lease, Suspension suspension) {
    LeaseScope scope = new LeaseScope(lease, suspension);
    scope.threadScopes.add(scope);
    return scope;
  }

  /** Returns this thread's scopes, the outermost first. */
  static List<LeaseScope> all() {
    return List.copyOf(OPEN.get());
  }

  static List<Lease> leases() {
    List<LeaseScope> open = OPEN.get();
    return open.isEmpty() ? List.of() : open.stream().map(LeaseScope::lease).distinct().toList();
  }

  /**
   * Returns this thread's innermost lease, which may have been lost. Call {@link Lease#check} on it
   * before a side effect that no guard covers.
   *
   * @throws IllegalStateException if this thread has no lease, as when a call has bypassed Spring's
   *     proxy
   */
  public static Lease currentLease() {
    return innermost().lease;
  }

  /**
   * Ends this thread's innermost scope, and returns its lease, which stays held. Call this after
   * {@code LockProvider.lock} if another thread does the work, with {@link LeaseTemplate#run(Lease,
   * Runnable)}. This thread's later writes then no longer carry the job's token.
   *
   * @throws IllegalStateException if this thread has no lease
   */
  public static Lease handOver() {
    LeaseScope scope = innermost();
    scope.unbind();
    return scope.lease;
  }

  private static LeaseScope innermost() {
    return OPEN.get().stream()
        .reduce((outer, inner) -> inner)
        .orElseThrow(() ->
            new IllegalStateException(
                "this thread has no lease; use LeaseTemplate, or call a @SchedulerLock method from another bean"));
  }

  /** Returns this scope's lease. */
  public Lease lease() {
    return lease;
  }

  /** Ends the scope, but does not release the lease. Any thread may call this, more than once. */
  public void unbind() {
    threadScopes.remove(this);
    if (owner.equals(Thread.currentThread()) && suspension != null) {
      Suspension ended = suspension;
      suspension = null;
      ended.resume();
    }
  }
}
