// The statements that fence a transaction which an ORM begins and ends.

import { type Outcome, ROLLED_BACK } from "./block.js";
import { claimAll, enterCall } from "./claims.js";
import { firstRow, type Run, serverError } from "./drivers.js";
import { BadRequest, HighwaterError } from "./errors.js";
import type { Lease } from "./lease.js";
import { isConflict, MysqlGuard } from "./mysql.js";

/**
 * Thrown to roll back a transaction in which `work` has not started, and to begin another. Its cause is the error to
 * report if no later transaction succeeds.
 */
export class BeginAgain extends Error {}

/** The SQL steps that fence one transaction, which an ORM begins and ends. */
export interface Statements {
  /** Presents the tokens. Rejects with BeginAgain if a new transaction can succeed. */
  open(): Promise<void>;
  /** Runs before the commit, and rejects unless the transaction that presented the tokens is still open. */
  leave(): Promise<void>;
  /** Runs before the rollback, and reports whether the transaction is still open. Rejects if it cannot tell. */
  isIntact(cause: unknown): Promise<boolean>;
  /** Asks, in another transaction, what became of this transaction. Only PostgreSQL can say. */
  ask?: (run: Run) => Promise<Outcome>;
}

const HAS_FRESH_SNAPSHOTS = "current_setting('transaction_isolation') IN ('read committed', 'read uncommitted')";

/**
 * Returns the statements that fence a transaction on PostgreSQL. Above READ COMMITTED, the snapshot could miss an
 * earlier holder's last commit. Unless `isSealed`, `open` then rejects with BeginAgain, so that the caller seals first.
 */
export function onPostgres(run: Run, isSealed: boolean, leases: Lease[]): Statements {
  let id: string | undefined;

  async function claim(lease: Lease): Promise<void> {
    const mayEnter = isSealed ? "true" : HAS_FRESH_SNAPSHOTS;
    const row = firstRow(await run(`SELECT pg_current_xact_id()::text AS id, (${mayEnter})::text AS entered, ` +
      `CASE WHEN ${mayEnter} THEN ${enterCall(lease)}::text END`));
    id ??= String(row.id);
    if (!/^\d+$/.test(id) || row.id !== id) {
      throw new BadRequest("db must run a raw query in its transaction, and return its rows unchanged");
    }
    if (row.entered === "true") return;
    throw new BeginAgain("", { cause: new HighwaterError("the ORM did not begin the seal at READ COMMITTED") });
  }

  async function isIntact(): Promise<boolean> {
    return firstRow(await run("SELECT pg_current_xact_id_if_assigned()::text AS id")).id === id;
  }

  return {
    isIntact,
    open: () => claimAll(leases, claim).catch((cause) => {
      throw serverError(cause).state === "40001" ? new BeginAgain("", { cause }) : cause;
    }),
    async leave() {
      const isSame = await isIntact().catch((cause) => {
        throw serverError(cause).state === "25P02" ? new HighwaterError(ROLLED_BACK, { cause }) : cause;
      });
      if (!isSame) throw new HighwaterError("the callback must not commit or roll back");
    },
    async ask(runElsewhere) {
      const { status } = firstRow(await runElsewhere(`SELECT pg_xact_status('${id}'::xid8) AS status`));
      return status === "committed" || status === "aborted" ? status : "elsewhere";
    },
  };
}

export function onMysql(run: Run, database: string, leases: Lease[]): Statements {
  const guard = new MysqlGuard(run, database, leases);
  return {
    // Begin again after a conflict: two transactions that raise a mark at once can deadlock, even with the same token.
    open: () => guard.claim().catch((cause) => {
      throw isConflict(cause) ? new BeginAgain("", { cause }) : cause;
    }),
    leave: () => guard.leave(),
    isIntact: async (cause) => isConflict(cause) || guard.release(),
  };
}
