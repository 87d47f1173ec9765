// Acquires and releases leases at the cluster.

import { emitWarning } from "node:process";
import type { Signal } from "./abort.js";
import * as api from "./api.js";
import { monotonicMs } from "./clock.js";
import { HighwaterError, LeaseHeld, LeaseLost, TooBusy, Unavailable } from "./errors.js";
import type { Sender } from "./failover.js";
import type { Request } from "./http.js";
import { Releaser } from "./releaser.js";
import { DUE } from "./renewer.js";
import { type Ticket, WaitRoom } from "./waitroom.js";

// The timeout of a release after a cancellation or a loss, when the cluster may be unreachable.
export const CLEANUP_TIMEOUT_MS = 3000;
const SLACK_MS = 100; // how much earlier than the client a node may consider a wait to be over

/** The time that a caller is prepared to wait. */
export class WaitLimit {
  private readonly began = monotonicMs();

  constructor(private readonly totalMs: number) {}

  leftMs(): number {
    return Math.max(this.totalMs - Math.floor(monotonicMs() - this.began), 0);
  }

  /**
   * Reports whether a waiting acquire should queue again, because `error` came before its time was up. That applies to
   * LeaseHeld, with which a node drops a waiter that was not resent in time. `dropped` says that the previous try ended
   * that way. TooBusy is then also a reason to queue again, because the overload that refused the resends can refuse
   * the new acquire as well.
   */
  cutShortBy(error: unknown, dropped = false): boolean {
    return (error instanceof LeaseHeld || (dropped && error instanceof TooBusy)) && this.leftMs() > SLACK_MS;
  }
}

export class Acquirer {
  private readonly releaser: Releaser;

  constructor(
    private readonly cluster: Sender, private readonly timeoutMs: number, private readonly room = new WaitRoom(),
  ) {
    this.releaser = new Releaser(cluster);
  }

  /** Queues a waiting acquire inside the client, and returns its ticket, which the caller must pass to `waitInTurn`. */
  enqueue({ resource, limit = 0 }: api.Acquisition): Ticket {
    return this.room.enter(`${limit} ${resource}`);
  }

  /**
   * Acquires a lease with a wait. The client lets only a limited number of acquires wait at the cluster, so this
   * acquire first waits inside the client until `ticket` is admitted. If `limit` runs out before that, the acquire is
   * sent once without a wait.
   */
  async waitInTurn(wanted: api.Acquisition, ticket: Ticket, limit: WaitLimit, signal: Signal): Promise<api.Grant> {
    try {
      while (!ticket.admitted && limit.leftMs() && !signal.aborted) {
        let delayMs = Infinity;
        if (ticket.polls) {
          const grant = await this.acquire(wanted, 0, signal).catch((error) => {
            if (signal.aborted || !(error instanceof LeaseHeld || isTransient(error))) throw error;
          });
          if (grant) return grant;
          delayMs = this.room.pollIntervalMs;
        }
        if (!ticket.admitted && !signal.aborted) await ticket.change(Math.min(delayMs, limit.leftMs()), signal);
      }
      if (signal.aborted) throw signal.reason;
      return await this.acquire(wanted, limit.leftMs(), signal);
    } finally {
      this.room.leave(ticket);
    }
  }

  /** Releases a grant, and returns false if the lease had already ended. Any other failure only emits a warning. */
  async release(grant: api.Grant, timeoutMs: number): Promise<boolean> {
    const error = await this.releaser.release(grant, timeoutMs);
    if (error instanceof LeaseLost) return false;
    if (error) emitWarning(`cannot release ${grant.resource}, so it will expire: ${String(error)}`, "HighwaterWarning");
    return true;
  }

  /**
   * Acquires a lease, and renews it at once if that is already due. Rejects with LeaseLost if the lease is lost before
   * that renewal succeeds. A waiting acquire may have been sent to several nodes. After one has granted it, the
   * requests to the others stay open until `signal` aborts.
   */
  async acquire(wanted: api.Acquisition, waitMs: number, signal: Signal): Promise<api.Grant> {
    const request = api.acquire(wanted, waitMs), limit = new WaitLimit(waitMs);
    let grant: api.Grant | undefined, sent = true;
    try {
      const { cluster, timeoutMs } = this;
      const result = await cluster.send(request, { timeoutMs, signal, onUnsent: () => (sent = false) });
      if (result instanceof HighwaterError) throw result;
      grant = result;
      // Renew the grant if that is already due. Its TTL counts from the start of the attempt, so a long wait uses it
      // up.
      for (let tries = 0; tries < 3 && grant.left() <= DUE; tries++) grant = await this.renew(grant, signal);
      return grant;
    } catch (error) {
      // Withdraw an abandoned acquire by repeating it and releasing any grant. Skip that for an acquire that has a
      // minimum hold and does not queue: if it never arrived, the repeat would start a minimum hold, which a release
      // does not end.
      const queues = waitMs > 0 && request.queues, undoable = sent && (queues || !wanted.minHoldMs);
      const abandoned = signal.aborted || (queues && limit.cutShortBy(error));
      if (!grant && undoable && abandoned) grant = await this.withdraw(request);
      if (grant) await this.release(grant, CLEANUP_TIMEOUT_MS);
      throw error;
    }
  }

  /**
   * Undoes an acquire by repeating it without a wait. If the acquire is queued, that removes it from the queue. If it
   * was granted, this returns the grant for the caller to release.
   */
  private withdraw(request: Request<api.Grant | HighwaterError>): Promise<api.Grant | undefined> {
    return this.cluster.send({ ...request, kind: "release", waitMs: 0 }, { timeoutMs: CLEANUP_TIMEOUT_MS })
      .then((result) => result instanceof HighwaterError ? undefined : result, () => undefined);
  }

  private async renew(grant: api.Grant, signal: Signal): Promise<api.Grant> {
    try {
      const { cluster, timeoutMs } = this;
      const [result] = await cluster.send(api.renew([grant]), { timeoutMs, signal });
      if (result instanceof HighwaterError) throw result;
      return result;
    } catch (cause) {
      if (signal.aborted || !isTransient(cause)) throw cause;
      throw new LeaseLost(`the lease on ${grant.resource} was not renewed in time`, { cause });
    }
  }
}

function isTransient(error: unknown): boolean {
  return error instanceof Unavailable || error instanceof TooBusy;
}
