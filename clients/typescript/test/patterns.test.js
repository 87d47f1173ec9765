// Runs the recipes from the page that the argument names, on a real cluster.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import test from "node:test";
import { BadRequest, Client, Evicted, fenced, LeaseLost, Unavailable } from "highwater";
import { TestClient } from "highwater/testing";

const blocks = [...readFileSync(process.argv[2], "utf8").matchAll(/```ts\n(.*?)```/gs)].map((match) => match[1]);
const file = new URL("recipe-patterns.ts", import.meta.url);
writeFileSync(file, blocks.filter((block) => block.includes("export async function")).join(""));
const { campaign, findLeader, withBoth } = await import(file);
const newClient = () => new Client({ timeoutMs: 60000 });

test("one candidate leads at a time, and the others can find it", async () => {
  const observer = newClient(), terms = new EventTarget(), candidates = new Map();
  const nextLeader = async () => (await once(terms, "leads"))[0].address;
  assert.equal(await findLeader(observer), undefined);
  let elected = nextLeader();
  for (const address of ["a:80", "b:80"]) {
    const stop = new AbortController();
    const running = campaign(newClient(), address, stop.signal, async (lease) => {
      terms.dispatchEvent(Object.assign(new Event("leads"), { address }));
      await once(lease.signal, "abort");
    });
    candidates.set(address, () => (stop.abort(), running));
  }
  const first = await elected;
  assert.equal(await findLeader(observer), first);

  const queue = `${process.env.HIGHWATER_ENDPOINTS}/v1/queues/leaders/scheduler`;
  while (!(await (await fetch(queue)).json()).waiters.length);
  elected = nextLeader();
  execFileSync("highwater", ["revoke", "leaders/scheduler"], { stdio: "pipe" });
  const second = await elected;
  assert.notEqual(second, first);
  assert.equal(await findLeader(observer), second);

  elected = nextLeader();
  await candidates.get(second)();
  assert.equal(await elected, first, "a deposed leader campaigns again");
  await candidates.get(first)();
  assert.equal(await findLeader(observer), undefined);
});

test("transfers in opposite directions neither deadlock nor overlap", async () => {
  let active = 0;
  const transfers = [["accounts/7", "accounts/9"], ["accounts/9", "accounts/7"], ["accounts/7", "accounts/7"]];
  await Promise.all(transfers.map(async (names) => {
    const client = newClient();
    for (let round = 0; round < 10; round++) {
      await withBoth(client, ...names, {}, async (leases) => {
        assert.equal(++active, 1);
        assert.deepEqual(leases.map((lease) => lease.resource), [...new Set(names)].sort());
        await client.get(names[0]);
        active--;
      });
    }
  }));
});

test("a leader whose transaction is evicted campaigns again", async () => {
  const stop = new AbortController();
  let terms = 0;
  await campaign(new TestClient(), "a:80", stop.signal, (lease) => {
    if (++terms === 1) throw new Evicted("evicted", lease);
    stop.abort();
  });
  assert.equal(terms, 2);
});

test("work does not start if the first lease is lost during the second wait", async () => {
  const client = new TestClient();
  client.takeOver("b");
  const both = assert.rejects(withBoth(client, "a", "b", {}, assert.fail), LeaseLost);
  while (!await client.get("a"));
  await new Promise(setImmediate);
  client.takeOver("a");
  client.revoke("b");
  await both;
});

test("a cancelled acquire starts no minimum hold", async (t) => {
  const stop = new AbortController(), original = globalThis.fetch;
  t.mock.method(globalThis, "fetch", (url, options) => {
    if (stop.signal.aborted) return original(url, options);
    setImmediate(() => stop.abort()); // the network has swallowed this request
    return once(options.signal, "abort").then(() => Promise.reject(options.signal.reason));
  });
  const client = newClient(), options = { minHoldMs: 3600000 };
  await assert.rejects(client.withLease("cron/lost", { ...options, signal: stop.signal }, assert.fail), { name: "AbortError" });
  assert.equal(await client.withLease("cron/lost", options, () => "ran"), "ran");
});

test("a reservation needs a TTL, and its token is no lease", async () => {
  const client = new TestClient();
  await assert.rejects(client.reserve("a", {}), { name: "BadRequest", message: /ttlMs/ });
  const token = await client.reserve("a", { ttlMs: 60000 });
  await assert.rejects(fenced({ query: assert.fail }, token, assert.fail), BadRequest);
});

test("a limit that passes during the seal is not followed by another wait", async () => {
  const client = new TestClient();
  let seals = 0;
  const seal = (lease) => (seals++, lease.signal.aborted || once(lease.signal, "abort"));
  const job = client.withLease("a", { waitMs: Infinity, maxHoldMs: 20, seal }, assert.fail);
  await assert.rejects(job, (error) => error instanceof Unavailable && error.message.includes("maxHoldMs"));
  assert.ok(seals <= 1);
  assert.equal(await client.get("a"), undefined);
});
