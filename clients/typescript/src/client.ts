import { hostname } from "node:os";
import { emitWarning, env, pid } from "node:process";
import { offAbort, onAbort } from "./abort.js";
import * as api from "./api.js";
import { Connections } from "./connections.js";
import { HighwaterError, LeaseHeld, LeaseLost } from "./errors.js";
import { Cluster, type Sender } from "./failover.js";
import { Fetcher } from "./fetch.js";
import { type Request, Transport } from "./http.js";
import { Lease } from "./lease.js";
import { DUE, Renewer } from "./renewer.js";
import * as settings from "./settings.js";
import { secureContext } from "./tls.js";
import * as validate from "./validate.js";

const CLEANUP_TIMEOUT_MS = 3000; // after a cancellation or a loss, when the cluster may be unreachable

export interface RequestOptions {
  /** Cancels the call, which then rejects with the signal's reason. */
  signal?: AbortSignal;
}

export interface LeaseOptions extends RequestOptions {
  /** How long the lease lasts without renewal: 1 s to 24 h. Default: 15,000. */
  ttlMs?: number;
  /** How long to wait in the resource's queue: up to 24 h, or Infinity. Default: 0. */
  waitMs?: number;
  /** Holder name (informational). Default: HIGHWATER_HOLDER, or HOST:PID. */
  holder?: string;
  /** A JSON object of up to 4 KiB, stored with the lease. */
  metadata?: object;
  /** Makes the name a pool of 1 to 1,024 slots. The lease is on the lowest free one; see `lease.slot`. */
  limit?: number;
  /** Keeps the resource unavailable until this long after the grant, even once released: up to 24 h. Default: 0. */
  minHoldMs?: number;
}

/** A client of one cluster. It connects on first use and needs no closing. */
export class Client {
  /** @internal */
  protected readonly cluster: Sender;
  /** @internal */
  protected readonly renewer: Renewer;
  private readonly timeoutMs: number;

  /** Takes options, or just the endpoints. */
  constructor(config: settings.ClientOptions | string | string[] = {}) {
    const options = typeof config === "string" || Array.isArray(config) ? { endpoints: config } : config;
    validate.options(options, ["endpoints", "apiKey", "tlsCa", "tlsCert", "tlsKey", "timeoutMs", "useFetch"]);
    this.cluster = this.connect(options);
    this.renewer = new Renewer(this.cluster);
    this.timeoutMs = validate.milliseconds("timeoutMs", options.timeoutMs ?? 10_000, 100);
  }

  /**
   * Acquires a lease, renews it while `work` runs, releases it, and returns the result of `work`.
   *
   * Rejects with LeaseHeld if the resource is still taken after `waitMs`. If the lease is lost, `lease.signal` aborts,
   * and the call rejects with LeaseLost once `work` has finished.
   */
  async withLease<T>(name: string, options: LeaseOptions, work: (lease: Lease) => T | Promise<T>): Promise<T> {
    const request = acquireRequest(name, options);
    validate.work(work);
    const { signal } = options;
    if (signal?.aborted) throw signal.reason;

    // Only a cancellation or a wait leaves attempts to close.
    const attempts = signal || request.waitMs ? new AbortController() : undefined;
    let lease: Lease | undefined;
    const cancel = (): void => lease ? lease.interrupt(signal?.reason) : attempts?.abort(signal?.reason);
    onAbort(signal, cancel);
    try {
      lease = new Lease(await this.acquire(request, attempts?.signal));
      if (signal?.aborted) cancel();
      return await this.hold(lease, work);
    } catch (error) {
      throw !lease && error instanceof LeaseHeld ? explainHeld(name, error) : error;
    } finally {
      offAbort(signal, cancel);
      attempts?.abort(null); // without a reason, it would create an exception
    }
  }

  /** Returns the current lease on a resource, or undefined if nobody holds it. */
  async get(name: string, options: RequestOptions = {}): Promise<api.LeaseInfo | undefined> {
    validate.options(options, ["signal"]);
    const request = api.get(validate.name("resource", name));
    try {
      return await this.cluster.send(request, { timeoutMs: this.timeoutMs, signal: options.signal });
    } catch (error) {
      if (error instanceof HighwaterError && error.code === "not-held") return undefined;
      throw error;
    }
  }

  /** Returns the next value of a sequence, creating it on first use. */
  async next(sequence: string, options: RequestOptions = {}): Promise<number> {
    return (await this.nextRange(sequence, 1, options)).first;
  }

  /** Returns 1 to 100,000 consecutive values of a sequence. `last` is included. */
  async nextRange(
    sequence: string, count: number, options: RequestOptions = {},
  ): Promise<{ first: number; last: number }> {
    validate.options(options, ["signal"]);
    const request = api.allocate(validate.name("sequence", sequence), validate.count("count", count, 100_000));
    return this.cluster.send(request, { timeoutMs: this.timeoutMs, signal: options.signal });
  }

  /** @internal */
  protected connect(options: settings.ClientOptions): Sender {
    const context = secureContext(options);
    const useFetch = validate.flag("useFetch", options.useFetch ?? true);
    const network = useFetch ? new Fetcher(context) : new Connections(context);
    const transport = new Transport(network, settings.headers(options));
    return new Cluster(settings.endpoints(options), transport);
  }

  private async acquire(request: Request<api.Grant>, signal?: AbortSignal): Promise<api.Grant> {
    const { cluster, timeoutMs } = this;
    let grant: api.Grant | undefined;
    try {
      grant = await cluster.send(request, { timeoutMs, signal });
      // The expiry counts from the start of the attempt, so a long wait leaves little of it.
      for (let tries = 0; tries < 3 && grant.left() <= DUE; tries++) {
        const [result]: (api.Grant | HighwaterError)[] =
          await cluster.send(api.renew([grant]), { timeoutMs, signal, lane: "firstRenewal" });
        if (result instanceof HighwaterError) throw result;
        grant = result;
      }
      return grant;
    } catch (error) {
      if (!grant && signal?.aborted) {
        // Repeating the request without a wait leaves the queue, or reveals a grant to release.
        grant = await cluster.send({ ...request, waitMs: 0 }, { timeoutMs: CLEANUP_TIMEOUT_MS })
          .catch(() => undefined);
      }
      if (grant) await this.release(grant, CLEANUP_TIMEOUT_MS);
      throw error;
    }
  }

  private async hold<T>(lease: Lease, work: (lease: Lease) => T | Promise<T>): Promise<T> {
    this.renewer.add(lease);
    try {
      lease.check();
      const result = validate.finished(await work(lease));
      if (!lease.held()) lease.check();
      return result;
    } catch (error) {
      if ((error as Error | undefined)?.name === "AbortError") lease.check(); // Node's APIs wrap the signal's reason
      throw error;
    } finally {
      const timeoutMs = lease.held() ? this.timeoutMs : CLEANUP_TIMEOUT_MS;
      lease.release();
      await this.release(lease.grant, timeoutMs);
    }
  }

  private async release(grant: api.Grant, timeoutMs: number): Promise<void> {
    try {
      await this.cluster.send(api.release(grant), { timeoutMs });
    } catch (error) {
      if (error instanceof LeaseLost) return;
      emitWarning(`cannot release ${grant.resource}, so it will expire: ${String(error)}`, "HighwaterWarning");
    }
  }
}

function explainHeld(name: string, { message, problem }: LeaseHeld): LeaseHeld {
  const why = problem?.holder ? `is held by ${problem.holder}` : `is unavailable: ${message}`;
  return new LeaseHeld(`${name} ${why}`, { problem });
}

function acquireRequest(name: string, options: LeaseOptions): Request<api.Grant> {
  validate.options(options, ["ttlMs", "waitMs", "holder", "metadata", "limit", "minHoldMs", "signal"]);
  const limit = options.limit === undefined ? undefined : validate.count("limit", options.limit, 1024);
  const terms = {
    resource: validate.name("resource", name, limit ? validate.MAX_POOL_NAME : validate.MAX_NAME),
    holder: validate.text("holder", options.holder ?? (env.HIGHWATER_HOLDER?.trim() || `${hostname()}:${pid}`), 256),
    ttlMs: validate.milliseconds("ttlMs", options.ttlMs ?? 15_000, 1000),
  };
  const waitMs = options.waitMs === Infinity ? Infinity : validate.milliseconds("waitMs", options.waitMs ?? 0, 0);
  const minHoldMs = validate.milliseconds("minHoldMs", options.minHoldMs ?? 0, 0);
  return api.acquire(terms, { waitMs, metadata: validate.metadata(options.metadata), limit, minHoldMs });
}
