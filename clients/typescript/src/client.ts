import { hostname } from "node:os";
import { env, pid } from "node:process";
import { Cancellation, offAbort, onAbort, pause, type Signal } from "./abort.js";
import { Acquirer, CLEANUP_TIMEOUT_MS, WaitLimit } from "./acquirer.js";
import { AddressBook } from "./addresses.js";
import * as api from "./api.js";
import { Connections } from "./connections.js";
import { BadRequest, ClientClosed, HighwaterError, LeaseHeld, LeaseLost, StaleToken, Unavailable } from "./errors.js";
import { Events } from "./events.js";
import { Cluster, type Sender } from "./failover.js";
import { Fetcher } from "./fetch.js";
import { type Request, Transport } from "./http.js";
import { Key } from "./key.js";
import { Lease } from "./lease.js";
import { Run } from "./once.js";
import { nextBackoff } from "./policy.js";
import { Renewer } from "./renewer.js";
import { type Guard, seal, validateGuard } from "./seal.js";
import * as sequences from "./sequences.js";
import * as settings from "./settings.js";
import { tlsFiles } from "./tls.js";
import * as validate from "./validate.js";
import type { Ticket } from "./waitroom.js";

/** The options that every call of a {@link Client} takes. */
export interface RequestOptions {
  /** Cancels the call, which then rejects with the signal's reason. */
  signal?: AbortSignal;
}

/** The options of {@link Client.withLease}. Durations are in milliseconds. */
export interface LeaseOptions extends RequestOptions {
  /** How long the lease lasts without renewal: 1 s to 24 h. Default: 15,000. */
  ttlMs?: number;
  /** How long to wait in the resource's queue: up to 24 h, or Infinity. Default: 0. */
  waitMs?: number;
  /** Holder name (informational). Default: HIGHWATER_HOLDER, or HOST:PID. */
  holder?: string;
  /** A JSON object of up to 4 KiB, stored with the lease. */
  metadata?: object;
  /** Makes the name a pool of 1 to 1,024 slots. The lease is on the lowest free slot; see `lease.slot`. */
  limit?: number;
  /** Keeps the resource unavailable until this long after the grant, even once released: up to 24 h. Default: 0. */
  minHoldMs?: number;
  /** A guard that commits the token before the callback runs, so that no earlier holder can write after that. */
  seal?: Guard;
  /**
   * The token that {@link Client.reserve} returned. The reservation ends, and this lease begins under a new token, in
   * one step. If it has already ended, the resource is acquired as usual. A job can be delivered again after it has
   * finished, so check in the callback whether the work is done. It cannot be combined with `limit`.
   */
  replacing?: number;
  /**
   * This long after the grant, or after the latest `lease.progress()`, renewals stop and the lease is lost, even if the
   * job hangs. Default: 0, no limit.
   */
  maxHoldMs?: number;
}

/** The options of {@link Client.runOnce}. */
export interface RunOptions extends Omit<LeaseOptions, "limit" | "minHoldMs" | "replacing"> {
  /**
   * How long this host waits to take the run over if another host fails: up to 24 h, or Infinity. It must be longer
   * than the other hosts' attempts take.
   */
  waitMs: number;
}

/** The options of {@link Client.reserve}. */
export interface ReserveOptions extends RequestOptions {
  /** How long the reservation lasts: 1 s to 24 h. Nobody renews it, so it must cover the job's time in its queue. */
  ttlMs: number;
  /** Holder name (informational). Default: HIGHWATER_HOLDER, or HOST:PID. */
  holder?: string;
  /** A JSON object of up to 4 KiB, stored with the reservation. */
  metadata?: object;
}

/** The options of {@link Client.ensureSequence}. */
export interface SequenceOptions extends RequestOptions {
  /** The highest value in your own data, or 0. */
  above: number;
}

/** One call of `withLease`. */
interface Job<T> {
  wanted: api.Acquisition;
  /** The token of the reservation that the first acquire replaces. */
  reservation?: number;
  limit: WaitLimit;
  maxHoldMs: number;
  /** Whether a node dropped the previous acquire from the resource's queue before its wait was over. */
  dropped?: boolean;
  guard?: Guard;
  work: (lease: Lease) => T | Promise<T>;
  /** Aborts when the caller's signal does, or when the client is closed. */
  signal: Signal;
}

/**
 * The result of an acquire that should be repeated, because it failed or lost its lease before the callback started.
 */
class Unused {
  constructor(readonly cause: unknown) {}
}

/** A client of one cluster. It connects on first use, and does not keep the process alive while it is idle. */
export class Client {
  /** @internal */
  protected readonly cluster: Sender;
  /** @internal */
  protected readonly renewer: Renewer;
  private readonly acquirer: Acquirer;
  private readonly events: Events;
  private readonly timeoutMs: number;
  private readonly closing = new Cancellation();
  private calls = 0;

  /**
   * Validates the settings without connecting. Create one client for the process, and share it.
   *
   * @param config - The options, or just the endpoints, as a list or separated by commas.
   * @throws `BadRequest` if a setting is invalid.
   */
  constructor(config: settings.ClientOptions | string | string[] = {}) {
    const options = typeof config === "string" || Array.isArray(config) ? { endpoints: config } : config;
    validate.options(options, [
      "endpoints", "apiKey", "apiKeyFile", "tlsCa", "tlsCert", "tlsKey", "timeoutMs", "useFetch", "listener",
    ]);
    this.events = new Events(options.listener);
    this.cluster = this.connect(options);
    this.renewer = new Renewer(this.cluster);
    this.timeoutMs = validate.milliseconds("timeoutMs", options.timeoutMs ?? 10_000, 100);
    this.acquirer = new Acquirer(this.cluster, this.timeoutMs);
    onAbort(this.closing, () => this.stopIfIdle());
  }

  /**
   * Acquires a lease, renews it while `work` runs, releases it, and returns the result of `work`.
   *
   * Rejects with LeaseHeld if the resource is still taken after `waitMs`. If the lease is lost, `lease.signal` aborts,
   * and the call rejects with LeaseLost once `work` has finished. A lease that ends before `work` has started is
   * not reported: the call queues again for the time that is left.
   *
   * @param name - The resource, such as `invoices/B-1042`, or with `limit` the pool.
   * @param options - The TTL, the wait and other options. Pass `{}` for the defaults.
   * @param work - Runs once, under the lease. It must await everything that it starts, because the lease is released
   * when it has finished.
   * @throws `Unavailable` if no node served the request in time, or the seal ran out of time.
   */
  async withLease<T>(name: string, options: LeaseOptions, work: (lease: Lease) => T | Promise<T>): Promise<T> {
    const wanted = acquisition(name, options);
    const waitMs = options.waitMs === Infinity ? Infinity : validate.milliseconds("waitMs", options.waitMs ?? 0, 0);
    const limit = new WaitLimit(waitMs), maxHoldMs = validate.maxHoldMs(options.maxHoldMs ?? 0);
    validateGuard(options.seal);
    validate.work(work);

    const signal = this.beginCall(options.signal);
    const job = { wanted, reservation: wanted.replacing, limit, maxHoldMs, guard: options.seal, work, signal };
    try {
      for (let backoffMs = 0, waits = waitMs > 0; ; backoffMs = nextBackoff(backoffMs)) {
        // An acquire that replaces a reservation bypasses the client's limit on waiting acquires, because acquires that
        // wait for that very reservation may have filled the limit.
        const ticket = waits && !wanted.replacing ? this.acquirer.enqueue(wanted) : undefined;
        // Wait here until the client's limit on waiting acquires admits this call. Waiting inside tryOnce would take
        // more memory per call, and thousands of calls may be waiting.
        if (ticket && !ticket.admitted && !ticket.polls) await ticket.change(limit.leftMs(), signal);
        const result = await this.tryOnce(job, ticket);
        if (!(result instanceof Unused)) return result.value;
        if (!waits) throw endedUnused(name, result.cause);
        wanted.replacing = undefined;
        await pause(Math.min(backoffMs, limit.leftMs()), signal);
        waits = limit.leftMs() > 0;
      }
    } finally {
      this.endCall(signal);
    }
  }

  /**
   * Calls `work` under a lease, unless the run has already succeeded, and returns whether it was called.
   *
   * Every host calls this with the same `run`, such as today's date. They take turns for up to `waitMs`, until `work`
   * resolves on one of them before its `lease.signal` aborts. A success leaves the lease `NAME/.done/RUN` for 24 hours,
   * as `highwater lock --once` does. If the success cannot be recorded, a warning is emitted, and another host may
   * repeat the run. The other errors are those of {@link Client.withLease}.
   *
   * @throws `LeaseHeld` if the wait ran out, and no host has succeeded yet.
   */
  async runOnce(name: string, run: string, options: RunOptions, work: (lease: Lease) => unknown): Promise<boolean> {
    validate.options(options, ["ttlMs", "waitMs", "holder", "metadata", "maxHoldMs", "seal", "signal"]);
    validate.work(work);
    const { resource } = acquisition(name, options), signal = this.beginCall(options.signal);
    try {
      return await new Run({
        hold: (waitMs, block) => this.withLease(name, { ...options, waitMs }, block),
        send: (request) => this.send(request, options),
        signal,
      }, resource, run, options.waitMs).complete(work);
    } finally {
      this.endCall(signal);
    }
  }

  /**
   * Takes a resource for a job that has yet to start, and returns the token for that job's `replacing` option. Never
   * write with this token.
   *
   * @throws `LeaseHeld` if the resource is reserved or held.
   */
  async reserve(name: string, options: ReserveOptions): Promise<number> {
    validate.options(options, ["ttlMs", "holder", "metadata", "signal"]);
    validate.milliseconds("ttlMs", options.ttlMs, 1000); // required, because a reservation's TTL has no default
    const wanted = acquisition(name, options), signal = this.beginCall(options.signal);
    try {
      return (await this.acquirer.acquire(wanted, 0, signal)).token;
    } catch (error) {
      if (signal.aborted) throw error;
      if (error instanceof LeaseLost) throw endedUnused(name, error);
      throw error instanceof LeaseHeld ? explainHeld(name, error) : error;
    } finally {
      this.endCall(signal);
    }
  }

  /**
   * Gives up a reservation. A reservation that was already released or replaced, or has expired, is not an error.
   *
   * @throws `LeaseLost` if the token was never issued for this resource.
   */
  async release(name: string, token: number, options: RequestOptions = {}): Promise<void> {
    validate.options(options, ["signal"]);
    validate.count("token", token, validate.MAX_TOKEN);
    try {
      await this.send(api.release([{ resource: validate.name("resource", name), token }]), options);
    } catch (error) {
      if (!(error instanceof LeaseLost && error.problem?.type.endsWith(":lease-lost"))) throw error;
    }
  }

  /**
   * Returns the current lease on a resource, or undefined if nobody holds it. The lease can end at any moment, so never
   * use the result to decide that a write is safe.
   */
  async get(name: string, options: RequestOptions = {}): Promise<api.LeaseInfo | undefined> {
    validate.options(options, ["signal"]);
    const request = api.get(validate.name("resource", name));
    try {
      return await this.send(request, options);
    } catch (error) {
      if (error instanceof HighwaterError && error.code === "not-held") return undefined;
      throw error;
    }
  }

  /**
   * Returns the next value of a sequence, creating it on first use. Values are unique and increase, but can have gaps.
   * They are below 10^15, so a number is exact.
   */
  async next(sequence: string, options: RequestOptions = {}): Promise<number> {
    return (await this.nextRange(sequence, 1, options)).first;
  }

  /** Returns `count` consecutive values of a sequence, which no other call gets. `count` is from 1 to 100,000. */
  async nextRange(
    sequence: string, count: number, options: RequestOptions = {},
  ): Promise<{
    /** The first value of the range. */
    first: number;
    /** The last value, which is part of the range. */
    last: number;
  }> {
    validate.options(options, ["signal"]);
    const request = api.allocate(validate.name("sequence", sequence), validate.count("count", count, 100_000));
    return this.send(request, options);
  }

  /**
   * Makes a sequence's next value exceed `above`. It starts a sequence that is missing or frozen, and never changes any
   * other sequence. Many processes can call it at once.
   *
   * @throws `HighwaterError` with the code `sequence-exists` if the sequence exists, is not frozen, and would next
   * issue `above` or less.
   */
  async ensureSequence(name: string, options: SequenceOptions): Promise<void> {
    validate.options(options, ["above", "signal"]);
    const above = validate.count("above", options.above, sequences.MAX_ABOVE, 0);
    await sequences.ensure((request) => this.send(request, options), validate.name("sequence", name), above);
  }

  /**
   * Cancels all calls as their signals would, with ClientClosed, which later calls also get. Running callbacks keep
   * their leases until they return. After the last callback, the client has no timers or connections of its own.
   */
  close(): void {
    this.closing.abort(new ClientClosed("the client is closed"));
  }

  /** @internal */
  protected connect(options: settings.ClientOptions): Sender {
    const tls = tlsFiles(options), endpoints = settings.endpoints(options);
    const network = validate.flag("useFetch", options.useFetch ?? true)
      ? new Fetcher(tls, endpoints)
      : new Connections(tls, new AddressBook(endpoints));
    return new Cluster(endpoints, new Transport(network, new Key(options)), this.events);
  }

  /** @internal Runs just before a lease's callback. */
  protected starting?(lease: Lease): void;

  private async send<T>(request: Request<T>, options: RequestOptions): Promise<T> {
    const signal = this.beginCall(options.signal);
    try {
      return await this.cluster.send(request, { timeoutMs: this.timeoutMs, signal });
    } finally {
      this.endCall(signal);
    }
  }

  /**
   * Counts a call as running, and returns a signal that aborts with the caller's signal or on `close`. The caller must
   * pass that signal to `endCall`.
   */
  private beginCall(own?: AbortSignal): Cancellation {
    const signal = own ? new Cancellation(own, this.closing) : this.closing;
    if (signal.aborted) throw signal.reason;
    this.calls++;
    return signal;
  }

  private endCall(signal: Cancellation): void {
    signal.unlink();
    this.calls--;
    this.stopIfIdle();
  }

  private stopIfIdle(): void {
    if (this.calls || !this.closing.aborted) return;
    this.renewer.stop();
    this.cluster.disconnect();
  }

  private async tryOnce<T>(job: Job<T>, ticket?: Ticket): Promise<{ value: T } | Unused> {
    const replacingForMs = job.wanted.replacing ? job.limit.leftMs() : 0;
    // A waiting acquire can have attempts open at several nodes, and leaves the others open when one is granted. This
    // signal closes them when the hold ends.
    const attempts = ticket || replacingForMs ? new Cancellation(job.signal) : undefined;
    let grant: api.Grant | undefined;
    try {
      grant = await (ticket && attempts
        ? this.acquirer.waitInTurn(job.wanted, ticket, job.limit, attempts)
        : this.acquirer.acquire(job.wanted, replacingForMs, attempts ?? job.signal));
      // From now on, the caller's signal must not close the acquire's other attempts. A node releases the grant of a
      // waiter that disconnects, and the callback may still be using the lease.
      attempts?.unlink();
      return await this.hold(job, new Lease(grant, job.maxHoldMs));
    } catch (error) {
      if (grant || job.signal.aborted) throw error;
      // Somebody else has the resource, so the next acquire queues as usual, without replacing the reservation.
      if (replacingForMs && error instanceof LeaseHeld) return new Unused(error);
      job.dropped = job.limit.cutShortBy(error, job.dropped);
      if (error instanceof LeaseLost || job.dropped) return new Unused(error);
      if (!(error instanceof LeaseHeld)) throw error;
      if (job.reservation && error.problem?.reason === "min-hold") await this.refuseOwnMinHold(job);
      throw explainHeld(job.wanted.resource, error);
    } finally {
      attempts?.abort();
    }
  }

  /**
   * Throws BadRequest if the minimum hold of the job's own reservation keeps the job out. LeaseHeld would tell the
   * caller that another worker has the job.
   */
  private async refuseOwnMinHold({ wanted: { resource }, reservation, signal }: Job<unknown>): Promise<void> {
    try {
      await this.cluster.send(api.get(resource), { timeoutMs: this.timeoutMs, signal });
    } catch (error) {
      if (!(error instanceof HighwaterError && error.code === "not-held")) throw error;
      // Return if the minimum hold has ended, or belongs to another grant than the reservation.
      if (error.problem?.reason !== "min-hold" || error.problem.current_token !== reservation) return;
      throw new BadRequest(`replacing: the reservation of ${resource} has a minimum hold, which keeps its own job ` +
        "out; give the minimum hold to the job instead");
    }
  }

  private async hold<T>({ guard, limit, work, signal }: Job<T>, lease: Lease): Promise<{ value: T } | Unused> {
    const interrupt = (): void => lease.interrupt(signal.reason);
    let started = false, released: Promise<boolean> | undefined;
    const release = (): Promise<boolean> => {
      const timeoutMs = lease.held() && !this.closing.aborted ? this.timeoutMs : CLEANUP_TIMEOUT_MS;
      lease.release();
      return released ??= this.acquirer.release(lease.grant, timeoutMs);
    };
    this.renewer.add(lease);
    onAbort(signal, interrupt);
    try {
      if (signal.aborted) interrupt();
      if (guard) {
        lease.check();
        await seal(guard, lease, { waitMs: limit.leftMs(), timeoutMs: this.timeoutMs, signal });
      }
      lease.check();
      started = true;
      lease.events = this.events;
      this.starting?.(lease);
      const value = validate.finished(await work(lease));
      if (!lease.held()) lease.check();
      return { value };
    } catch (error) {
      if (!started && !signal.aborted) {
        // Do not acquire again if maxHoldMs ran out before the callback began: it would run out again.
        const cause = lease.reachedLimit();
        if (cause) throw new Unavailable(`${cause.message} before it could be used`, { cause });
        // Acquire again if the lease has ended. A StaleToken does not prove that, so only the release decides in that
        // case. A guard whose mark is above the cluster's tokens rejects even a live lease, and would reject the next
        // lease too.
        const ended = !lease.held() && !(error instanceof StaleToken);
        if (!await release() || ended) return new Unused(error);
      } else if ((error as Error | undefined)?.name === "AbortError") {
        // If the lease's signal caused the AbortError, throw the signal's reason, which Node's APIs wrap in it.
        lease.check();
      }
      throw error;
    } finally {
      offAbort(signal, interrupt);
      await release();
    }
  }
}

function endedUnused(name: string, cause: unknown): Unavailable {
  return new Unavailable(`the lease on ${name} ended before it could be used`, { cause });
}

function explainHeld(name: string, { message, problem }: LeaseHeld): LeaseHeld {
  const why = problem?.holder ? `is held by ${problem.holder}` : `is unavailable: ${message}`;
  return new LeaseHeld(`${name} ${why}`, { problem });
}

function acquisition(name: string, options: LeaseOptions): api.Acquisition {
  validate.options(options, [
    "ttlMs", "waitMs", "holder", "metadata", "limit", "minHoldMs", "maxHoldMs", "replacing", "seal", "signal",
  ]);
  const limit = options.limit === undefined ? undefined : validate.count("limit", options.limit, validate.MAX_LIMIT);
  const { replacing } = options;
  if (replacing !== undefined && limit) throw new BadRequest("replacing cannot be combined with limit");
  return {
    resource: validate.name("resource", name, limit ? validate.MAX_POOL_NAME : validate.MAX_NAME),
    holder: validate.text("holder", options.holder ?? (env.HIGHWATER_HOLDER?.trim() || `${hostname()}:${pid}`), 256),
    ttlMs: validate.milliseconds("ttlMs", options.ttlMs ?? 15_000, 1000),
    minHoldMs: validate.milliseconds("minHoldMs", options.minHoldMs ?? 0, 0),
    metadata: validate.metadata(options.metadata),
    limit,
    replacing: replacing === undefined ? undefined : validate.count("replacing", replacing, validate.MAX_TOKEN),
  };
}
