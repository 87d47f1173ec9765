import { BadRequest } from "./errors.js";

/** The longest TTL, and the longest wait that one request can ask for. */
export const MAX_MS = 86_400_000;

/** The most slots of a pool. */
export const MAX_LIMIT = 1024;

/** The largest token. */
export const MAX_TOKEN = 10 ** 15 - 1;

/** The longest names of a resource and of a pool, in bytes. A pool's name leaves room for "/1023". */
export const MAX_NAME = 512, MAX_POOL_NAME = 507;

/** Rejects unknown options: ignoring `ttl`, written for `ttlMs`, would silently apply the default. */
export function options<T extends object>(value: T, allowed: (keyof T & string)[]): void {
  if (typeof value !== "object" || value === null) throw new BadRequest("options must be an object");
  for (const [key, option] of Object.entries(value)) {
    if (!(allowed as string[]).includes(key)) throw new BadRequest(`unknown option ${key}; use ${allowed.join(", ")}`);
    if (key === "signal" && option !== undefined && !(option instanceof AbortSignal)) {
      throw new BadRequest("signal must be an AbortSignal");
    }
  }
}

export function milliseconds(field: string, value: number, least: number): number {
  if (!Number.isFinite(value) || value < least || value > MAX_MS) {
    throw new BadRequest(`${field} must be a number from ${least} to ${MAX_MS}, not ${describe(value)}`);
  }
  return Math.round(value);
}

/**
 * Validates the option `maxHoldMs`, and returns it, or Infinity for no limit. Unlike other durations, it can exceed a
 * day, because the cluster never sees it.
 */
export function maxHoldMs(value: number): number {
  if (typeof value !== "number" || !(value >= 0)) {
    throw new BadRequest(`maxHoldMs must be a positive number, or 0 for no limit, not ${describe(value)}`);
  }
  return value || Infinity;
}

export function flag(field: string, value: unknown): boolean {
  if (typeof value !== "boolean") throw new BadRequest(`${field} must be true or false, not ${describe(value)}`);
  return value;
}

export function count(field: string, value: number, most: number, least = 1): number {
  if (!Number.isInteger(value) || value < least || value > most) {
    throw new BadRequest(`${field} must be an integer from ${least} to ${most}, not ${describe(value)}`);
  }
  return value;
}

export function string(field: string, value: string): string {
  if (typeof value !== "string") throw new BadRequest(`${field} must be a string, not ${describe(value)}`);
  return value;
}

export function text(field: string, value: string, limit: number): string {
  if (/[\p{Cc}\p{Cs}]/u.test(string(field, value))) {
    throw new BadRequest(`${field} must be a Unicode string without control characters`);
  }
  if (value === "" || new TextEncoder().encode(value).length > limit) {
    throw new BadRequest(`${field} must be 1 to ${limit} bytes long`);
  }
  return value;
}

export function name(field: string, value: string, limit = MAX_NAME): string {
  // Refuse empty and dot segments, because URL normalization, as in a proxy, would turn a request for "a/../b" into a
  // valid request for "b".
  if (text(field, value, limit).split("/").some((segment) => ["", ".", ".."].includes(segment))) {
    throw new BadRequest(`${field} must not have an empty, "." or ".." segment`);
  }
  return value;
}

const LAZY = "work must not be a generator, whose body would run after the block; iterate inside the callback";

export function work(value: unknown): void {
  if (typeof value !== "function") throw new BadRequest(`work must be a function, not ${describe(value)}`);
  if (tag(value).endsWith("GeneratorFunction")) throw new BadRequest(LAZY);
}

/** Returns a callback's result, or throws if it is an async generator, whose body would run only after the callback. */
export function finished<T>(result: T): T {
  if (tag(result) === "AsyncGenerator") throw new BadRequest(LAZY);
  return result;
}

function tag(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Describes an invalid argument for an error message: a number by its value, and anything else by its type. */
export function describe(value: unknown): string {
  if (typeof value === "number" || value === null || value === undefined) return String(value);
  return `a value of type ${typeof value === "object" ? value.constructor?.name ?? "object" : typeof value}`;
}

/** Validates a lease's metadata, and returns a copy, because every attempt must send the same body. */
export function metadata(value: unknown): unknown {
  try {
    return JSON.parse(JSON.stringify(value ?? null)) ?? undefined;
  } catch (cause) {
    throw new BadRequest("metadata must be a JSON object", { cause });
  }
}
