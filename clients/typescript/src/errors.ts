import { identify } from "./copies.js";

/** An error response of the API, in the format of RFC 9457. The OpenAPI description lists its other fields. */
export interface Problem {
  /** `urn:highwater:problem:` followed by the error code. */
  type: string;
  /** The HTTP status. */
  status?: number;
  /** An explanation for people. Its wording can change. */
  detail?: string;
  /** The parameter that was invalid. */
  field?: string;
  /** The lowest allowed start, if a sequence's start was too low. */
  lowest_start?: number;
  /** Why the resource is unavailable, or how the lease ended. */
  reason?: string;
  /** The holder of the resource's current lease. */
  holder?: string;
  /** How long the lease or minimum hold that blocks the resource still lasts. */
  remaining_ms?: number;
  /** The request's position in the queue, where 1 is the head. */
  queue_position?: number;
  /** How long the node suggests waiting before a retry. */
  retry_after_ms?: number;
  [field: string]: unknown;
}

/** @internal */
export const PREFIX = "urn:highwater:problem:";

/** The base of all errors of this package. */
export class HighwaterError extends Error {
  static { identify(this, "HighwaterError"); }
  /** The API's error code. */
  readonly code: string;
  /** The node's response, if there was one. */
  readonly problem?: Problem;

  constructor(message: string, options: { problem?: Problem; cause?: unknown } = {}) {
    super(message, options);
    this.name = new.target.name;
    this.problem = options.problem;
    this.code = options.problem?.type.slice(PREFIX.length) ?? "internal";
  }
}

/** An argument or setting is invalid. The message names it. */
export class BadRequest extends HighwaterError {
  static { identify(this, "BadRequest"); }
  override readonly code = "bad-request";
}

/** The API key is missing or unknown. */
export class Unauthenticated extends HighwaterError {
  static { identify(this, "Unauthenticated"); }
  override readonly code = "unauthenticated";
}

/** The API key lacks the permission. */
export class Forbidden extends HighwaterError {
  static { identify(this, "Forbidden"); }
  override readonly code = "forbidden";
}

/** The resource did not become available within the wait. */
export class LeaseHeld extends HighwaterError {
  static { identify(this, "LeaseHeld"); }
  override readonly code = "lease-held";
}

/** The lease has ended or could not be renewed in time. Stop working on the resource. */
export class LeaseLost extends HighwaterError {
  static { identify(this, "LeaseLost"); }
  override readonly code: "lease-lost" | "stale-token" = "lease-lost";
}

/** A guard rejected the token because another holder has taken over. */
export class StaleToken extends LeaseLost {
  static { identify(this, "StaleToken"); }
  override readonly code = "stale-token";
  /** The resource for which the guard rejected the token. */
  readonly resource?: string;
  /** The token that was rejected. */
  readonly token?: number;
  /** The highest token that the guard has accepted for the resource. */
  readonly highWater?: number;

  constructor(
    message: string,
    options: { problem?: Problem; cause?: unknown; resource?: string; token?: number; highWater?: number } = {},
  ) {
    super(message, options);
    this.resource = options.resource;
    this.token = options.token;
    this.highWater = options.highWater;
  }
}

/**
 * Another transaction blocks the guard. Either that transaction has an older token and could not be evicted, or it runs
 * under the same lease, which was not sealed first. Nothing changed; retry with the same lease.
 */
export class GuardBusy extends HighwaterError {
  static { identify(this, "GuardBusy"); }
  /** PostgreSQL's SQLSTATE, so that a retry loop written for the driver's error still works. */
  override readonly code = "55P03";
  /** The resource whose token could not be presented. */
  readonly resource: string;

  constructor(message: string, options: { resource: string; cause?: unknown }) {
    super(message, options);
    this.resource = options.resource;
  }
}

/**
 * The database ended the session and rolled its transaction back, as it does when a newer token evicts it. A retry on
 * a new connection gets StaleToken if that was the cause.
 */
export class Evicted extends HighwaterError {
  static { identify(this, "Evicted"); }
  /** The code of the driver's error, such as 57P01, or "evicted" if it has none. */
  override readonly code: string;
  /** The resource of the transaction's lease. With several leases, it is the first by name. */
  readonly resource: string;
  /** The token that the transaction presented for `resource`. */
  readonly token: number;

  constructor(message: string, options: { resource: string; token: number; cause?: unknown }) {
    super(message, options);
    this.code = (options.cause as { code?: string } | undefined)?.code ?? "evicted";
    this.resource = options.resource;
    this.token = options.token;
  }
}

/** The client was closed before or during the call. */
export class ClientClosed extends HighwaterError {
  static { identify(this, "ClientClosed"); }
  override readonly code = "closed";
}

/** The cluster is at a limit. The request was not applied. */
export class TooBusy extends HighwaterError {
  static { identify(this, "TooBusy"); }
  override readonly code = "too-busy";
}

/**
 * No node served the request in time, or a seal did not finish in time. The request was not applied, unless this is an
 * OutcomeUnknown.
 */
export class Unavailable extends HighwaterError {
  static { identify(this, "Unavailable"); }
  override readonly code: "no-leader" | "outcome-unknown" = "no-leader";
}

/** The request, or the commit of `fenced`, may have been applied. A lease granted this way expires after its TTL. */
export class OutcomeUnknown extends Unavailable {
  static { identify(this, "OutcomeUnknown"); }
  override readonly code = "outcome-unknown";
}

const BY_CODE = new Map<string, typeof HighwaterError>([
  ["bad-request", BadRequest],
  ["unauthenticated", Unauthenticated],
  ["forbidden", Forbidden],
  ["lease-held", LeaseHeld],
  ["lease-lost", LeaseLost],
  ["token-unknown", LeaseLost],
  ["too-busy", TooBusy],
  ["no-leader", Unavailable],
  ["outcome-unknown", OutcomeUnknown],
]);

/** Returns the error that a node reported, or undefined if body is anything else. */
export function fromProblem(body: unknown): HighwaterError | undefined {
  const problem = body as Problem | null;
  if (typeof problem?.type !== "string" || !problem.type.startsWith(PREFIX)) return undefined;
  const code = problem.type.slice(PREFIX.length);
  const kind = problem.applied === "unknown" ? OutcomeUnknown : BY_CODE.get(code) ?? HighwaterError;
  const { detail = code, field = "" } = problem;
  let message = detail.includes(field) ? detail : `${field} ${detail}`;
  if (kind === LeaseLost && problem.reason) message += ` (${problem.reason})`;
  if (problem.reason === "min-hold" || problem.reason === "lock_delay") {
    message += ` (${(problem.remaining_ms ?? 0) / 1000} s left)`;
  }
  return new kind(message, { problem });
}
