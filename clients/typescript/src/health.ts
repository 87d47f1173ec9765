// What the calls of one client have learned about the cluster. A port of client/internal/policy/cluster.go.
// Times are in milliseconds.

const SLOW_RESPONSE = 250;
// The size of the client's retry budget. A call that fails takes one unit for each attempt after its first, and a call
// that gets a final response returns one unit. While the budget is empty, reads and ordinary writes are retried more
// slowly.
const FULL_BUDGET = 10;
const MEMORY = 30_000; // how long the measured latency and the used retry budget are kept without an update
// The time between writes that are sent although they will probably time out, to notice a recovery.
const PROBE_INTERVAL = 500;
// How long after the last write the measured latency is trusted. After that, the client no longer refuses a write
// because of a slowdown that may have ended.
const STALE_AFTER = 4000;

export interface Condition {
  /** A recent peak of the response time. */
  latency: number;
  /**
   * The latency during a lasting slowdown, and otherwise zero. A slowdown counts as lasting once a write that began
   * after a slow response is slow too. A leader election does not cause that, because it delays only the writes that
   * are already in flight.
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
  // When the client last sent a write that would probably miss its deadline, to find out whether the cluster is fast
  // again. It is reset once that write, or a later call, gets a final response.
  private lastProbe = -Infinity;
  private readonly condition: Condition = { latency: 0, sustained: 0, budget: FULL_BUDGET };
  private slowSince = Infinity; // when responses became slow, or when `recheck` last returned true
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
   * Records that an attempt of a write begins. `hopeless` means that the write has less time left than responses are
   * taking. Such a write is sent only as a probe of whether the cluster is fast again, and postpones the next probe.
   * Other writes do not count as probes, because they may be slow just because they are large.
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

  /**
   * Reports whether the next call should ignore the high latency, and try another endpoint early. That shows whether
   * only the preferred endpoint is slow. During a slowdown, this is true once per MEMORY.
   */
  recheck(now: number): boolean {
    const due = now - this.slowSince >= MEMORY;
    if (due) this.slowSince = now;
    return due;
  }

  /** Updates the measured latency with an attempt that began at `sent` and has just got a final response. */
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
