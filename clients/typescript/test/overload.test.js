// Counts the requests and results of clients whose cluster is slow, full or silent.

import assert from "node:assert/strict";
import test from "node:test";
import { advanceTo, never, now, refusal, simulate, sleep } from "./simulation.js";

const FOREVER = { waitMs: Infinity };
const times = (length, make) => Array.from({ length }, (_, i) => make(i));
const atMost = (got, most) => assert.ok(got <= most, `got ${got}, want at most ${most}`);

/** Returns an object that gets the call's result and the time of its end. */
function track(call) {
  const outcome = {};
  call.then(() => "ok", (error) => error.name).then((result) => Object.assign(outcome, { result, at: now }));
  return outcome;
}

const results = (calls) => [...new Set(calls.map(({ result }) => result))].sort();

/** Returns a node at which each attempt of a wait ends the previous one. */
function queue() {
  let previous;
  return () => new Promise((resolve) => {
    previous?.(refusal(409, "lease-held", { reason: "wait-again", queue_position: 1 }));
    previous = resolve;
  });
}

for (const [rate, served, want] of [[70, 68, ["ok"]], [200, 100, ["Unavailable", "ok"]]]) {
  test(`a slow disk serves ${served} of ${rate} calls a second, and leaves none in doubt`, async () => {
    const { client, requests } = simulate(() => sleep(now < 20000 ? 1200 : 5));
    const slow = client({ timeoutMs: 4000 }), calls = [];
    while (now < 26000) {
      calls.push(...times(rate / 10, () => track(slow.next("ids"))));
      await advanceTo(now + 100);
    }
    atMost(12 * served, calls.filter(({ result, at }) => result === "ok" && at >= 8000 && at < 20000).length);
    assert.deepEqual([results(calls), results(calls.slice(-rate))], [want, ["ok"]]);
    atMost(requests.length, 1.1 * calls.length);
  });
}

test("a turn of the event loop starts few waits", async () => {
  const { client, requests } = simulate(never), waiting = client(), batches = [];
  times(32, (i) => track(waiting.withLease(`r${i}`, FOREVER, never)));
  for (let sent = 0; sent < 32; sent = requests.length) {
    await new Promise(setImmediate);
    batches.push(requests.length - sent);
  }
  atMost(Math.max(...batches), 8); // this loop's turn can come before or after the client's
});

test("a client stops hedging once it has seen a slow response", async () => {
  const { client, requests } = simulate(() => sleep(3000)), slow = client();
  for (let i = 0; i < 10; i++) await Promise.all([slow.next("ids"), advanceTo(now + 4000)]);
  assert.equal(requests.length, 13); // two hedges of the first call, and one after 30 s
});

test("2,000 leases are renewed and released on 64 connections while the disk is slow", async () => {
  let released = 0;
  const nodes = simulate(async ({ op, body }) => {
    await sleep(now < 5000 ? 60 : 3000);
    if (op === "release") released += body.operations?.length ?? 1;
  });
  const client = nodes.client(), finished = sleep(30000);
  const holds = times(2000, (i) => track(client.withLease(`r${i}`, {}, () => finished)));
  await advanceTo(34000);
  assert.deepEqual([results(holds), released], [["ok"], 2000]);
  atMost(nodes.mostOpen, 64);
});

test("stalled waits and polls leave file descriptors for renewals and releases", async () => {
  const nodes = simulate(({ name }) => (name?.startsWith("taken") ? never() : sleep(5)), 256);
  const client = nodes.client({ endpoints: "http://n1.invalid", timeoutMs: 60000 });
  const hold = track(client.withLease("held", { ttlMs: 8000 }, () => sleep(30000)));
  times(300, (i) => track(client.withLease(`taken${i}`, FOREVER, assert.fail)));
  await advanceTo(30100);
  assert.equal(hold.result, "ok");
  atMost(nodes.mostOpen, 160);
});

test("a renewal is not abandoned while it can save the lease", async () => {
  let renewals = 0;
  const { client } = simulate(({ op }) => (op !== "renew" ? sleep(5) : renewals++ ? never() : sleep(4500)));
  const hold = track(client().withLease("a", { ttlMs: 8000 }, () => sleep(8000)));
  await advanceTo(8100);
  assert.equal(hold.result, "ok");
});

test("attempts that no node can still respond to are closed", async () => {
  const nodes = simulate(never);
  track(nodes.client({ timeoutMs: 3600000 }).next("ids"));
  await advanceTo(120000);
  atMost(nodes.mostOpen, 7);
});

test("acquires that are cancelled in the client's queue send nothing", async () => {
  const { client, requests } = simulate(() => sleep(100)), closed = client();
  const calls = times(100, (i) => track(closed.withLease(`r${i}`, {}, assert.fail)));
  closed.close();
  await advanceTo(3000);
  assert.deepEqual(results(calls), ["ClientClosed"]);
  assert.equal(new Set(requests.filter(({ op }) => op === "acquire").map(({ name }) => name)).size, 32);
});

test("a write that is not sent still yields to the event loop", async () => {
  const { client, requests } = simulate(({ op }) => sleep(op === "acquire" ? 5 : 2000));
  const hurried = client({ timeoutMs: 1000 });
  track(hurried.withLease("a", {}, never));
  await advanceTo(12000);
  const [, shed] = times(2, () => track(hurried.next("ids")));
  await advanceTo(14000);
  assert.deepEqual(shed, { result: "Unavailable", at: 12001 });
  assert.equal(requests.filter(({ op }) => op === "next").length, 1);
});

test("Retry-After of a node or a proxy is obeyed, with jitter", async () => {
  const headers = { "retry-after": "4" };
  for (const response of [refusal(503, "no-leader", { applied: "no" }, headers), { status: 429, headers }]) {
    const { client, requests } = simulate(() => response);
    const calls = times(20, () => track(client({ endpoints: "http://n1.invalid" }).next("ids")));
    await advanceTo(10000);
    assert.deepEqual([results(calls), requests.length], [["Unavailable"], 3 * 20]);
    atMost(4000, requests[20].at);
    atMost(500, requests[39].at - requests[20].at);
  }
});

test("a wait skips a node that is at its limit", async () => {
  const { client } = simulate(({ node }) => (node === "n1" ? refusal(429, "too-busy") : undefined));
  const wait = track(client().withLease("a", FOREVER, () => {}));
  await advanceTo(100);
  assert.equal(wait.result, "ok");
});

test("a waiter's place expires soon after a refresh is due", async () => {
  const DAY_MS = 86400000;
  const { client, requests } = simulate(queue());
  track(client().withLease("a", FOREVER, assert.fail));
  await advanceTo(2500);
  assert.deepEqual(requests.map(({ body }) => body.wait_ms), [7000, DAY_MS, 7000]);
});

test("a waiter whose token has expired fails at its next refresh", async () => {
  const wait = queue();
  const nodes = simulate(() => (now < 2500 ? wait() : refusal(401, "unauthenticated")));
  const call = track(nodes.client().withLease("a", FOREVER, assert.fail));
  await advanceTo(3010); // it first tries the other endpoints
  assert.deepEqual([call.result, nodes.open], ["Unauthenticated", 0]);
});
