// A transaction whose outcome is checked. PostgreSQL only warns about a nested BEGIN, or a COMMIT with nothing to
// commit, so the success of those statements proves nothing.

import { BadRequest } from "./errors.js";

/** One PostgreSQL connection in the style of node-postgres. */
export interface Queryable {
  query(text: string, values?: unknown[]): Promise<{ command?: string; rows: unknown[] }>;
}

type Result = { command?: string; rows: Record<string, string | null>[] };

/** "open" means that the transaction is on another connection. "disconnected" means that the server cannot be asked. */
export type Outcome = "committed" | "aborted" | "open" | "disconnected";

export const NOT_ONE_CONNECTION = "connection must be one client, such as the result of pool.connect()";
export const IN_TRANSACTION = "connection must not be in a transaction already; use present() to join one";

const CURRENT_ID = "pg_current_xact_id()::text AS id, current_setting('transaction_isolation') AS isolation";

function keepsSnapshot({ isolation }: Result["rows"][0]): boolean {
  return isolation === "repeatable read" || isolation === "serializable";
}

export class Transaction {
  /** Whether all statements read the snapshot of the first one. */
  keepsSnapshot = false;
  private id?: string | null; // undefined on a stub, which returns no rows
  /** A node-postgres client is certainly one connection, and takes several statements in one round trip. */
  private readonly direct: boolean;

  constructor(private readonly connection: Queryable) {
    this.direct = "connectionParameters" in connection;
  }

  /** Refuses a connection that is in a transaction, and leaves that transaction open. */
  async begin(readCommitted: boolean): Promise<void> {
    let row: Result["rows"][0];
    if (this.direct) {
      // Asking for a level inside the caller's transaction could abort it, so the default comes first.
      [, { rows: [row] }] =
        await this.several(`BEGIN; SELECT ${CURRENT_ID}, (now() = statement_timestamp())::text AS first`);
      if (row.first !== "true") throw new BadRequest(IN_TRANSACTION);
    } else {
      await this.checkWrapper();
      await this.connection.query("BEGIN");
      row = await this.row(`SELECT ${CURRENT_ID}`);
    }
    if (readCommitted && keepsSnapshot(row)) {
      await this.connection.query("ROLLBACK");
      await this.connection.query("BEGIN ISOLATION LEVEL READ COMMITTED");
      row = await this.row(`SELECT ${CURRENT_ID}`);
    }
    this.id = row.id;
    this.keepsSnapshot = keepsSnapshot(row);
  }

  /** Returns "aborted" if a statement had failed, or if something else has rolled the transaction back. */
  async commit(): Promise<Outcome> {
    if (!this.direct) {
      const { command } = await this.connection.query("COMMIT");
      return command === "ROLLBACK" ? "aborted" : this.outcome("committed");
    }
    try {
      const [{ rows: [row] }] = await this.several("SELECT pg_current_xact_id_if_assigned()::text AS id; COMMIT");
      if (row.id === this.id) return "committed";
      const outcome = await this.outcome("committed");
      // Something replaced the transaction with another, whose writes are now committed.
      return row.id !== null && outcome === "aborted" ? "open" : outcome;
    } catch (error) {
      if ((error as { code?: string }).code === "25P02") return this.rollback();
      throw error;
    }
  }

  /** Never rejects. */
  rollback(): Promise<Outcome> {
    return this.connection.query("ROLLBACK").then(() => this.outcome("aborted"), () => "disconnected");
  }

  private async outcome(assumed: Outcome): Promise<Outcome> {
    if (!this.id) return assumed;
    try {
      const { status } = await this.row("SELECT pg_xact_status($1::xid8) AS status", [this.id]);
      return status === "committed" || status === "aborted" ? status : "open";
    } catch {
      return "disconnected";
    }
  }

  /** Detects a pool before BEGIN would leave one of its connections in a transaction. */
  private async checkWrapper(): Promise<void> {
    const [first, second] = await Promise.all([
      this.row("SELECT pg_backend_pid()::text AS pid, set_config('highwater.in_transaction', 'on', true)"),
      this.row("SELECT pg_backend_pid()::text AS pid, current_setting('highwater.in_transaction', true) AS nested"),
    ]);
    if (second.nested === "on") throw new BadRequest(IN_TRANSACTION);
    if (first.pid === second.pid) return;
    // PgBouncer also changes the backend, but only a pool lets one statement overtake another.
    const race = [this.row("SELECT pg_sleep(0.1)::text").then(() => false), this.row("SELECT 1").then(() => true)];
    const [overtaken] = await Promise.all([Promise.race(race), ...race]);
    if (overtaken) throw new BadRequest(NOT_ONE_CONNECTION);
  }

  private async row(text: string, values?: unknown[]): Promise<Result["rows"][0]> {
    return (await this.connection.query(text, values) as Result).rows?.[0] ?? {};
  }

  private several(statements: string): Promise<Result[]> {
    return this.connection.query(statements) as Promise<unknown> as Promise<Result[]>;
  }
}
