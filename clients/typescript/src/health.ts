// What the calls of one client have learned about the cluster. A port of client/internal/policy/cluster.go.
// Times are in milliseconds.

const SLOW_RESPONSE = 250;
const FULL_BUDGET = 10; // the retry budget: how many retries and hedges of failed calls are allowed before throttling
const MEMORY = 30_000; // how long the measured latency and the used retry budget are kept without an update
// The time between writes that are sent although they will probably time out, to notice a recovery.
const PROBE_INTERVAL = 500;
const STALE_AFTER = 4000; // how long an idle client still refuses writes because its last response was slow

export interface Condition {
  /** A recent peak of the response time. */
  latency: number;
  /**
   * The latency of a lasting slowdown. It is zero until a write that began after a slow response was slow too, which an
   * election does not cause.
   */
  sustained: number;
  budget: number;
}

export class Health {
  /** The endpoint at which calls begin. */
  preferred = 0;
  /**
   * The number of endpoints that the user listed, which come first. Any further endpoints are other addresses of their
   * names, perhaps of one load balancer.
   */
  readonly listed: number;
  private lastWrite = 0; // when an attempt of a write last began
  // When a write with less time left than `sustained` last began, to probe for a recovery. It is reset once that write
  // or a later call is settled.
  private lastProbe = -Infinity;
  private readonly condition: Condition = { latency: 0, sustained: 0, budget: FULL_BUDGET };
  private slowSince = Infinity; // when the current run of slow responses began or was rechecked
  private sampled = 0;
  private charged = 0;

  constructor(public endpoints: number, readonly random: () => number = Math.random) {
    this.listed = endpoints;
  }

  /** Changes the number of endpoints. A call in progress may still name an endpoint that is gone. */
  resize(endpoints: number): void {
    this.endpoints = endpoints;
    this.preferred %= endpoints;
  }

  /** Makes calls begin at the next endpoint, if they now begin at the given endpoint. */
  avoid(endpoint: number): void {
    if (this.preferred === endpoint) this.preferred = (endpoint + 1) % this.endpoints;
  }

  /** Reports whether a write is worth sending. It has spent `queued` inside the client, and has `left` to finish. */
  admit(now: number, queued: number, left: number): boolean {
    const { latency, sustained } = this.current(now);
    if (left < Math.min(queued, 2 * latency)) return false;
    if (left < sustained && now - Math.max(this.lastWrite, this.sampled) >= STALE_AFTER) this.condition.sustained = 0;
    return left >= this.condition.sustained || now - this.lastProbe >= PROBE_INTERVAL;
  }

  /**
   * Records that an attempt of a write begins. It is `hopeless` if it has less time left than responses take. Only a
   * hopeless write counts as a probe for a recovery, because any other write may be slow just because it is large.
   */
  wrote(now: number, hopeless: boolean): void {
    this.lastWrite = now;
    if (hopeless) this.lastProbe = now;
  }

  current(now: number): Condition {
    if (now - this.sampled >= MEMORY) this.resetLatency(0);
    if (now - this.charged >= MEMORY) this.condition.budget = FULL_BUDGET;
    return this.condition;
  }

  /** Reports whether one call should hedge early despite the high latency, in case only its endpoint is slow. */
  recheck(now: number): boolean {
    const due = now - this.slowSince >= MEMORY;
    if (due) this.slowSince = now;
    return due;
  }

  /** Records the duration of an attempt that settled its call. */
  sample(now: number, sent: number): void {
    const condition = this.current(now), took = now - sent;
    this.sampled = now;
    if (sent >= this.lastProbe) this.lastProbe = -Infinity;
    if (took < SLOW_RESPONSE) return this.resetLatency(took);
    if (sent >= this.slowSince) condition.sustained = Math.min(took, condition.latency);
    condition.latency = Math.max(took, (3 * condition.latency + took) / 4);
    this.slowSince = Math.min(this.slowSince, now);
  }

  refund(): void {
    this.condition.budget = Math.min(this.condition.budget + 1, FULL_BUDGET);
  }

  charge(now: number, attempts: number): void {
    this.condition.budget = Math.max(this.current(now).budget - attempts, 0);
    this.charged = now;
  }

  private resetLatency(latency: number): void {
    this.condition.latency = latency;
    this.condition.sustained = 0;
    this.slowSince = Infinity;
  }
}
