import type { Grant } from "./api.js";
import { Stopwatch } from "./clock.js";
import { identify } from "./copies.js";
import { HighwaterError, LeaseLost } from "./errors.js";
import type { Events } from "./events.js";

const LATE = 1 / 2; // a renewal is late when this fraction of the TTL is left
export const MARGIN = 1 / 8; // the fraction of the TTL that is reserved for clock drift and for stopping the work

/** A lease that is held for the duration of a `withLease` callback. */
export class Lease {
  // The helpers in other copies of this package, of any version, use `transactions`, `checkHeld` and `end`. Keep these
  // three members compatible.
  static { identify(this, "Lease"); }
  /** The name of the leased resource. For a lease from a pool, that is the slot's name, such as `ledger/0`. */
  readonly resource: string;
  /** The slot's number if the lease was acquired with `limit`, and otherwise undefined. */
  readonly slot?: number;
  /** The holder name under which the lease was granted. */
  readonly holder: string;
  /** The fencing token to send with every write. Tokens are below 10^15, so a number is exact. */
  readonly token: number;
  /** @internal */
  grant: Grant;
  /** @internal Receives the lease's events. It is set when the callback receives the lease. */
  events?: Events;
  /** @internal How many `fenced` blocks have presented the token and are still open. */
  transactions = 0;
  private late = false;
  private readonly maxHold?: { ms: number; since: Stopwatch };
  // An AbortSignal and an error's stack trace are expensive, so neither is created until the holder reads them.
  private controller?: AbortController;
  private reason?: () => unknown;
  private ended?: () => LeaseLost;
  private renewalError?: HighwaterError;

  /** @internal */
  constructor(grant: Grant, maxHoldMs = Infinity) {
    if (maxHoldMs < Infinity) this.maxHold = { ms: maxHoldMs, since: new Stopwatch() };
    this.grant = grant;
    this.resource = grant.resource;
    this.slot = grant.slot;
    this.holder = grant.holder;
    this.token = grant.token;
  }

  /** Aborts when the lease is lost or released, or when the signal passed to `withLease` aborts. */
  get signal(): AbortSignal {
    this.held();
    this.controller ??= this.newController();
    return this.controller.signal;
  }

  /** Throws the signal's reason if work must stop. Reads the clock and sends no request. */
  check(): void {
    this.held();
    if (this.reason) throw this.signal.reason;
  }

  /**
   * Restarts `maxHoldMs`, which then limits the time between two calls instead of the whole job. Sends no request. Does
   * nothing without that option, or once `maxHoldMs` has run out.
   */
  progress(): void {
    if (this.maxHold && this.held()) this.maxHold.since = new Stopwatch();
  }

  /**
   * @internal Throws if the lease has ended. Unlike `check`, it does not throw if only the caller's signal has aborted,
   * because the lease is then still held, and its holder may still write.
   */
  checkHeld(): void {
    this.held();
    if (this.ended) throw this.ended();
  }

  /** @internal Reports whether the lease is still held. It reads the clock, and ends a lease whose time is up. */
  held(): boolean {
    const limit = this.ended ? undefined : this.reachedLimit();
    if (limit) this.end(limit);
    if (!this.ended && this.grant.left() <= MARGIN) {
      this.end(new LeaseLost(`the lease on ${this.resource} was not renewed in time`, { cause: this.renewalError }));
    }
    return !this.ended;
  }

  /** @internal Returns a LeaseLost if `maxHoldMs` has run out, and otherwise undefined. */
  reachedLimit(): LeaseLost | undefined {
    const { maxHold, resource } = this;
    if (!maxHold || maxHold.since.elapsedMs() < maxHold.ms) return undefined;
    return new LeaseLost(`the lease on ${resource} has reached its maxHoldMs of ${maxHold.ms}`);
  }

  /** @internal */
  renewed(result: Grant | HighwaterError): void {
    if (result instanceof LeaseLost) {
      this.end(new LeaseLost(`the lease on ${this.resource} was lost: ${result.message}`, { problem: result.problem }));
    } else if (result instanceof HighwaterError) {
      this.renewalError = result;
    } else if (this.held()) {
      this.grant = result;
      this.renewalError = undefined;
      this.late = false;
    }
  }

  /** @internal */
  reportIfLate(): void {
    const { events, grant, resource, token } = this;
    if (!events || this.late || grant.left() > LATE) return;
    this.late = true;
    events.emit({ kind: "late-renewal", resource, token, remainingMs: Math.floor(grant.left() * grant.ttlMs) });
  }

  /** @internal Asks the work to stop. The lease is renewed until the work has stopped. */
  interrupt(reason: unknown): void {
    this.stop(() => reason);
  }

  /** @internal */
  end(reason: LeaseLost): void {
    if (!this.ended) this.events?.emit({ kind: "loss", resource: this.resource, token: this.token, cause: reason });
    this.stop(this.ended ??= () => reason);
  }

  /** @internal */
  release(): void {
    this.stop(this.ended ??= () => new LeaseLost(`the lease on ${this.resource} was released`));
  }

  private stop(reason: () => unknown): void {
    if (this.reason) return;
    this.reason = reason;
    this.controller?.abort(reason());
  }

  private newController(): AbortController {
    const controller = new AbortController();
    if (this.reason) controller.abort(this.reason());
    // Make each read of the signal check the clock. No timer fires while the event loop is blocked, so the signal could
    // otherwise look unaborted after the lease has expired.
    for (const property of ["aborted", "reason", "throwIfAborted"]) {
      Object.defineProperty(controller.signal, property, {
        get: (): unknown => {
          this.held();
          return Reflect.get(AbortSignal.prototype, property, controller.signal);
        },
      });
    }
    return controller;
  }
}
