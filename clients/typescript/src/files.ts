// Divides the process's file descriptors among requests, so that some are always left for renewals.

import { readFileSync } from "node:fs";

const DEFAULT_LIMIT = 8192;

/** Returns one nth of the limit on open files, and at least 2. */
export function shareOfFiles(n: number): number {
  return Math.max(Math.floor(fileLimit() / n), 2);
}

function fileLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? DEFAULT_LIMIT);
  } catch {
    return DEFAULT_LIMIT; // only Linux shows the limit in /proc
  }
}
