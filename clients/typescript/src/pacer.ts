import { setImmediate } from "./clock.js";

const PER_TURN = 4;

/**
 * Lets only a few attempts of waiting acquires start in each iteration of the event loop, which keeps the iterations
 * short even if CPU time is scarce. Many attempts at once would delay renewals. They would also delay each other until
 * all were resent to another endpoint. An acquire that is being resent goes before new acquires, so that it keeps its
 * position in the cluster's queue.
 */
export class Pacer {
  private started = 0; // the attempts that have started in this iteration of the event loop
  private readonly continuing = new Set<() => void>();
  private readonly fresh = new Set<() => void>();

  /**
   * Calls `start` now or in a later turn of the event loop. `continuing` marks a waiting acquire that is being resent,
   * which goes before new acquires.
   */
  enter(start: () => void, continuing: boolean): void {
    (continuing ? this.continuing : this.fresh).add(start);
    this.admit();
  }

  leave(start: () => void): void {
    this.continuing.delete(start);
    this.fresh.delete(start);
  }

  private admit(): void {
    for (const queue of [this.continuing, this.fresh]) {
      for (const start of queue) {
        if (this.started >= PER_TURN) return;
        if (!this.started++) setImmediate(this.nextTurn);
        queue.delete(start);
        start();
      }
    }
  }

  private readonly nextTurn = (): void => {
    this.started = 0;
    this.admit();
  };
}
