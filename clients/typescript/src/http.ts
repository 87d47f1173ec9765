import { emitWarning } from "node:process";
import { steadyUnixMs, Stopwatch } from "./clock.js";
import type { Attempt, Network, Response } from "./connections.js";
import { fromProblem, type HighwaterError, OutcomeUnknown, Unavailable } from "./errors.js";
import type { Key } from "./key.js";
import type { Kind, Outcome, Verdict } from "./policy.js";
import { MAX_MS } from "./validate.js";

export interface Request<T> {
  kind: Kind;
  method: string;
  path: string;
  body?: object;
  idempotencyKey?: string;
  waitMs?: number;
  /** Whether the node is asked to wait. Otherwise `waitMs` only prolongs the client's retries, to outlast an outage. */
  queues?: boolean;
  /**
   * Decodes a response, or throws if it does not match the request. `sent` was started when the attempt that received
   * the response began.
   */
  decode(response: unknown, sent: Stopwatch): T;
}

/** The result of an unsuccessful attempt. */
export class Failure implements Verdict {
  constructor(
    readonly outcome: Outcome, readonly error: HighwaterError, readonly retryAfter = 0, readonly position = 0,
  ) {}
}

/**
 * The error codes that are final, because a node sends them only after consulting the cluster's state, which includes
 * the effects of earlier attempts. Other refusals can be sent before the idempotency key is looked up, and say nothing
 * about earlier attempts.
 */
const DECIDED = [
  "lease-held", "lease-lost", "not-held", "session-lost", "sequence-exists", "sequence-frozen", "idempotency-mismatch",
];

/** Error codes that prove that no server read the request. */
const NOT_SENT =
  /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EMFILE|ENFILE|CONNECT_TIMEOUT|CERT|UNABLE_TO_VERIFY|WRONG_VERSION_NUMBER/;

/** Makes single attempts, and decides what their failures prove. */
export class Transport {
  private readonly clusterIds = new Map<string, string>(); // the cluster ID that each endpoint last reported
  private readonly warned = new Set<string>();

  constructor(readonly network: Network, readonly key: Key) {}

  async attempt<T>(base: string, request: Request<T>, attempt: Attempt): Promise<T | Failure> {
    const { method, path, idempotencyKey, waitMs } = request;
    const headers: Record<string, string> = { "Content-Type": "application/json" }, key = this.key.current();
    if (key) headers.Authorization = `Bearer ${key}`;
    if (idempotencyKey) headers["Idempotency-Key"] = idempotencyKey;
    const queues = waitMs && request.queues;
    const body = request.body && JSON.stringify(queues ? { ...request.body, wait_ms: waitMs } : request.body);
    const sent = new Stopwatch();
    let response: Response;
    try {
      response = await this.network.exchange(base, { method, path, headers, body, waits: !!waitMs }, attempt);
    } catch (error) {
      const cause = ((error as Error).cause ?? error) as Error & { code?: string; syscall?: string };
      if (cause.message === "unexpected redirect") {
        return notFromNode(new Unavailable(`the redirect from ${base} is not from a Highwater node`, { cause }));
      }
      const unsent = cause.syscall === "connect" || NOT_SENT.test(String(cause.code)) || cause.message === "bad port";
      return notFromNode(unsent || !attempt.sent
        ? new Unavailable(`cannot connect to ${base}: ${cause.message || cause.code}`, { cause })
        : new OutcomeUnknown(`no response from ${base}: ${cause.message}`, { cause }));
    }
    const { status, body: text } = response;
    this.compareClusters(base, response.header("highwater-cluster"));
    try {
      if (status >= 200 && status < 300) return request.decode(JSON.parse(text), sent);
      const refusal = fromProblem(JSON.parse(text));
      if (refusal) return this.classify(refusal, response);
    } catch {
      // A body that cannot be decoded is treated as a response that did not come from a node.
    }
    // Except after a 3xx or 4xx, the outcome is unknown: a proxy may have forwarded the request before it failed.
    const kind = status >= 300 && status < 500 ? Unavailable : OutcomeUnknown;
    return notFromNode(new kind(`HTTP ${status} response from ${base} is not from a Highwater node`), response);
  }

  private classify(error: HighwaterError, response: Response): Failure {
    const { code, problem } = error;
    if (problem?.reason === "wait-again") return new Failure("queued", error, 0, problem.queue_position ?? 0);
    if (DECIDED.includes(code)) return new Failure("decided", error);
    if (code === "unauthenticated" && this.key.path) {
      this.key.expire(); // read the key's file again, because it may have been replaced
      return new Failure("key-refused", error);
    }
    if (code === "unauthenticated") return new Failure("key-unknown", error);
    if (code === "forbidden") return new Failure("denied", error);
    if (code === "outcome-unknown" || (response.status === 503 && problem?.applied !== "no")) {
      // Ignore Retry-After: the node has lost its leader, and itself delays the next attempt until a leader is elected.
      return new Failure("unknown", error);
    }
    const outcome = code === "too-busy" ? "busy" : response.status === 503 ? "unavailable" : "rejected";
    return new Failure(outcome, error, boundedMs(Number(problem?.retry_after_ms)) || retryAfterMs(response));
  }

  /**
   * Warns if two endpoints report different cluster IDs. It is not an error, because a recovery or a rebuild also
   * changes the ID. A node sends no ID before it joins.
   */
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

function notFromNode(error: Unavailable, response?: Response): Failure {
  return new Failure(error instanceof OutcomeUnknown ? "unknown" : "unavailable", error, retryAfterMs(response));
}

/** Reads a Retry-After header, or returns 0. A date counts from the response's Date, if it has one. */
function retryAfterMs(response?: Response): number {
  const text = response?.header("retry-after")?.trim() ?? "";
  if (/^\d+$/.test(text)) return boundedMs(1000 * Number(text));
  // Accept only an HTTP date, because Date.parse finds a date in almost any text.
  if (!text.endsWith(" GMT")) return 0;
  return boundedMs(Date.parse(text) - (Date.parse(response?.header("date") ?? "") || steadyUnixMs()));
}

function boundedMs(ms: number): number {
  return ms > 0 ? Math.min(ms, MAX_MS) : 0;
}
