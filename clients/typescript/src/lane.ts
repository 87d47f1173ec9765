/** Starts jobs in order, a limited number at a time. A job is identified by the function that starts it. */
export class Lane {
  private readonly queued = new Set<() => void>();
  private readonly active = new Set<() => void>();

  constructor(private readonly limit: () => number) {}

  enter(job: () => void): void {
    this.queued.add(job);
    this.admit();
  }

  /** Removes a job, whether it has started or is still queued, and starts the jobs that then fit the limit. */
  leave(job: () => void): void {
    this.queued.delete(job);
    this.active.delete(job);
    this.admit();
  }

  private admit(): void {
    for (const job of this.queued) {
      if (this.active.size >= this.limit()) return;
      this.queued.delete(job);
      this.active.add(job);
      job();
    }
  }
}
