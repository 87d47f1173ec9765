import { BadRequest, Evicted, HighwaterError, OutcomeUnknown } from "./errors.js";
import type { Lease } from "./lease.js";
import { type Emitter, enter, inOrder, serverError, surviveErrors } from "./present.js";
import { IN_TRANSACTION, NOT_ONE_CONNECTION, type Outcome, type Queryable, Transaction } from "./transaction.js";
import * as validate from "./validate.js";

const MAX_BEGINS = 3; // per block

const inUse = new WeakSet<Queryable>();
/** The leases that each connection has sealed. A later snapshot contains every write of their predecessors. */
const sealed = new WeakMap<Queryable, WeakSet<Lease>>();

/**
 * Runs `work` in a transaction that presents the leases' tokens. It resolves only if the transaction has committed. If
 * it rejects, the transaction was rolled back, unless the error is an OutcomeUnknown.
 *
 * The connection must not be in a transaction already. The guard's errors are those of `present`. If the database ends
 * the session, as it does for a newer token, the error is Evicted.
 */
export async function fenced<C extends Queryable, T>(
  connection: C, leases: Lease | readonly Lease[], work: (connection: C) => T | Promise<T>,
): Promise<T> {
  const all = inOrder(leases);
  validate.work(work);
  return withBlock(connection, all, (block) => block.run(() => work(connection)));
}

/** Commits the leases' tokens, whatever the connection's default isolation level. */
export function sealOn(connection: Queryable, leases: Lease[]): Promise<void> {
  return withBlock(connection, leases, (block) => block.seal());
}

async function withBlock<T>(connection: Queryable, leases: Lease[], use: (block: Block) => Promise<T>): Promise<T> {
  // A pool would spread the transaction's statements over several connections.
  if (typeof connection?.query !== "function" || "idleCount" in connection) throw new BadRequest(NOT_ONE_CONNECTION);
  if (inUse.has(connection)) throw new BadRequest(IN_TRANSACTION);

  const block = new Block(connection, leases);
  inUse.add(connection);
  surviveErrors(connection);
  (connection as Emitter).on?.("error", block.onError);
  try {
    return await use(block);
  } finally {
    inUse.delete(connection);
    (connection as Emitter).off?.("error", block.onError);
  }
}

/** One call of `fenced`. */
class Block {
  /** Why the connection broke. */
  broken?: unknown;
  readonly onError = (error: unknown): void => void (this.broken ??= error);
  private readonly transaction: Transaction;

  constructor(private readonly connection: Queryable, private readonly leases: Lease[]) {
    this.transaction = new Transaction(connection);
  }

  /**
   * Above READ COMMITTED, a transaction takes its snapshot before it presents a token, and so can miss a predecessor's
   * last commit. Such a transaction starts again after a seal, before `work` has run.
   */
  async run<T>(work: () => T | Promise<T>): Promise<T> {
    for (let begins = 1; ; begins++) {
      await this.begin(false);
      const known = sealed.get(this.connection);
      if (this.transaction.keepsSnapshot && !this.leases.every((lease) => known?.has(lease))) {
        await this.transaction.rollback();
      } else if (await this.enter(begins < MAX_BEGINS)) {
        return this.finish(work);
      }
      await this.seal();
    }
  }

  async seal(): Promise<void> {
    await this.begin(true);
    await this.enter(false);
    await this.finish(() => undefined);
    const known = sealed.get(this.connection) ?? new WeakSet();
    for (const lease of this.leases) known.add(lease);
    sealed.set(this.connection, known);
  }

  private async begin(readCommitted: boolean): Promise<void> {
    await this.transaction.begin(readCommitted).catch(async (error) => {
      const callersOwn = error instanceof BadRequest || serverError(error).state === "25P02";
      if (!callersOwn) await this.transaction.rollback();
      throw error;
    });
  }

  /** Returns false, having rolled back, if the mark has changed since the snapshot and the caller can begin again. */
  private async enter(mayRestart: boolean): Promise<boolean> {
    try {
      await enter(this.connection, this.leases);
      return true;
    } catch (error) {
      const outcome = await this.transaction.rollback();
      if (mayRestart && outcome === "aborted" && serverError(error).state === "40001") return false;
      throw this.explain(error, outcome);
    }
  }

  private async finish<T>(work: () => T | Promise<T>): Promise<T> {
    let result: T;
    try {
      result = validate.finished(await work());
      if (this.broken) throw this.broken;
      for (const lease of this.leases) lease.check();
    } catch (error) {
      throw this.explain(error, await this.transaction.rollback());
    }
    await this.commit();
    return result;
  }

  private async commit(): Promise<void> {
    let cause: unknown;
    const outcome = await this.transaction.commit().catch((error) => {
      cause = error;
      return this.transaction.rollback(); // a COMMIT that timed out in the driver may still have succeeded
    });
    if (outcome === "committed") return;
    if (outcome === "aborted") {
      throw cause ?? new HighwaterError("the transaction was rolled back because a statement failed or ended it");
    }
    const why = outcome === "open" ? "the transaction ended elsewhere or is still open" : "the database session ended";
    throw new OutcomeUnknown(`the outcome of the commit is unknown: ${why}`, { cause: cause ?? this.broken });
  }

  /** Returns the error of a block that failed before its COMMIT. */
  private explain(error: unknown, outcome: Outcome): unknown {
    if (outcome === "committed" || outcome === "open") {
      const state = outcome === "open" ? "is open on another connection" : "was committed by another statement";
      return new OutcomeUnknown(`the block failed, but its transaction ${state}: ${String(error)}`, { cause: error });
    }
    if (outcome === "aborted" || (error !== this.broken && !endsSession(error))) return error;

    const cause = serverError(error).state ? error : this.broken ?? error;
    const { state = "08", message } = serverError(cause);
    const [{ resource, token }] = this.leases;
    const ended = `the database session of token ${token} for ${resource} ended`;
    if (!/^(57P01|08)/.test(state)) {
      const rolledBack = new HighwaterError(`${ended} (${message}); the transaction was rolled back`, { cause });
      return Object.assign(rolledBack, { code: state });
    }
    // An administrator or a network failure looks the same, so the lease is not ended.
    return new Evicted(
      `${ended}, as it does when a newer token evicts it; the transaction was rolled back`, { resource, token, cause },
    );
  }
}

/** Reports whether a statement's error says that its connection is gone. */
function endsSession(error: unknown): boolean {
  if (error instanceof HighwaterError) return false;
  const { state, message } = serverError(error);
  if (state) return /^(57P|08|25P0[34])/.test(state);
  return /Connection terminated|not queryable|EPIPE|ECONNRESET/.test(message);
}
