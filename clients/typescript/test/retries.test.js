// Pauses between attempts, and the size of batches, against scripted nodes.

import assert from "node:assert/strict";
import test from "node:test";
import * as api from "../dist/api.js";
import { Connections } from "../dist/connections.js";
import { fromProblem } from "../dist/errors.js";
import { Cluster } from "../dist/failover.js";
import { batches } from "../dist/renewer.js";

const DAY_MS = 86400000; // as a timeout, it allows pauses of hours, which no test would outlast
const TIMER_ERROR_MS = 5; // timers have a coarser clock

const problem = (code, fields) => fromProblem({ status: 503, type: `urn:highwater:problem:${code}`, ...fields });

/** Sends a request whose first attempts fail, with the given jitter. Returns the time that this took. */
async function send(failures, { endpoints = 1, jitter = 1 } = {}) {
  const transport = { attempt: async () => failures.shift() ?? "done", network: new Connections() };
  const cluster = new Cluster(Array(endpoints).fill("node"), transport);
  const { random } = Math;
  const began = performance.now();
  Math.random = () => jitter - 0.5;
  try {
    assert.equal(await cluster.send(api.allocate("ids", 1), { timeoutMs: DAY_MS }), "done");
  } finally {
    Math.random = random;
  }
  return performance.now() - began;
}

test("no back-off follows the first round", async () => {
  for (const endpoints of [1, 3]) await send(Array(endpoints).fill(problem("no-leader")), { endpoints, jitter: 1e6 });
});

test("back-off follows the second round", async () => {
  assert.ok(await send(Array(2).fill(problem("no-leader")), { jitter: 8 }) >= 8 * 25 - TIMER_ERROR_MS);
});

test("Retry-After of an unknown outcome is ignored", async () => {
  await send(Array(3).fill(problem("outcome-unknown", { applied: "unknown", retry_after_ms: DAY_MS })));
});

test("Retry-After of a refusal is honoured from the first round", async () => {
  assert.ok(await send([problem("no-leader", { applied: "no", retry_after_ms: 200 })]) >= 200 - TIMER_ERROR_MS);
});

test("renewals fit 16 KiB", () => {
  for (const resource of ["a", '"'.repeat(512), "🔒".repeat(128)]) {
    const grants = Array.from({ length: 1000 }, (_, i) => ({ resource, token: 1e15 - 1 - i, ttlMs: DAY_MS }));
    const split = batches(grants);
    assert.deepEqual(split.flat(), grants);
    const largest = Math.max(...split.map((batch) => Buffer.byteLength(JSON.stringify(api.renew(batch).body))));
    assert.ok(largest > 8192 && largest <= 16384, `${largest} bytes`);
  }
});
