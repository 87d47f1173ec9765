// The retry policy against clients/testdata/retries.json, which describes its own format. Its path is the argument.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import test from "node:test";
import * as api from "../dist/api.js";
import { Attempt } from "../dist/connections.js";
import { Health } from "../dist/health.js";
import { Transport } from "../dist/http.js";
import { Schedule } from "../dist/policy.js";

const DAY_MS = 86400000;
const { responses, cases } = JSON.parse(readFileSync(process.argv[2], "utf8"));
assert.ok(cases.length);

function verdict({ outcome, retry_after: retryAfter = 0, position = 0 }) {
  return { outcome, retryAfter, position };
}

function classify({ status, headers = {}, body, key_file: path }) {
  const header = (name) => Object.entries(headers).find(([field]) => field.toLowerCase() === name)?.[1];
  const network = { exchange: async () => ({ status, header, body: JSON.stringify(body) ?? "" }) };
  const transport = new Transport(network, { path, current: () => "", expire() {} });
  return transport.attempt("node", api.allocate("ids", 1), new Attempt());
}

/** Drives one call on a fake clock. */
function run(health, call, began) {
  const timeout = call.timeout ?? Infinity, sent = [], arrivals = [{ at: Infinity }];
  let now = began;
  if (call.kind === "write" && !health.admit(now, call.queued ?? 0, timeout)) return [sent, "not-applied", now];
  const schedule = new Schedule(health, now, call.kind, timeout, call.patience);
  schedule.waiters = call.waiters ?? 0;
  while (!schedule.over && (now = Math.min(began + timeout, arrivals[0].at, schedule.due)) < began + timeout) {
    if (now === arrivals[0].at) {
      const { plan, response } = arrivals.shift();
      if (["success", "decided"].includes(response.outcome)) {
        schedule.settled(now, plan);
        return [sent, "settled", now];
      }
      schedule.failed(now, plan, verdict(response));
      continue;
    }
    const plan = schedule.start(now);
    if (!plan) continue;
    sent.push([Math.round(now - began), plan.endpoint]);
    const step = call.script[Math.min(plan.number, call.script.length) - 1];
    if (step) arrivals.push({ at: now + step[1], plan, response: responses[step[0]] });
    arrivals.sort((a, b) => a.at - b.at);
  }
  schedule.giveUp(now);
  return [sent, schedule.refused ? "refused" : schedule.inDoubt ? "unknown" : "not-applied", now];
}

for (const { name, endpoints, more_addresses: more = 0, random, calls } of cases) {
  test(name, () => {
    const health = new Health(endpoints, () => random);
    health.resize(endpoints + more);
    let now = 0;
    for (const call of calls) {
      const began = now + (call.after ?? 0), [sent, result, end] = run(health, call, began);
      assert.deepEqual([sent, result, Math.round(end - began)], [call.sent, call.result, call.ends]);
      now = end;
    }
  });
}

test("responses are classified like the vectors", async () => {
  for (const [name, response] of Object.entries(responses).filter(([, { status }]) => status)) {
    const failure = await classify(response);
    assert.deepEqual({ name, ...failure }, { name, error: failure.error, ...verdict(response) });
  }
});

test("any Retry-After gives a pause of 0 to 24 h", async () => {
  const parts = ["", " ", "-", "4", ".5", "1e9", "9".repeat(400), "Fri, 31 Dec 9999 10:00:07", " GMT", "NaN"];
  for (const text of parts.flatMap((a) => parts.map((b) => a + b))) {
    for (const body of [undefined, { ...responses["too-busy"].body, retry_after_ms: text }]) {
      const { retryAfter } = await classify({ status: 429, headers: { "Retry-After": text }, body });
      assert.ok(retryAfter >= 0 && retryAfter <= DAY_MS, `${text} gave ${retryAfter}`);
    }
  }
});

test("renewals fit 16 KiB", () => {
  for (const resource of ["a", '"'.repeat(512), "🔒".repeat(128)]) {
    const grants = Array.from({ length: 1000 }, (_, i) => ({ resource, token: 1e15 - 1 - i, ttlMs: DAY_MS }));
    const split = api.batches(grants);
    assert.deepEqual(split.flat(), grants);
    const largest = Math.max(...split.map((batch) => Buffer.byteLength(JSON.stringify(api.renew(batch).body))));
    assert.ok(largest > 8192 && largest <= 16384, `${largest} bytes`);
  }
});

test("an idempotency key is the time and 120 random bits", (t) => {
  t.mock.method(Date, "now", () => parseInt("myhz0a09", 36));
  const keys = new Set(Array.from({ length: 100 }, () => api.acquire({ resource: "a" }, 0).idempotencyKey));
  assert.equal(keys.size, 100);
  for (const key of keys) assert.match(key, /^myhz0a09[0-9a-f]{30}$/);
});
