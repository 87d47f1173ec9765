// Cancellation inside the client.

import { clearTimeout, setTimeout } from "./clock.js";

/** A caller's AbortSignal, or the client's own. */
export type Signal = AbortSignal | Cancellation;

/** A signal that takes a fraction of an AbortSignal's memory, which matters when thousands of calls wait. */
export class Cancellation {
  aborted = false;
  reason: unknown;
  callbacks?: Set<() => void>;
  private readonly sources: Signal[];
  private readonly follow = (): void => this.abort(this.sources.find((source) => source.aborted)?.reason);

  /** Creates a signal that aborts when any of the sources does, until `unlink` or `abort` is called. */
  constructor(...sources: Signal[]) {
    this.sources = sources;
    if (sources.some((source) => source.aborted)) this.follow();
    else for (const source of sources) onAbort(source, this.follow);
  }

  unlink(): void {
    for (const source of this.sources) offAbort(source, this.follow);
  }

  abort(reason?: unknown): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    this.unlink();
    this.callbacks?.forEach((callback) => callback());
  }
}

// The callbacks of each signal, which share one event listener. Many calls can use the same shutdown signal, and
// Node.js warns if a signal has more than ten listeners.
const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

function notify(this: AbortSignal): void {
  callbacks.get(this)?.forEach((callback) => callback());
}

export function onAbort(signal: Signal | undefined, callback: () => void): void {
  if (!signal) return;
  if (signal instanceof Cancellation) return void (signal.callbacks ??= new Set()).add(callback);
  const set = callbacks.get(signal) ?? new Set();
  if (!set.size) signal.addEventListener("abort", notify);
  callbacks.set(signal, set.add(callback));
}

export function offAbort(signal: Signal | undefined, callback: () => void): void {
  if (signal instanceof Cancellation) return void signal.callbacks?.delete(callback);
  const set = signal && callbacks.get(signal);
  if (!signal || !set?.delete(callback) || set.size) return;
  callbacks.delete(signal);
  signal.removeEventListener("abort", notify);
}

/** Resolves after the delay, or rejects with the signal's reason. */
export function pause(delayMs: number, signal: Signal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal.aborted) return reject(signal.reason);
    const finish = (): void => {
      clearTimeout(timer);
      offAbort(signal, finish);
      if (signal.aborted) reject(signal.reason);
      else resolve();
    };
    const timer = setTimeout(finish, delayMs);
    onAbort(signal, finish);
  });
}
