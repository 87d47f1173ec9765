// Decides when and where the attempts of a call are sent. A port of client/internal/policy/call.go, without I/O or a
// clock. Times are in milliseconds. clients/writing-a-client.md states the rules.

import type { Condition, Health } from "./health.js";

const HEDGE_DELAY = 500, LONG_HEDGE_DELAY = 4000, MAX_HEDGE_DELAY = 8000;
export const MIN_DELAY = 100; // the shortest that a delay gets when it is scaled down to fit a short timeout
const MIN_BACKOFF = 25, MAX_BACKOFF = 1000;
// During a failover, nodes send a Retry-After of NODE_RETRY_AFTER. A call whose timeout is below SHORT_TIMEOUT cannot
// afford that delay, and retries sooner.
const SHORT_TIMEOUT = 4000, NODE_RETRY_AFTER = 1000;
// The longest Retry-After that a waiting acquire or a release obeys. After a longer pause, the acquire could lose its
// position in the queue, and the release could run out of time for a retry.
const BRIEF_RETRY_AFTER = 4000;
// The smallest cluster that the client assumes. One or two configured endpoints may be load balancers with more nodes
// behind them.
const MIN_NODES = 3;
// How long a call keeps retrying after 401 responses, if its API key may still be accepted: by another node, or once
// the key's file has been replaced.
const KEY_GRACE = 10_000;
const HOUR = 3_600_000;

/** The kind of a call. The withdrawal of an acquire counts as a release. */
export type Kind = "read" | "write" | "wait" | "renewal" | "release";

/** What an unsuccessful attempt proves. All but "unknown" and "queued" mean that it changed nothing. */
export type Outcome =
  | "decided" // a final refusal, such as lease-held, that covers earlier attempts too
  | "rejected" // a refusal that a retry would not change, such as a bad request
  | "denied" // a 403: the API key lacks a permission, so a retry is useless
  | "key-unknown" // a 401 from one node; another node may know the API key
  | "key-refused" // a 401 for an API key from a file, which may since have been replaced
  | "busy" // a limit of the node or of the cluster is reached
  | "unavailable" // another attempt may succeed
  | "unknown" // the attempt may have been applied, or may yet be
  | "queued"; // a waiting acquire is still in the queue, and must be resent

export interface Verdict {
  outcome: Outcome;
  retryAfter: number;
  /** The position in the resource's queue, if the outcome is "queued". */
  position: number;
}

/** When, where and why an attempt is sent. */
export interface Plan {
  /** The attempt's number, counted from 1. */
  number: number;
  endpoint: number;
  sent: number;
  /**
   * Whether an earlier attempt failed or got no response. False for a first attempt, and for a wait's routine repeat.
   */
  retry?: boolean;
  /** Whether the previous attempt is still open, without a response. */
  hedge?: boolean;
  /** The attempt needs a new connection: behind a TCP balancer, all idle connections may lead to a failed node. */
  reconnect?: boolean;
}

/**
 * Returns the time after which a waiting acquire is sent again, to refresh it at its node or to poll. Each repeat is a
 * write, so the interval grows with the number of waiters.
 */
export function refreshInterval(waiters: number): number {
  return Math.min(Math.max(1000, 5 * waiters), 30_000);
}

export function nextBackoff(backoff: number): number {
  return Math.min(Math.max(2 * backoff, MIN_BACKOFF), MAX_BACKOFF);
}

/**
 * Decides when and where the attempts of one call are sent, but sends nothing itself. The code that sends them calls
 * `start` whenever the time `due` has come. It reports a success or a final refusal to `settled`, and any other result
 * to `failed`. If `settled` is never called, that code calls `giveUp` once `over` is true or the application has
 * stopped waiting.
 */
export class Schedule {
  /** How many of the client's acquires are waiting at the cluster. failover.ts keeps this current. */
  waiters = 0;
  /** When the next attempt starts, or Infinity. */
  due: number;
  /** Whether the call ends with its latest failure, whatever its open attempts return. */
  refused = false;
  /** Whether an attempt that has ended may have been applied. */
  endedInDoubt = false;

  private newest: Plan;
  private open: Plan[] = [];
  private failOver = false; // the next attempt goes to the next endpoint
  private avoided = false; // whether this call has failed over, so that the endpoint that responds becomes preferred

  // When the call began or, once a node has confirmed that a waiting acquire is queued, when its resend is due. The
  // fields below, up to `brief`, cover only the failures since the call began or was last confirmed as queued.
  private since: number;
  private failovers = 0;
  private refusals = 0; // the number of "busy" responses and 401s
  private readonly refusers = new Set<number>(); // the endpoints that have sent a 401
  private oldKeyUntil = 0; // attempts up to this number began before the first 401, perhaps with an old API key
  private backoff = 0;
  private retryAfter = 0; // the longest Retry-After in the current pass over the endpoints
  // Whether a failure in the current pass over the endpoints had a Retry-After of at most BRIEF_RETRY_AFTER.
  private brief = false;

  /**
   * `timeout` includes any wait in a queue. `patience` is a longer delay before a second, concurrent attempt, for a
   * call that is costly to execute twice.
   */
  constructor(
    private readonly health: Health, private readonly began: number, private readonly kind: Kind,
    private readonly timeout: number, private readonly patience = 0,
  ) {
    this.due = this.since = began;
    this.newest = { number: 0, endpoint: health.preferred, sent: began };
  }

  /**
   * Returns the attempt to send now, or undefined if that attempt is postponed. In both cases it sets `due` to the time
   * at which to call this method again.
   */
  start(now: number): Plan | undefined {
    const { health, kind, newest } = this, condition = health.current(now);
    const plan: Plan = { number: newest.number + 1, endpoint: newest.endpoint, sent: now };
    const hopeless = kind === "write" && this.timeout - (now - this.began) < condition.sustained;
    if (this.failOver) {
      health.avoid(plan.endpoint);
      this.avoided = plan.retry = true;
      plan.hedge = this.newestOpen;
      if (plan.hedge && (hopeless || (this.throttled(condition) && now - newest.sent < LONG_HEDGE_DELAY))) {
        this.failOverIn(now, MIN_DELAY);
        return undefined;
      }
      plan.endpoint = (plan.endpoint + 1) % health.endpoints;
      plan.reconnect = ++this.failovers >= health.listed;
    }
    this.newest = plan;
    this.open.push(plan);
    if (kind === "write") health.wrote(now, hopeless);
    if (kind === "wait" && plan.number === 1) {
      this.refreshIn(now, Math.min(refreshInterval(this.waiters), this.share(8)));
    } else {
      this.failOverIn(now, this.hedgeDelay(now, condition));
    }
    return plan;
  }

  /** Ends the call, because an attempt has succeeded or has received a final refusal. */
  settled(now: number, plan: Plan): void {
    if (this.avoided) this.health.preferred = plan.endpoint % this.health.endpoints;
    if (this.sampled) this.health.sample(now, plan.sent);
    this.health.refund();
  }

  /** Records an attempt that got neither a success nor a final refusal, and schedules the next attempt, if any. */
  failed(now: number, plan: Plan, { outcome, retryAfter, position }: Verdict): void {
    this.open = this.open.filter((other) => other !== plan);
    this.endedInDoubt ||= outcome === "unknown" || outcome === "queued";
    this.retryAfter = Math.max(this.retryAfter, retryAfter);
    this.brief ||= retryAfter <= BRIEF_RETRY_AFTER;
    if (outcome === "busy") this.refusals++;
    if (outcome === "key-unknown" || outcome === "key-refused") {
      this.refusers.add(plan.endpoint);
      if (plan.number > this.oldKeyUntil) this.refusals++;
      this.oldKeyUntil ||= this.newest.number;
    }

    if (this.final(now, outcome)) {
      this.due = Infinity;
      // End a read, or a waiting acquire whose API key was refused, without awaiting its other open attempts. A read
      // has no outcome to learn, and a waiter without a valid API key could not renew its lease.
      const blamesKey = ["denied", "key-unknown", "key-refused"].includes(outcome);
      this.refused = this.kind === "read" || (this.kind === "wait" && blamesKey);
    } else if (outcome === "queued") {
      this.refreshIn(now, this.newestOpen ? refreshInterval(Math.max(position, this.waiters)) : MIN_BACKOFF);
    } else if (plan !== this.newest) {
      // A newer attempt has already started, so the failure of this older attempt schedules no retry.
    } else if ((this.failovers + 1) % this.health.endpoints) {
      this.failOverIn(now, 0);
    } else {
      this.failOverIn(now, this.pause(now));
      this.retryAfter = 0;
      this.brief = false;
      this.backoff = nextBackoff(this.backoff);
    }
  }

  /** Ends a call that got no final response, and charges its extra attempts to the client's retry budget. */
  giveUp(now: number): void {
    this.health.charge(now, this.failovers);
  }

  /** Whether the call has failed. */
  get over(): boolean {
    return this.refused || (!this.open.length && this.due === Infinity);
  }

  /** Whether some attempt may have been applied, or may yet be. */
  get inDoubt(): boolean {
    return this.kind !== "read" && (this.endedInDoubt || this.open.length > 0);
  }

  private hedgeDelay(now: number, condition: Condition): number {
    // Until most endpoints have an open attempt, send another after at most an eighth of the timeout. That leaves time
    // for several attempts, which are needed because a load balancer may pick the failed node more than once.
    const delay = this.reachedMajority()
      ? Math.min(LONG_HEDGE_DELAY, this.share(3))
      : Math.min(Math.max(HEDGE_DELAY, (now - this.since) / 2), LONG_HEDGE_DELAY, this.share(8));
    // A slow cluster lengthens the delay before another attempt. Most calls go by the recent peak of the response time.
    // A renewal or a waiting acquire goes by the response time only while several writes in a row are slow, so that one
    // slow response does not delay its failover.
    let latency = this.kind === "renewal" || this.kind === "wait" ? condition.sustained : condition.latency;
    if (this.newest.number === 1 && this.sampled && this.health.recheck(now)) latency = 0;
    return Math.min(Math.max(delay, this.patience, Math.min(2 * latency, MAX_HEDGE_DELAY)), this.share(2));
  }

  /**
   * Reports whether every endpoint has been tried, and most configured endpoints have an open attempt. Any majority of
   * a working cluster includes a healthy node, so further attempts would gain little. This is false with one or two
   * configured endpoints, which may be load balancers.
   */
  private reachedMajority(): boolean {
    const { endpoints, listed } = this.health;
    return listed >= MIN_NODES && this.failovers + 1 >= endpoints &&
      2 * new Set(this.open.map((plan) => plan.endpoint).filter((endpoint) => endpoint < listed)).size > listed;
  }

  /** Reports whether no attempt should follow one with this outcome. */
  private final(now: number, outcome: Outcome): boolean {
    const { endpoints } = this.health, waits = this.kind === "wait";
    switch (outcome) {
      case "busy":
        // Retry a busy response if another attempt may have been applied, to learn its outcome. A waiting acquire also
        // tries the other nodes, because the limit on waits is per node.
        return !this.inDoubt && (!waits || this.refusals >= Math.max(endpoints, MIN_NODES));
      case "key-unknown":
      case "key-refused": {
        // Whether every endpoint has had an attempt since the first 401. The first 401 itself does not count, because
        // an API key from a file is read again after it, and may have changed.
        const triedAll = this.refusals > endpoints;
        // If only a minority of the endpoints has sent a 401, keep trying. The others may accept the API key, but be
        // unable to respond while they elect a leader.
        const minority = 2 * this.refusers.size < endpoints;
        const awaitsFile = outcome === "key-refused" && waits && this.inDoubt;
        const mayBeQueued = waits && this.open.some((plan) => !this.refusers.has(plan.endpoint));
        const inGrace = (minority || awaitsFile || mayBeQueued) && now - this.since < KEY_GRACE;
        return triedAll && !inGrace;
      }
      default:
        return outcome === "rejected" || outcome === "denied";
    }
  }

  /** Returns the pause before the endpoints are tried again, after each has failed. */
  private pause(now: number): number {
    const random = this.health.random(), limit = Math.min(this.share(8), HOUR) * (1 - random / 4);
    const backoff = this.throttled(this.health.current(now))
      ? MAX_BACKOFF * (0.5 + random)
      : Math.min(this.backoff * (0.5 + random), limit);
    const brief = this.brief || this.kind === "wait" || this.kind === "release";
    const asked = Math.min(this.retryAfter, brief ? BRIEF_RETRY_AFTER : Infinity) * (1 + random / 4);
    const hurried = this.kind === "renewal" || (this.timeout < SHORT_TIMEOUT && this.retryAfter <= NODE_RETRY_AFTER);
    return Math.max(backoff, hurried ? Math.min(asked, limit) : asked);
  }

  private throttled({ budget }: Condition): boolean {
    return !budget && (this.kind === "read" || this.kind === "write");
  }

  /** Whether the call's duration measures the cluster's latency for writes. That of a read or a wait does not. */
  private get sampled(): boolean {
    return this.kind !== "read" && this.kind !== "wait";
  }

  private get newestOpen(): boolean {
    return this.open.includes(this.newest);
  }

  /** Returns one nth of the timeout. */
  private share(n: number): number {
    return Math.max(this.timeout / n, MIN_DELAY);
  }

  private failOverIn(now: number, delay: number): void {
    this.due = now + delay;
    this.failOver = true;
    if (this.failovers + 1 >= this.health.endpoints && this.due - this.began >= this.timeout) this.due = Infinity;
  }

  /**
   * Schedules a waiting acquire to be resent to the same node after `delay`. A working node then ends the previous
   * attempt with the outcome "queued", so silence reveals a frozen node.
   */
  private refreshIn(now: number, delay: number): void {
    this.due = this.since = now + delay;
    this.failOver = this.brief = false;
    this.failovers = this.refusals = this.oldKeyUntil = this.backoff = this.retryAfter = 0;
    this.refusers.clear();
  }
}
