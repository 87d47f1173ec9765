package io.github.highwater.internal;

import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.policy.Schedule;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

/** Renews all of a client's leases, in batches. Any thread may add, remove and list them. */
final class Renewer {
  // The time between readings of the clock, which is polled because timers miss system suspend.
  private static final double TICK_MS = 50;

  private final Loop loop;
  private final Sender sender;
  private final Set<HeldLease> leases = ConcurrentHashMap.newKeySet();
  private final AtomicBoolean ticking = new AtomicBoolean();
  private final Set<HeldLease> renewing = new HashSet<>();
  private double lastSent;

  Renewer(Loop loop, Sender sender) {
    this.loop = loop;
    this.sender = sender;
  }

  /** Renews the lease until it is lost or released. */
  void add(HeldLease lease) {
    leases.add(lease);
    keepTicking();
  }

  void remove(HeldLease lease) {
    leases.remove(lease);
  }

  List<HeldLease> held() {
    return leases.stream().filter(HeldLease::isHeld).toList();
  }

  private void keepTicking() {
    if (!leases.isEmpty() && ticking.compareAndSet(false, true)) {
      loop.execute(() -> loop.timer(this::tick).set(TICK_MS));
    }
  }

  private void tick() {
    ticking.set(false);
    keepTicking();
    leases.removeIf(lease -> !lease.isHeld());
    // While earlier renewals are in progress, wait briefly before sending more. Slow responses
    // spread the leases' due times out, so without the delay, batches would become small and
    // numerous.
    double idleMs = renewing.isEmpty() ? Schedule.NEVER : Loop.now() - lastSent;
    List<HeldLease> ready = new ArrayList<>();
    boolean due = false;
    for (HeldLease lease : leases) {
      Grant grant = lease.grant();
      if (grant.left() <= Grant.NEARLY_DUE) {
        lease.reportIfLate();
        if (!renewing.contains(lease)) {
          ready.add(lease);
          due |= grant.left() <= Grant.DUE && idleMs >= grant.usableMs() / 16;
        }
      }
    }
    if (due) {
      lastSent = Loop.now();
      Api.batches(ready, HeldLease::resource).forEach(this::renew);
    }
  }

  private void renew(List<HeldLease> batch) {
    List<Grant> grants = batch.stream().map(HeldLease::grant).toList();
    // The renewal is retried until the earlier of two limits. After usableMs, every lease in the
    // batch would be lost. paceMs ends before the lease with the shortest TTL could be lost, so
    // that a slow batch does not keep that lease from its next renewal.
    long shortestTtl = grants.stream().mapToLong(Grant::ttlMs).min().orElseThrow();
    double paceMs = Math.min((Grant.DUE - Grant.MARGIN) * shortestTtl, Call.MAX_ATTEMPT_MS);
    double usableMs = grants.stream().mapToDouble(Grant::usableMs).reduce(TICK_MS, Math::max);
    sender.send(
        Api.renew(grants),
        Math.min(usableMs, paceMs),
        results -> {
          boolean failed = false;
          for (int i = 0; i < batch.size(); i++) {
            Result<Grant> result = Api.item(results, i);
            batch.get(i).renewed(result);
            failed |= result.error() != null;
          }
          loop.timer(() -> batch.forEach(renewing::remove)).set(failed ? paceMs / 16 : 0);
        });
    renewing.addAll(batch);
  }
}
