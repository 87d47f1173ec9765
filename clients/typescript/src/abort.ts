// Many calls can share one shutdown signal. Node.js warns about more than ten listeners, so they share a listener too.

import { clearTimeout, setTimeout } from "./clock.js";

const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

function notify(this: AbortSignal): void {
  callbacks.get(this)?.forEach((callback) => callback());
}

export function onAbort(signal: AbortSignal | undefined, callback: () => void): void {
  if (!signal) return;
  const set = callbacks.get(signal) ?? new Set();
  if (!set.size) signal.addEventListener("abort", notify);
  callbacks.set(signal, set.add(callback));
}

export function offAbort(signal: AbortSignal | undefined, callback: () => void): void {
  const set = signal && callbacks.get(signal);
  if (!signal || !set?.delete(callback) || set.size) return;
  callbacks.delete(signal);
  signal.removeEventListener("abort", notify);
}

/** Resolves after the delay, or rejects with the signal's reason. */
export function pause(delayMs: number, signal: AbortSignal): Promise<void> {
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

/** A signal that aborts with any of its sources until it is unlinked, and at the latest when it is ended. */
export function follow(...sources: AbortSignal[]): { signal: AbortSignal; unlink(): void; end(): void } {
  const controller = new AbortController();
  const abort = (): void => controller.abort(sources.find((source) => source.aborted)?.reason);
  const unlink = (): void => sources.forEach((source) => offAbort(source, abort));
  for (const source of sources) {
    if (source.aborted) abort();
    onAbort(source, abort);
  }
  return {
    signal: controller.signal,
    unlink,
    end(): void {
      unlink();
      controller.abort(null); // without a reason, it would create an exception
    },
  };
}
