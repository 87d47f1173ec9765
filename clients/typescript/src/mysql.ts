// A fenced transaction on MariaDB or MySQL. A deadlock ends it with a rollback and DDL with a commit, after which
// COMMIT and ROLLBACK still succeed. A savepoint shows whether it is still the same transaction.

import type { Outcome, Transaction } from "./block.js";
import { claimAll } from "./claims.js";
import { hex, type MysqlConnection, serverError } from "./drivers.js";
import { BadRequest, HighwaterError } from "./errors.js";
import type { Lease } from "./lease.js";

const MAX_BEGINS = 10; // per block, before its callback runs
const STATUS_IN_TRANSACTION = 1;
const OUTDATED = 1020, DEADLOCK = 1213, DOES_NOT_EXIST = 1305, NO_EXECUTE = 1370;

function isOneOf(error: unknown, ...numbers: number[]): boolean {
  return numbers.includes(serverError(error).number ?? 0);
}

/** Reports whether the application has closed the connection, perhaps after a commit. mysql2 has no call for this. */
function wasClosed(wrapper: MysqlConnection): boolean {
  const { connection } = wrapper as unknown as { connection: Record<string, unknown> };
  return Boolean(connection._closing) && !connection._fatalError && !connection._protocolError;
}

/** Without this field of mysql2, MariaDB would only be checked twice for lost triggers. */
function isMariaDB(wrapper: MysqlConnection): boolean {
  const { connection } = wrapper as unknown as { connection: { _handshakePacket?: { serverVersion?: string } } };
  return connection._handshakePacket?.serverVersion?.includes("MariaDB") ?? false;
}

/** The leases that have passed the check for lost triggers. */
const checked = new WeakSet<Lease>();

/** START TRANSACTION would commit an open transaction. */
export async function requireIdle(connection: MysqlConnection): Promise<void> {
  const [{ serverStatus }] = await connection.query("DO 0") as [{ serverStatus: number }];
  if (serverStatus & STATUS_IN_TRANSACTION) {
    throw new BadRequest("connection must not be in a transaction; commit first, or move that work into fenced()");
  }
}

export class MysqlTransaction implements Transaction {
  private state: "idle" | "claiming" | "working" = "idle";
  private leases: Lease[] = [];

  constructor(private readonly connection: MysqlConnection) {}

  async open(leases: Lease[]): Promise<void> {
    await requireIdle(this.connection);
    this.state = "claiming";
    this.leases = leases;
    await this.connection.query("START TRANSACTION");
    for (let begins = 1; ; begins++) {
      try {
        await claimAll(leases, (lease) => this.claim(lease));
        break;
      } catch (error) {
        // Two transactions that raise a mark at the same moment can deadlock, even with the same token.
        if (begins === MAX_BEGINS || !isOneOf(error, DEADLOCK, OUTDATED)) throw error;
        await this.connection.query("ROLLBACK AND CHAIN");
      }
    }
    await this.connection.query("SAVEPOINT highwater");
    this.state = "working";
  }

  async leave(): Promise<void> {
    if (!isMariaDB(this.connection)) await this.checkTriggers();
    await this.connection.query("CALL fence.leave()");
    await this.connection.query("RELEASE SAVEPOINT highwater").catch((cause) => {
      if (!isOneOf(cause, DOES_NOT_EXIST)) throw cause;
      throw new HighwaterError("the callback ran COMMIT, ROLLBACK or DDL, or ignored a deadlock", { cause });
    });
  }

  async commit(): Promise<Outcome> {
    await this.connection.query("COMMIT");
    return "committed";
  }

  async rollback(cause?: unknown): Promise<Outcome> {
    if (this.state === "idle") return "aborted";
    const succeeds = (text: string): Promise<boolean> => this.connection.query(text).then(() => true, () => false);
    const undone = this.state === "claiming" || isOneOf(cause, DEADLOCK, OUTDATED) ||
      await succeeds("RELEASE SAVEPOINT highwater");
    if (await succeeds("ROLLBACK")) return undone ? "aborted" : "elsewhere";
    const outcome = !undone && wasClosed(this.connection) ? "elsewhere" : "disconnected";
    this.connection.destroy();
    return outcome;
  }

  /**
   * Fails a lease's first transaction if a guarded table has lost its triggers. MariaDB's claim does that. MySQL's
   * cannot, because the check fixes the snapshot.
   */
  private async checkTriggers(): Promise<void> {
    for (const lease of this.leases.filter((each) => !checked.has(each))) {
      await this.connection.query(`CALL fence.check_triggers(X'${hex(lease.resource)}')`).catch((error) => {
        if (!isOneOf(error, DOES_NOT_EXIST, NO_EXECUTE)) throw error; // the guard predates the check
      });
      checked.add(lease);
    }
  }

  private claim({ resource, token, holder }: Lease): Promise<unknown> {
    const values = `(_utf8mb4 X'${hex(resource)}', ${token}, _utf8mb4 X'${hex(holder)}')`;
    return this.connection.query(`CALL fence.take_over${values}`).catch((error) => {
      if (!isOneOf(error, DOES_NOT_EXIST, NO_EXECUTE)) throw error;
      return this.connection.query(`CALL fence.enter${values}`); // the guard predates eviction
    });
  }
}
