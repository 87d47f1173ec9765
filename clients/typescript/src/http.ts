import { emitWarning } from "node:process";
import { Stopwatch } from "./clock.js";
import type { Attempt, Network, Response } from "./connections.js";
import { fromProblem, HighwaterError, OutcomeUnknown, Unavailable } from "./errors.js";
import type { Key } from "./key.js";

export interface Request<T> {
  method: string;
  path: string;
  body?: object;
  idempotencyKey?: string;
  waitMs?: number;
  /** Throws if the response does not match the request. `sent` started with the attempt that received it. */
  decode(response: unknown, sent: Stopwatch): T;
}

/**
 * A wait-again response. Waits on a v0.1.0 node are not refreshable: if it freezes and reads an attempt late, it ends
 * the granted lease.
 */
export class StillQueued extends HighwaterError {
  constructor(readonly position: number, readonly refreshable: boolean) {
    super("the request is still queued");
  }
}

/** Error codes that prove that no server read the request. */
const NOT_SENT =
  /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EMFILE|ENFILE|CONNECT_TIMEOUT|CERT|UNABLE_TO_VERIFY|WRONG_VERSION_NUMBER/;

/** Makes single attempts, and decides what their failures prove. */
export class Transport {
  private readonly clusterIds = new Map<string, string>(); // by endpoint
  private readonly warned = new Set<string>();

  constructor(readonly network: Network, readonly key: Key) {}

  async attempt<T>(base: string, request: Request<T>, attempt: Attempt): Promise<T | HighwaterError> {
    const { method, path, idempotencyKey, waitMs } = request;
    const headers: Record<string, string> = { "Content-Type": "application/json" }, key = this.key.current();
    if (key) headers.Authorization = `Bearer ${key}`;
    if (idempotencyKey) headers["Idempotency-Key"] = idempotencyKey;
    const body = request.body && JSON.stringify(waitMs ? { ...request.body, wait_ms: waitMs } : request.body);
    const sent = new Stopwatch();
    let response: Response;
    try {
      response = await this.network.exchange(base, { method, path, headers, body, waits: !!waitMs }, attempt);
    } catch (error) {
      const cause = ((error as Error).cause ?? error) as Error & { code?: string; syscall?: string };
      if (cause.message === "unexpected redirect") {
        return new Unavailable(`the redirect from ${base} is not from a Highwater node`, { cause });
      }
      const unsent = cause.syscall === "connect" || NOT_SENT.test(String(cause.code)) || cause.message === "bad port";
      return unsent || !attempt.sent
        ? new Unavailable(`cannot connect to ${base}: ${cause.message || cause.code}`, { cause })
        : new OutcomeUnknown(`no response from ${base}: ${cause.message}`, { cause });
    }
    const { status, body: text } = response;
    this.compareClusters(base, response.header("highwater-cluster"));
    try {
      if (status >= 200 && status < 300) return request.decode(JSON.parse(text), sent);
      const refusal = fromProblem(JSON.parse(text));
      const problem = refusal?.problem;
      if (problem?.reason === "wait-again") {
        return new StillQueued(problem.queue_position ?? 0, !!response.header("highwater-wait-refresh"));
      }
      if (refusal) return refusal;
    } catch {
      // Reported below.
    }
    // A proxy may have forwarded the request before it failed.
    const kind = status >= 300 && status < 500 ? Unavailable : OutcomeUnknown;
    return new kind(`HTTP ${status} response from ${base} is not from a Highwater node`);
  }

  /** Only warns, because a recovery or a rebuild also changes the ID. Released nodes send none. */
  private compareClusters(base: string, id?: string): void {
    if (!id || this.clusterIds.get(base) === id) return;
    this.clusterIds.set(base, id);
    for (const [other, otherId] of this.clusterIds) {
      const pair = JSON.stringify([id, otherId].sort());
      if (id === otherId || this.warned.has(pair)) continue;
      this.warned.add(pair);
      emitWarning(
        `endpoints ${other} and ${base} belong to different clusters (${otherId}, ${id}); unless the cluster was ` +
          "just recovered or rebuilt, a resource can have a holder in each",
        "HighwaterWarning",
      );
    }
  }
}
