// The API's requests, and the decoding of their responses.

import { randomUUID } from "node:crypto";
import type { Stopwatch } from "./clock.js";
import { fromProblem, type HighwaterError } from "./errors.js";
import type { Request } from "./http.js";

export interface Terms {
  resource: string;
  holder: string;
  ttlMs: number;
}

/** What a caller asks for. `resource` is the pool's name if there is a limit. */
export interface Acquisition extends Terms {
  metadata: unknown;
  limit?: number;
  minHoldMs: number;
}

export interface Grant extends Terms {
  token: number;
  slot?: number;
  /** Returns the fraction of the TTL that remains. */
  left(): number;
}

/** A lease as the cluster reported it. It may have ended since. */
export interface LeaseInfo {
  resource: string;
  holder: string;
  token: number;
  /** How long it lasts without another renewal. */
  remainingMs: number;
  metadata?: Record<string, unknown>;
}

interface LeaseResponse {
  resource: string;
  holder: string;
  token: number;
  remaining_ms: number;
  metadata?: Record<string, unknown>;
}

export function get(name: string): Request<LeaseInfo> {
  return {
    method: "GET",
    path: `/v1/leases/${escapeName(name)}`,
    decode({ resource, holder, token, remaining_ms: remainingMs, metadata }: LeaseResponse) {
      expect(resource === name && Number.isSafeInteger(token));
      return { resource, holder, token, remainingMs, metadata };
    },
  };
}

/** Returns the resources that an acquire can be granted: the named one, or the slots of a pool in order. */
export function candidates(name: string, limit?: number): string[] {
  return limit ? Array.from({ length: limit }, (_, slot) => `${name}/${slot}`) : [name];
}

export function acquire({ metadata, limit, minHoldMs, ...terms }: Acquisition, waitMs: number): Request<Grant> {
  return {
    method: "POST",
    path: `/v1/leases/${escapeName(terms.resource)}`,
    body: { holder: terms.holder, ttl_ms: terms.ttlMs, metadata, limit, min_hold_ms: minHoldMs || undefined },
    idempotencyKey: randomUUID(),
    waitMs,
    decode(response: LeaseResponse, sent) {
      const index = candidates(terms.resource, limit).indexOf(response.resource);
      expect(index >= 0);
      return decodeGrant({ ...terms, resource: response.resource, slot: limit ? index : undefined }, response, sent);
    },
  };
}

export function renew(grants: Grant[]): Request<(Grant | HighwaterError)[]> {
  return {
    method: "POST",
    path: "/v1/batch",
    body: {
      operations: grants.map(({ resource, token, ttlMs }) => ({ op: "renew", resource, token, ttl_ms: ttlMs })),
    },
    decode: ({ results }: { results: LeaseResponse[] }, sent) => grants.map((grant, i) => {
      const error = fromProblem(results[i]);
      if (error) return error;
      expect(results[i].token === grant.token);
      return decodeGrant(grant, results[i], sent);
    }),
  };
}

export function release(grant: Grant): Request<void> {
  return {
    method: "DELETE",
    path: `/v1/leases/${escapeName(grant.resource)}?token=${grant.token}`,
    decode: ({ released }: { released: boolean }) => expect(released),
  };
}

export function allocate(sequence: string, count: number): Request<{ first: number; last: number }> {
  return {
    method: "POST",
    path: `/v1/sequences/${escapeName(sequence)}`,
    body: { count },
    idempotencyKey: randomUUID(),
    decode({ name, first, last }: { name: string; first: number; last: number }) {
      expect(name === sequence && Number.isSafeInteger(first) && last === first + count - 1);
      return { first, last };
    },
  };
}

function decodeGrant(terms: Terms & { slot?: number }, response: LeaseResponse, sent: Stopwatch): Grant {
  const { resource, holder, ttlMs, slot } = terms;
  const { token } = response;
  const remainingMs = Math.min(ttlMs, response.remaining_ms);
  expect(response.resource === resource && Number.isSafeInteger(token) && token > 0 && remainingMs >= 0);
  // The node responded after the attempt was sent, so this never outlasts the cluster's expiry.
  return { resource, holder, ttlMs, token, slot, left: () => (remainingMs - sent.elapsedMs()) / ttlMs };
}

function escapeName(name: string): string {
  return name.split("/").map(encodeURIComponent).join("/");
}

function expect(condition: boolean): void {
  if (!condition) throw new Error("the response does not match the request");
}
