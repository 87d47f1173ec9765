import * as api from "./api.js";
import { clearTimeout, setTimeout } from "./clock.js";
import type { Sender } from "./failover.js";

const MAX_ALONE = 16; // while this many release requests are in progress, further releases are batched
const MAX_DELAY_MS = 250; // how long a batch waits for a request in progress to finish

interface Pending extends api.Grant {
  timeoutMs: number;
  finish(error: unknown): void;
}

/** Releases leases one by one, or in batches when there are many. */
export class Releaser {
  private readonly pending: Pending[] = [];
  private requests = 0;
  private timer?: NodeJS.Timeout;

  constructor(private readonly cluster: Sender) {}

  /** Resolves to the error, or to undefined if the lease was released. */
  release(grant: api.Grant, timeoutMs: number): Promise<unknown> {
    return new Promise((finish) => {
      this.pending.push({ ...grant, timeoutMs, finish });
      if (this.requests < MAX_ALONE) this.flush();
      else this.timer ??= setTimeout(() => this.flush(), MAX_DELAY_MS);
    });
  }

  private flush(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    const all = this.pending.splice(0);
    for (const timeoutMs of new Set(all.map((one) => one.timeoutMs))) {
      for (const batch of api.batches(all.filter((one) => one.timeoutMs === timeoutMs))) void this.send(batch);
    }
  }

  private async send(batch: Pending[]): Promise<void> {
    this.requests++;
    const errors = await this.cluster.send(api.release(batch), { timeoutMs: batch[0].timeoutMs })
      .catch((error: unknown) => batch.map(() => error));
    batch.forEach((one, i) => one.finish(errors[i]));
    if (--this.requests < MAX_ALONE) this.flush();
  }
}
