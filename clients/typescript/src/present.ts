// Presents tokens to the PostgreSQL guard, and translates its refusals.

import { BadRequest, GuardBusy, StaleToken } from "./errors.js";
import { Lease } from "./lease.js";

interface Queries {
  query(text: string, values?: unknown[]): PromiseLike<unknown>;
}

/**
 * Presents the leases' tokens in a PostgreSQL transaction that the caller has begun and will end.
 *
 * `transaction` has a `query(text, values)` method like node-postgres, or is a function that runs one statement without
 * parameters. Rejects with StaleToken if the guard rejects a token, with GuardBusy if an older token's transaction
 * blocks it, and otherwise with LeaseLost if a lease has ended. The caller must then roll back.
 */
export async function present(
  transaction: Queries | ((text: string) => PromiseLike<unknown>), leases: Lease | readonly Lease[],
): Promise<void> {
  const queries: Queries = typeof transaction === "function" && !("query" in transaction)
    ? { query: (text, values) => transaction(inline(text, values)) }
    : transaction as Queries;
  if (typeof queries?.query !== "function" || "idleCount" in queries) {
    throw new BadRequest("transaction must be one connection, or a function that runs SQL in the transaction");
  }
  const all = inOrder(leases);
  surviveErrors(queries);
  await enter(queries, all);
  const result = await queries.query("SELECT pg_current_xact_id_if_assigned()::text AS id");
  const rows = ((result as { rows?: unknown })?.rows ?? result) as { id?: unknown }[] | undefined;
  if (rows?.[0]?.id === null) {
    throw new BadRequest("transaction must be an open transaction; the tokens were presented outside of one");
  }
}

export type Emitter = Partial<Record<"on" | "off", (event: "error", listener: (error: unknown) => void) => unknown>>;

const surviving = new WeakSet<object>();

/**
 * A node-postgres client emits an error when its session ends, which ends the process if nothing listens. The listener
 * stays, because an eviction can arrive after the transaction. Statements still reject.
 */
export function surviveErrors(connection: object): void {
  if (surviving.has(connection)) return;
  surviving.add(connection);
  (connection as Emitter).on?.("error", () => undefined);
}

/** Validates leases and sorts them. A fixed order avoids deadlocks. */
export function inOrder(leases: Lease | readonly Lease[]): Lease[] {
  const all = [leases].flat();
  if (!all.length || !all.every((lease) => lease instanceof Lease)) {
    throw new BadRequest("leases must be one or more leases from withLease()");
  }
  return all.sort((a, b) => (a.resource < b.resource ? -1 : 1));
}

/** Once the guard accepts a token, its lock keeps the token valid until the transaction ends. */
export async function enter(queries: Queries, leases: Lease[]): Promise<void> {
  for (const lease of leases) {
    try {
      await queries.query("SELECT fence.enter($1, $2, $3)", [lease.resource, lease.token, lease.holder]);
    } catch (cause) {
      const error = translate(cause, lease);
      if (error instanceof StaleToken) lease.end(error);
      throw error;
    }
    lease.check();
  }
}

/** Writes text in hexadecimal, which neither the server nor an ORM's own placeholder syntax can misread. */
function inline(text: string, values: unknown[] = []): string {
  return text.replace(/\$(\d)/g, (_, position) => {
    const value = values[position - 1];
    if (typeof value === "number") return String(value);
    const bytes = Array.from(new TextEncoder().encode(String(value)), (byte) => byte.toString(16).padStart(2, "0"));
    return `convert_from(decode('${bytes.join("")}', 'hex'), 'UTF8')`;
  });
}

function translate(cause: unknown, { resource, token }: Lease): unknown {
  const { state, message, hint } = serverError(cause);
  const advice = hint ? `. ${hint}` : "";
  if (state === "55P03") {
    return new GuardBusy(`an older token's transaction still blocks ${resource}${advice}`, { resource, cause });
  }
  if (state !== "TF001" && state !== "TF003") return cause;
  const mark = /fence stale token=\d+ high_water=(\d+)/.exec(message)?.[1];
  const highWater = state === "TF003" ? token : mark ? Number(mark) : undefined;
  const why = state === "TF003" ? "another holder has used it" : `its high-water mark is ${highWater ?? "higher"}`;
  return new StaleToken(
    `the database rejected stale token ${token} for ${resource}: ${why}${advice}`,
    { resource, token, highWater, cause },
  );
}

/** Finds the server's error in a driver's or an ORM's. Drizzle keeps it in `cause`; Prisma quotes it in the message. */
export function serverError(error: unknown): { state?: string; message: string; hint?: string } {
  type Fields = { code?: string; message?: string; hint?: string; cause?: Fields };
  const outer = (error ?? {}) as Fields;
  const { code = "", message = "", hint } = outer.code ? outer : outer.cause ?? outer;
  const state = code === "P2010" ? /Code: `(\w{5})`/.exec(message)?.[1] : /^[^E]\w{4}$/.exec(code)?.[0]; // not EPIPE
  return { state, message, hint };
}
