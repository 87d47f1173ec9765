// Decides which of a client's waits are at the cluster. The others wait here, in order of arrival for each name.

import { offAbort, onAbort, type Signal } from "./abort.js";
import { clearTimeout, setTimeout } from "./clock.js";
import { shareOfFiles } from "./files.js";
import { refreshInterval } from "./policy.js";

const MAX_PER_NAME = 32; // each wait at the cluster costs a connection and a write per second
const FILES_PER_WAIT = 12; // a wait has several connections during a failover, and other requests need some too

/** The waits that compete for the same resources. */
interface Line {
  key: string;
  admitted: number;
  waiting: Set<Ticket>;
}

/** One wait. */
export class Ticket {
  admitted = false;
  /** Ends the current `change`. */
  wake?: () => void;

  constructor(readonly line: Line) {}

  /**
   * Whether the wait must poll. If other names have taken all places, the first wait of a line polls, because its
   * resource may be free.
   */
  get polls(): boolean {
    return !this.line.admitted && first(this.line.waiting) === this;
  }

  /** Resolves when `admitted` or `polls` may have changed, after the delay, or when the signal aborts. */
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
  /** The lines that lack only a free place, in the order in which they get places. */
  private readonly turns = new Set<Line>();
  private admitted = 0;

  /** `places` is for all names together. The default depends on the process's limit on open files. */
  constructor(private places?: number) {}

  get pollIntervalMs(): number {
    return refreshInterval(this.turns.size);
  }

  /** Adds a wait to the end of its line. The caller must call `leave`. */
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
    else if (wasFirst) first(line.waiting).wake?.(); // the new first wait must poll now
  }

  /** Gives out the free places after a change to a line. */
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
    // A quarter of the places is kept for names that have none. Otherwise a few long lines would force all other names
    // to poll.
    const mayGrow = line.admitted < MAX_PER_NAME && this.admitted < 0.75 * places;
    if (line.waiting.size && (mayGrow || !line.admitted)) this.turns.add(line);
    else this.turns.delete(line);
  }
}

function first<T>(set: Set<T>): T {
  return set.values().next().value as T;
}
