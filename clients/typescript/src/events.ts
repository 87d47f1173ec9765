import { emitWarning } from "node:process";
import { inspect } from "node:util";
import { setImmediate } from "./clock.js";
import { BadRequest, type HighwaterError } from "./errors.js";

const MAX_QUEUED = 4096;

/** A sign of trouble, which the client passes to its `listener`. Later versions may add kinds. */
export interface ClientEvent {
  /**
   * - retry: another attempt starts, because one has failed or is slow.
   * - failover: a call got its final response from another endpoint than the first that it tried.
   * - late-renewal: a lease has only half of its TTL left.
   * - loss: a lease has expired, or was revoked or fenced, while its callback ran.
   */
  kind: "retry" | "failover" | "late-renewal" | "loss";
  /** For retry: the URL of the endpoint that is tried next. For failover: the URL of the endpoint that responded. */
  endpoint?: string;
  /** For late-renewal and loss: the lease's resource. */
  resource?: string;
  /** For late-renewal and loss: the lease's fencing token. */
  token?: number;
  /** For late-renewal: the time until the lease expires. */
  remainingMs?: number;
  /** For loss, and for a retry after a failure: the error that caused it. */
  cause?: HighwaterError;
  /** How many events were discarded before this one, because the listener was too slow. */
  dropped: number;
}

type Queued = Omit<ClientEvent, "dropped">;

/** Delivers events in order. Each gets its own turn of the event loop, so that renewals can run between events. */
export class Events {
  private readonly queue: Queued[] = [];
  private dropped = 0;
  private delivering = false;
  private warned = false;

  constructor(private readonly listener?: (event: ClientEvent) => unknown) {
    if (listener !== undefined && typeof listener !== "function") throw new BadRequest("listener must be a function");
  }

  emit(event: Queued): void {
    if (!this.listener) return;
    if (this.queue.push(event) > MAX_QUEUED) {
      this.queue.shift();
      this.dropped++;
    }
    if (!this.delivering) void this.deliver(this.listener);
  }

  private async deliver(listener: (event: ClientEvent) => unknown): Promise<void> {
    this.delivering = true;
    while (this.queue.length) {
      await new Promise((resolve) => setImmediate(resolve));
      const event = { ...this.queue.shift() as Queued, dropped: this.dropped };
      this.dropped = 0;
      try {
        await listener(event);
      } catch (error) {
        if (!this.warned) emitWarning(`the listener failed (reported once): ${inspect(error)}`, "HighwaterWarning");
        this.warned = true;
      }
    }
    this.delivering = false;
  }
}
