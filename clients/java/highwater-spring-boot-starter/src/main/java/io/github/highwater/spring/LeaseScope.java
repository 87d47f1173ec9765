package io.github.highwater.spring;

import io.github.highwater.Lease;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * Binds a sealed lease to a thread, whose transactions then present its token. Scopes can be
 * nested, and other threads do not inherit them. {@link LeaseTemplate} opens them.
 */
public final class LeaseScope {
  private static final ThreadLocal<List<LeaseScope>> OPEN =
      ThreadLocal.withInitial(CopyOnWriteArrayList::new);

  private final List<LeaseScope> threadScopes = OPEN.get();
  private final Lease lease;

  private LeaseScope(Lease lease) {
    this.lease = lease;
  }

  static LeaseScope open(Lease lease) {
    LeaseScope scope = new LeaseScope(lease);
    scope.threadScopes.add(scope);
    return scope;
  }

  static List<Lease> leases() {
    List<LeaseScope> open = OPEN.get();
    return open.isEmpty() ? List.of() : open.stream().map(LeaseScope::lease).distinct().toList();
  }

  /**
   * Returns this thread's innermost lease, which may have been lost. Call {@link Lease#check} on it
   * before a side effect that no guard covers.
   *
   * @throws IllegalStateException if there is none, as when a call has bypassed Spring's proxy
   */
  public static Lease currentLease() {
    return OPEN.get().stream()
        .reduce((outer, inner) -> inner)
        .map(LeaseScope::lease)
        .orElseThrow(
            () ->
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
  }
}
