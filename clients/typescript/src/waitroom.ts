// Limits how many of a client's waiting acquires are in the cluster's queues at once. The others wait here, in order of
// arrival for each resource or pool. A "place" is the permission to queue at the cluster.

import { offAbort, onAbort, type Signal } from "./abort.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { shareOfFiles } from "./files.js";
import { refreshInterval } from "./policy.js";

const MAX_PER_NAME = 32; // the most waits at the cluster per resource; each costs a connection and a write per second
// The file descriptors to allow for each wait that is queued at the cluster. A wait has several connections during a
// failover, and other requests need descriptors too.
const FILES_PER_WAIT = 12;

/** The waiting acquires for one resource or pool. `admitted` counts those that may queue at the cluster. */
interface Line {
  key: string;
  admitted: number;
  waiting: Set<Ticket>;
}

/** A waiting acquire's position in the client. Once it is `admitted`, the acquire may join the cluster's queue. */
export class Ticket {
  admitted = false;
  /** Resolves the promise that `change` last returned. */
  wake?: () => void;

  constructor(readonly line: Line) {}

  /**
   * Whether this acquire should poll: send, at intervals, a request that does not queue at the cluster. The oldest
   * acquire for a resource polls while acquires for other resources fill the client's limit on waiting acquires. It
   * cannot join the cluster's queue then, but its resource may be free.
   */
  get polls(): boolean {
    return !this.line.admitted && first(this.line.waiting) === this;
  }

  /**
   * Resolves at the first of three events: this ticket's `admitted` or `polls` may have changed, `delayMs` has passed,
   * or the signal aborts.
   */
  change(delayMs: number, signal: Signal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        offAbort(signal, wake);
        resolve();
      };
      const timer = delayMs < Infinity ? setTimeout(wake, delayMs) : undefined;
      this.wake = wake;
      onAbort(signal, wake);
    });
  }
}

export class WaitRoom {
  private readonly lines = new Map<string, Line>();
  /**
   * The per-resource queues whose oldest acquire may join the cluster's queue as soon as the limit on waiting acquires
   * allows, in round-robin order.
   */
  private readonly turns = new Set<Line>();
  private admitted = 0;

  /**
   * `places` limits the waits at the cluster, for all resources together. Its default depends on the process's limit on
   * open files.
   */
  constructor(private places?: number) {}

  get pollIntervalMs(): number {
    return refreshInterval(this.turns.size);
  }

  /**
   * Adds a waiting acquire to the client's local queue for the resource or pool that `key` identifies, and returns its
   * ticket. The caller must call `leave`.
   */
  enter(key: string): Ticket {
    const line = this.lines.get(key) ?? { key, admitted: 0, waiting: new Set() };
    const ticket = new Ticket(line);
    this.lines.set(key, line);
    line.waiting.add(ticket);
    this.update(line);
    return ticket;
  }

  leave(ticket: Ticket): void {
    const { line } = ticket;
    const wasFirst = ticket.admitted || ticket.polls;
    line.waiting.delete(ticket);
    if (ticket.admitted) {
      line.admitted--;
      this.admitted--;
    }
    this.update(line);
    if (line.admitted) return;
    if (!line.waiting.size) this.lines.delete(line.key);
    // No acquire for this resource is at the cluster now, so wake the oldest one to start polling.
    else if (wasFirst) first(line.waiting).wake?.();
  }

  /**
   * Lets locally queued acquires join the cluster's queues until the limit on waiting acquires is reached. Call it
   * after an acquire has entered or left one resource's local queue.
   */
  private update(changed: Line): void {
    const places = this.places ??= shareOfFiles(FILES_PER_WAIT);
    this.updateTurn(changed, places);
    while (this.admitted < places && this.turns.size) {
      const line = first(this.turns), ticket = first(line.waiting);
      line.waiting.delete(ticket);
      line.admitted++;
      this.admitted++;
      ticket.admitted = true;
      ticket.wake?.();
      this.turns.delete(line);
      this.updateTurn(line, places);
    }
  }

  private updateTurn(line: Line, places: number): void {
    // A quarter of the limit on waiting acquires is reserved for resources that have no acquire queued at the cluster
    // yet. Otherwise a few contended resources would use it all, and the acquires for all others would have to poll.
    const mayGrow = line.admitted < MAX_PER_NAME && this.admitted < 0.75 * places;
    if (line.waiting.size && (mayGrow || !line.admitted)) this.turns.add(line);
    else this.turns.delete(line);
  }
}

function first<T>(set: Set<T>): T {
  return set.values().next().value as T;
}
