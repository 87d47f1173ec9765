// Runs calls on the schedule of policy.ts. It adds queueing, timers, cancellation, errors and events.

import { offAbort, onAbort, type Signal } from "./abort.js";
import { clearTimeout, monotonicMs, setTimeout } from "./clock.js";
import { Attempt } from "./connections.js";
import { type HighwaterError, OutcomeUnknown, Unavailable } from "./errors.js";
import type { Events } from "./events.js";
import { shareOfFiles } from "./files.js";
import { Health } from "./health.js";
import { Failure, type Request, type Transport } from "./http.js";
import { Lane } from "./lane.js";
import { Pacer } from "./pacer.js";
import { type Kind, MIN_DELAY, type Plan, refreshInterval, Schedule } from "./policy.js";
import { MAX_MS } from "./validate.js";
import { type Progress, watch, watched } from "./wire.js";

export const MAX_ATTEMPT_MS = 16_000; // an attempt's time limit; longer than a node takes to report an unknown outcome
const MAX_WAIT_ATTEMPT_MS = 75_000; // the time limit of a waiting acquire's attempt; longer than a node keeps it open
const MAX_OPEN_WAITING = 4; // the most attempts that one waiting acquire has open at once
const PLACES = 32; // the most calls of one kind that are in progress at once
// The limit on concurrent calls of one kind while the cluster is slow. It is higher, because a slow disk commits many
// writes in the same time as a few.
const PLACES_WHILE_SLOW = 128;
// How long a waiting acquire counts toward the limit on concurrent calls. It stops counting although it still waits, so
// the limit only slows down a burst of new waits.
const WAIT_SLOT_MS = 200;
const REFRESH_GRACE_MS = 5000;

export interface SendOptions {
  timeoutMs: number;
  /** Cancels the request. After a waiting acquire has succeeded, its other attempts stay open until this aborts. */
  signal?: Signal;
  /** Runs if the request fails before its first attempt. */
  onUnsent?: () => void;
}

/** Delivers a client's requests to a real or an in-memory cluster, and returns the results. */
export interface Sender {
  send<T>(request: Request<T>, options: SendOptions): Promise<T>;
  /** Closes the connections that are not in use. */
  disconnect(): void;
}

/** One address of an endpoint. In policy.ts, each route is called an endpoint. */
interface Route {
  endpoint: string;
  slot: number;
}

/** The endpoints, and the state that calls share. */
export class Cluster implements Sender {
  readonly health: Health;
  readonly pacer = new Pacer();
  waits = 0;
  /** The number of open attempts, except those of waiting acquires, whose file descriptors are limited separately. */
  open = 0;
  private routes: Route[];
  private readonly maxPlaces = shareOfFiles(16);
  private readonly ordinary = new Lane(() => this.places());
  private readonly withdrawals = new Lane(() => this.places());
  private readonly unpaced = new Lane(() => Infinity);

  constructor(readonly endpoints: string[], readonly transport: Transport, readonly events: Events) {
    this.health = new Health(endpoints.length);
    this.routes = endpoints.map((endpoint) => ({ endpoint, slot: 0 }));
  }

  /**
   * Rebuilds the routes, one for each address of each endpoint, from the latest name lookups. The first address of
   * every endpoint comes before the second of any, because two addresses of a name are more likely than two endpoints
   * to lead to the same node.
   */
  updateRoutes(): void {
    const { network } = this.transport;
    this.routes = this.endpoints
      .flatMap((endpoint) => Array.from({ length: network.slots(endpoint) }, (_, slot) => ({ endpoint, slot })))
      .sort((a, b) => a.slot - b.slot);
    this.health.resize(this.routes.length);
  }

  route(plan: Plan): Route {
    return this.routes[plan.endpoint % this.routes.length];
  }

  /**
   * Sends a request, and returns the result. It retries until the cluster gives a final response or the time is up. The
   * time limit is the timeout, plus the request's `waitMs`.
   */
  async send<T>(request: Request<T>, options: SendOptions): Promise<T> {
    if (options.signal?.aborted) {
      options.onUnsent?.();
      throw options.signal.reason;
    }
    const call = new Call(this, request, options), lane = this.lane(request);
    let slotTimer: NodeJS.Timeout | undefined;
    const begin = (): void => {
      if (request.waitMs) slotTimer = setTimeout(() => lane.leave(begin), WAIT_SLOT_MS);
      call.begin();
    };
    if (request.waitMs) this.waits++;
    lane.enter(begin);
    try {
      return await call.result;
    } finally {
      if (request.waitMs) this.waits--;
      clearTimeout(slotTimer);
      lane.leave(begin);
    }
  }

  disconnect(): void {
    this.transport.network.closeIdle();
  }

  /** Reports whether a call that has an open attempt may use a file descriptor for another attempt. */
  canSpareFile(kind: Kind): boolean {
    return kind === "renewal" || kind === "wait" || this.open < (kind === "release" ? 6 : 3) * this.maxPlaces;
  }

  /**
   * Returns the Lane that limits how many requests of this kind are in progress. Renewals and releases need no limit,
   * because batching keeps them few. Withdrawing an acquire means repeating it, which cannot be batched, so withdrawals
   * have a limit of their own.
   */
  private lane({ kind, idempotencyKey }: Request<unknown>): Lane {
    if (kind === "release") return idempotencyKey ? this.withdrawals : this.unpaced;
    return kind === "renewal" ? this.unpaced : this.ordinary;
  }

  private places(): number {
    return Math.min(this.health.current(monotonicMs()).sustained ? PLACES_WHILE_SLOW : PLACES, this.maxPlaces);
  }
}

/** The attempts of one request. */
class Call<T> {
  readonly result: Promise<T>;
  private resolve!: (value: T) => void;
  private reject!: (reason: unknown) => void;
  private ended = false;

  private readonly began = monotonicMs();
  private readonly limitMs: number;
  private readonly endTimer?: NodeJS.Timeout;
  private nextTimer?: NodeJS.Timeout;
  private schedule?: Schedule; // undefined until the first attempt

  // The open attempts, oldest first, each with the timer of its time limit.
  private readonly open = new Map<Attempt, NodeJS.Timeout | undefined>();
  private readonly progress?: Progress;
  private attempts = 0;
  private firstEndpoint = 0;
  private position = 0; // the position in the resource's queue, or 0 until a node has confirmed that it is queued
  private latest?: HighwaterError;
  private best?: HighwaterError; // the error to report: a node's is preferred to a network error

  constructor(
    private readonly cluster: Cluster, private readonly request: Request<T>, private readonly options: SendOptions,
  ) {
    this.result = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
    this.limitMs = (request.waitMs ?? 0) + options.timeoutMs;
    if (this.limitMs < Infinity) this.endTimer = setTimeout(() => this.giveUp(this.explain()), this.limitMs);
    if (request.idempotencyKey) this.progress = watch(request.idempotencyKey);
    onAbort(options.signal, this.cancel);
  }

  /** Starts the call when the request leaves the client's queue, unless too little time is left. */
  begin(): void {
    if (this.ended) return;
    const { health } = this.cluster, { kind } = this.request;
    const now = monotonicMs(), queuedMs = Math.floor(now - this.began), leftMs = this.limitMs - queuedMs;
    if (leftMs <= 0 || (kind === "write" && !health.admit(now, queuedMs, leftMs))) {
      // Fail through a timer. Otherwise a caller that retries at once would block the event loop, and so the renewals.
      this.nextTimer = setTimeout(() => this.giveUp(this.explain()), 0);
      return;
    }
    this.firstEndpoint = health.preferred;
    this.schedule = new Schedule(health, now, kind, leftMs);
    this.start(this.schedule);
  }

  private start(schedule: Schedule): void {
    if (this.open.size && !this.cluster.canSpareFile(this.request.kind)) {
      this.nextTimer = setTimeout(() => this.start(schedule), MIN_DELAY);
      return;
    }
    if (this.request.kind === "wait") this.cluster.pacer.enter(this.startNow, this.attempts > 0);
    else this.startNow();
  }

  private readonly startNow = (): void => {
    const schedule = this.schedule!;
    if (this.attempts) this.cluster.updateRoutes();
    schedule.waiters = this.cluster.waits;
    const plan = schedule.start(monotonicMs());
    this.startWhenDue(schedule);
    if (plan) void this.attempt(schedule, plan);
  };

  private startWhenDue(schedule: Schedule): void {
    clearTimeout(this.nextTimer);
    this.cluster.pacer.leave(this.startNow);
    const delayMs = Math.max(Math.ceil(schedule.due - monotonicMs()), 0);
    if (delayMs < Infinity) this.nextTimer = setTimeout(() => this.start(schedule), delayMs);
  }

  private async attempt(schedule: Schedule, plan: Plan): Promise<void> {
    const { cluster, request } = this, { endpoint, slot } = cluster.route(plan), waits = request.kind === "wait";
    if (plan.reconnect) cluster.transport.network.suspect();
    if (plan.retry) cluster.events.emit({ kind: "retry", endpoint, cause: plan.hedge ? undefined : this.latest });
    // At the limit of open attempts, close the second oldest. The oldest stays open, in case the cluster is only slow.
    if (waits && this.open.size >= MAX_OPEN_WAITING) [...this.open.keys()][1].close();

    const attempt = new Attempt(slot), maxMs = waits ? MAX_WAIT_ATTEMPT_MS : MAX_ATTEMPT_MS;
    const timer = this.limitMs > maxMs ? setTimeout(() => attempt.close(), maxMs) : undefined;
    this.attempts++;
    this.open.set(attempt, timer);
    if (!waits) cluster.open++;
    const result = await cluster.transport.attempt(endpoint, { ...request, waitMs: this.nextWaitMs(plan) }, attempt);
    if (!waits) cluster.open--;
    this.open.delete(attempt);
    clearTimeout(timer);
    if (this.ended) return;
    if (result instanceof Failure && result.outcome !== "decided") return this.failed(schedule, plan, result);

    schedule.settled(monotonicMs(), plan);
    if (plan.endpoint !== this.firstEndpoint) cluster.events.emit({ kind: "failover", endpoint });
    if (result instanceof Failure) return this.fail(result.error);
    this.stop();
    // Close the remaining attempts, except those of a waiting acquire. Closing those could lose the lease, because a
    // node releases the grant of a waiter that disconnects.
    if (!waits || !this.open.size) this.disconnect();
    this.resolve(result);
  }

  /**
   * Returns the wait that an attempt asks the node for. Each attempt resets the waiter's deadline at the node. If the
   * client is certain to resend the acquire, the wait is short, and ends soon after that resend is due. The node then
   * drops the waiter of a frozen process, which keeps its connection open and would otherwise be granted the lease and
   * block the queue for a TTL.
   */
  private nextWaitMs({ number, sent }: Plan): number {
    const leftMs = Math.max((this.request.waitMs ?? 0) - Math.floor(sent - this.began), 0);
    if (number > 1 && !this.position) return Math.min(leftMs, MAX_MS);
    return Math.min(leftMs, 2 * refreshInterval(Math.max(this.position, this.cluster.waits)) + REFRESH_GRACE_MS);
  }

  private failed(schedule: Schedule, plan: Plan, failure: Failure): void {
    const error = this.latest = failure.error;
    if (failure.outcome === "queued") this.position = Math.max(failure.position, 1);
    else if (error.problem || !this.best?.problem) this.best = error; // a node's explanation beats a network error
    schedule.waiters = this.cluster.waits;
    this.cluster.updateRoutes();
    schedule.failed(monotonicMs(), plan, failure);
    if (schedule.over) this.giveUp(schedule.refused ? error : this.explain());
    else this.startWhenDue(schedule);
  }

  /** Returns the error of a call that ended without a success or a final refusal. */
  private explain(): HighwaterError {
    if (!this.schedule) return new Unavailable("the request was not sent: the cluster is too slow to respond in time");
    const cause = this.best ?? new Unavailable("no node responded in time");
    const { progress } = this;
    const unsent = progress && !progress.written && (progress.fetchReports || progress.observed === this.attempts);
    if (unsent || !this.schedule.inDoubt) {
      return cause instanceof OutcomeUnknown ? new Unavailable(cause.message, { cause }) : cause;
    }
    if (!this.schedule.endedInDoubt && ![...this.open.keys()].some((attempt) => attempt.sent)) return cause;
    return new OutcomeUnknown(`the request may have been applied: ${cause.message}`, { cause });
  }

  private readonly cancel = (): void => (this.ended ? this.disconnect() : this.giveUp(this.options.signal?.reason));

  private giveUp(reason: unknown): void {
    if (this.attempts) this.schedule?.giveUp(monotonicMs());
    else this.options.onUnsent?.();
    this.fail(reason);
  }

  private fail(reason: unknown): void {
    this.stop();
    this.disconnect();
    this.reject(reason);
  }

  private stop(): void {
    this.ended = true;
    this.cluster.pacer.leave(this.startNow);
    for (const timer of [this.nextTimer, this.endTimer, ...this.open.values()]) clearTimeout(timer);
    watched.delete(this.request.idempotencyKey ?? "");
  }

  private disconnect(): void {
    offAbort(this.options.signal, this.cancel);
    for (const attempt of this.open.keys()) attempt.close();
  }
}
