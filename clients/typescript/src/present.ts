import { claimAll, enterCall, enterOn, inOrder, type Queries } from "./claims.js";
import { firstRow, has, isCallback, isQueryable, type Run, surviveErrors } from "./drivers.js";
import { BadRequest } from "./errors.js";
import type { Lease } from "./lease.js";

/**
 * Presents the leases' tokens in a PostgreSQL transaction that the caller has begun and will end.
 *
 * `transaction` has a `query(text, values)` method like node-postgres, or `unsafe(text)` like postgres.js, or is a
 * function that runs one statement without parameters. Rejects with StaleToken if the guard rejects a token, with
 * GuardBusy if another transaction blocks it, and otherwise with LeaseLost if a lease has ended. The caller
 * must then roll back.
 */
export async function present(
  transaction: Queries | Run | { unsafe: Run }, leases: Lease | readonly Lease[],
): Promise<void> {
  const run = runner(transaction), all = inOrder(leases);
  if (isQueryable(transaction)) {
    surviveErrors(transaction);
    await enterOn(transaction, all);
  } else {
    await claimAll(all, (lease) => run(`SELECT ${enterCall(lease)}`));
  }
  if (firstRow(await run("SELECT pg_current_xact_id_if_assigned()::text AS id")).id === null) {
    throw new BadRequest("transaction must be an open transaction; the tokens were presented outside of one");
  }
}

function runner(transaction: unknown): Run {
  if (isQueryable(transaction)) return (text) => transaction.query(text);
  if (has(transaction, "unsafe")) return (text) => (transaction as { unsafe: Run }).unsafe(text);
  if (isCallback(transaction)) return transaction as Run;
  throw new BadRequest("transaction must be one PostgreSQL connection, or a function that runs SQL in the transaction");
}
