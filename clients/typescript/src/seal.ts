// The seal option of withLease.

import { pause } from "./abort.js";
import { BadRequest, GuardBusy } from "./errors.js";
import type { Lease } from "./lease.js";
import { sealOn } from "./postgres.js";
import type { Queryable } from "./transaction.js";

/** A pool in the style of node-postgres. */
export interface Pool {
  idleCount: number;
  connect(): Promise<Queryable & { release(): void }>;
}

/**
 * A guarded PostgreSQL database, as a node-postgres pool or connection, or a function that presents the lease to any
 * guard and resolves once that has committed.
 */
export type Guard = Pool | Queryable | ((lease: Lease) => PromiseLike<unknown>);

export function validateGuard(guard: Guard | undefined): void {
  if (guard === undefined || typeof guard === "function" || typeof (guard as Queryable)?.query === "function") return;
  throw new BadRequest("seal must be a node-postgres pool or connection, or an async function of the lease");
}

/** Retries a busy guard while `mayRetry` allows it. */
export async function seal(guard: Guard, lease: Lease, mayRetry: () => boolean): Promise<void> {
  for (let backoffMs = 25; ; backoffMs = Math.min(2 * backoffMs, 1000)) {
    try {
      return await sealOnce(guard, lease);
    } catch (error) {
      if (!(error instanceof GuardBusy && mayRetry())) throw error;
    }
    await pause(backoffMs, lease.signal);
  }
}

async function sealOnce(guard: Guard, lease: Lease): Promise<void> {
  if (typeof guard === "function") {
    const sealing = guard(lease);
    if (typeof sealing?.then !== "function") throw new BadRequest("seal must return a promise for its commit");
    await sealing;
  } else if ("idleCount" in guard) {
    const connection = await guard.connect();
    await sealOn(connection, [lease]).finally(() => connection.release());
  } else {
    await sealOn(guard, [lease]);
  }
}
