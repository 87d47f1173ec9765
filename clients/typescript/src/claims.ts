// Presents tokens to a guard, and translates its refusals.

import { hex, serverError } from "./drivers.js";
import { BadRequest, GuardBusy, HighwaterError, StaleToken } from "./errors.js";
import { Lease } from "./lease.js";

const SEAL_FIRST = "seal the lease before you run its transactions in parallel";

export interface Queries {
  query(text: string, values?: unknown[]): PromiseLike<unknown>;
}

/** Validates leases and sorts them. A fixed order avoids deadlocks. */
export function inOrder(leases: Lease | readonly Lease[]): Lease[] {
  const all = [leases].flat();
  if (!all.length || !all.every((lease) => lease instanceof Lease)) {
    throw new BadRequest("leases must be one or more leases from withLease()");
  }
  return all.sort((a, b) => (a.resource < b.resource ? -1 : 1));
}

/**
 * Presents each lease through `claim`. A token that the guard accepts stays valid until the transaction ends, because
 * the guard holds a lock.
 */
export async function claimAll(leases: Lease[], claim: (lease: Lease) => PromiseLike<unknown>): Promise<void> {
  for (const lease of leases) {
    const parallel = lease.transactions > 0;
    try {
      await claim(lease);
    } catch (cause) {
      const error = translate(cause, lease, parallel || lease.transactions > 0);
      if (error instanceof StaleToken) lease.end(error);
      throw error;
    }
    lease.checkHeld();
  }
}

/** Presents the tokens in a PostgreSQL transaction. */
export function enterOn(queries: Queries, leases: Lease[]): Promise<void> {
  return claimAll(leases, ({ resource, token, holder }) =>
    queries.query("SELECT fence.enter($1, $2, $3)", [resource, token, holder]));
}

/** Returns the PostgreSQL expression that presents a token, for a statement without parameters. */
export function enterCall({ resource, token, holder }: Lease): string {
  const literal = (text: string): string => `convert_from(decode('${hex(text)}', 'hex'), 'UTF8')`;
  return `fence.enter(${literal(resource)}, ${token}, ${literal(holder)})`;
}

/** Returns a clearer error for SQLSTATE 25006 (a read-only transaction), with the code of the driver's error. */
function readOnly(cause: unknown): Error {
  const message = "a fenced transaction cannot be read-only or on a replica, because presenting a token locks its " +
    "mark; to only read, seal the lease and use an ordinary transaction on the primary";
  return Object.assign(new HighwaterError(message, { cause }), { code: (cause as { code?: unknown }).code ?? "25006" });
}

/**
 * Translates the error of presenting a token into StaleToken, GuardBusy or another clearer error. `parallel` says that
 * the same lease has another open transaction. That is then the likely cause of a busy guard, which the guard itself
 * cannot tell from an older token's transaction.
 */
function translate(cause: unknown, { resource, token }: Lease, parallel: boolean): unknown {
  const { state, number, message, hint } = serverError(cause);
  const advice = hint ? `. ${hint}` : "";
  if (state === "55P03" || number === 1205) {
    const message = parallel
      ? `another transaction of the same lease still blocks ${resource}; ${SEAL_FIRST}`
      : `another transaction still blocks ${resource}; if it belongs to the same lease, ${SEAL_FIRST}${advice}`;
    return new GuardBusy(message, { resource, cause });
  }
  if (state === "25006") return readOnly(cause);
  if (state !== "TF001" && state !== "TF003") return cause;
  const mark = /fence stale token=\d+ high_water=(\d+)/.exec(message)?.[1];
  const highWater = state === "TF003" ? token : mark ? Number(mark) : undefined;
  const why = state === "TF003" ? "another holder has used it" : `its high-water mark is ${highWater ?? "higher"}`;
  return new StaleToken(
    `the database rejected stale token ${token} for ${resource}: ${why}${advice}`,
    { resource, token, highWater, cause },
  );
}
