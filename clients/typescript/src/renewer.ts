import { Cancellation, pause } from "./abort.js";
import * as api from "./api.js";
import { clearInterval, monotonicMs, setInterval } from "./clock.js";
import { HighwaterError } from "./errors.js";
import { MAX_ATTEMPT_MS, type Sender } from "./failover.js";
import { type Lease, MARGIN } from "./lease.js";

// The time between readings of the clock, which is polled because timers do not count system suspend.
const TICK_MS = 50;
export const DUE = 3 / 4; // a lease is renewed when this much of its TTL is left
const NEARLY_DUE = 7 / 8; // a lease with this much of its TTL left is renewed early if it can share a request

/** Renews all of a client's leases, in batches. */
export class Renewer {
  readonly leases = new Set<Lease>();
  private readonly renewing = new Set<Lease>();
  private lastSent = 0;
  private timer?: NodeJS.Timeout;
  /** Cancels the renewals in progress once no lease is left. */
  private needed?: Cancellation;

  constructor(private readonly cluster: Sender) {}

  /** Renews the lease until it is lost or released. */
  add(lease: Lease): void {
    this.timer ??= setInterval(() => this.tick(), TICK_MS);
    this.leases.add(lease);
  }

  /**
   * Stops the timer and the renewals in progress now, instead of at the next tick. Call it only if no lease is held.
   */
  stop(): void {
    this.leases.clear();
    clearInterval(this.timer);
    this.needed?.abort();
    this.timer = this.needed = undefined;
  }

  private tick(): void {
    for (const lease of this.leases) {
      if (lease.held()) lease.reportIfLate();
      else this.leases.delete(lease);
    }
    if (!this.leases.size) return this.stop();
    const ready = [...this.leases].filter((lease) => !this.renewing.has(lease) && lease.grant.left() <= NEARLY_DUE);
    // While earlier renewals are in progress, wait briefly before sending more. Slow responses spread the leases' due
    // times out, so without the delay, batches would become small and numerous.
    const idleMs = this.renewing.size ? monotonicMs() - this.lastSent : Infinity;
    if (ready.some(({ grant }) => grant.left() <= DUE && idleMs >= usableMs(grant) / 16)) {
      this.lastSent = monotonicMs();
      for (const batch of api.batches(ready)) void this.renew(batch);
    }
  }

  private async renew(leases: Lease[]): Promise<void> {
    for (const lease of leases) this.renewing.add(lease);
    const grants = leases.map((lease) => lease.grant);
    // The request is retried until timeoutMs, which is the shorter of two limits. The first is the time until all of
    // the batch's leases would be lost. The second, paceMs, ends before the lease with the shortest TTL could be lost,
    // so that a slow batch does not keep that lease from its next renewal.
    const paceMs = Math.min(...grants.map(({ ttlMs }) => (DUE - MARGIN) * ttlMs), MAX_ATTEMPT_MS);
    const timeoutMs = Math.ceil(Math.min(Math.max(...grants.map(usableMs), TICK_MS), paceMs));
    const signal = this.needed ??= new Cancellation();
    const results = await this.cluster.send(api.renew(grants), { timeoutMs, signal })
      .catch((error: HighwaterError) => leases.map(() => error));
    if (!signal.aborted) leases.forEach((lease, i) => lease.renewed(results[i]));
    if (results.some((result) => result instanceof HighwaterError)) {
      await pause(paceMs / 16, signal).catch(() => undefined);
    }
    for (const lease of leases) this.renewing.delete(lease);
  }
}

/** Returns the time until the lease counts as lost. */
function usableMs(grant: api.Grant): number {
  return (grant.left() - MARGIN) * grant.ttlMs;
}
