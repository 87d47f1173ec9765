// What only TestClient does. test/clients/scenarios/behaviour_test.go compares it with the real client.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import test from "node:test";
import { fenced, LeaseLost } from "highwater";
import { TestClient } from "highwater/testing";

test("a takeover tells the holder at once, and comes before the waiters", async () => {
  const client = new TestClient();
  const order = [];
  let waiters, rival;
  await assert.rejects(client.withLease("a", {}, (lease) => {
    waiters = [1, 2, 3].map((n) => client.withLease("a", { waitMs: Infinity }, () => order.push(n)));
    rival = client.takeOver("a");
    order.push(lease.signal.aborted ? "told" : "not told");
  }), LeaseLost);
  assert.equal((await client.get("a")).token, rival.token);
  client.revoke("a");
  assert.throws(() => rival.check(), /revoked/);
  await Promise.all(waiters);
  assert.deepEqual(order, ["told", 1, 2, 3]);
  assert.throws(() => client.revoke("a"), { code: "not-held" });
});

test("a takeover in the statement after withLease ends its lease", async () => {
  const client = new TestClient();
  const job = client.withLease("a", {}, (lease) => assert.throws(() => lease.check(), LeaseLost));
  client.takeOver("a");
  await assert.rejects(job, LeaseLost);
});

test("a rival in a slot has its number", () => {
  const names = ["ledger/0", "ledger/1023", "ledger/1024", "ledger/01", "7"];
  const slots = names.map((name) => new TestClient().takeOver(name).slot);
  assert.deepEqual(slots, [0, 1023, undefined, undefined, undefined]);
});

test("sequences start above those of earlier clients, and above a 32-bit column", async () => {
  const { first, last } = await new TestClient().nextRange("ids", 100000);
  assert.ok(first > 2 ** 32 && await new TestClient().next("ids") > last);
});

test("a cancelled wait leaves the queue", async () => {
  const client = new TestClient();
  const shutdown = new AbortController();
  client.takeOver("a");
  const waiter = client.withLease("a", { waitMs: Infinity, signal: shutdown.signal }, assert.fail);
  shutdown.abort("stop");
  await assert.rejects(waiter, (reason) => reason === "stop");
  client.revoke("a");
  assert.equal(await client.get("a"), undefined);
});

test("a wait behind the rival does not keep the process alive", () => {
  const script = `const client = new (require("highwater/testing").TestClient)();
    client.takeOver("a");
    client.withLease("a", { waitMs: Infinity }, () => {});
    setImmediate(() => { console.log(process.getActiveResourcesInfo().includes("Timeout")); process.exit(); })`;
  const options = { cwd: new URL(".", import.meta.url), encoding: "utf8" };
  assert.match(execFileSync(process.execPath, ["--input-type=commonjs", "-e", script], options), /false/);
});

test("tokens grow between runs, whatever the test does to the date and the settings", () => {
  const script = `Date.now = () => 4e12;
    console.log(new (require("highwater/testing").TestClient)().takeOver("a").token)`;
  const options = { cwd: new URL(".", import.meta.url), env: { HIGHWATER_ENDPOINTS: "?", HIGHWATER_TLS_CA: "?" } };
  const run = () => Number(execFileSync(process.execPath, ["--input-type=commonjs", "-e", script], options));
  const tokens = [run(), run(), new TestClient().takeOver("a").token, Date.now() / 1000 * 2 ** 18];
  assert.ok(tokens.every((token, i) => i === 0 || token > tokens[i - 1]), String(tokens));
});

test("fenced accepts a stub for the database", async () => {
  const stub = { query: async () => ({ rows: [] }) };
  assert.equal(await fenced(stub, new TestClient().takeOver("a"), () => "result"), "result");
});

test("a request does not visit the other leases", async (t) => {
  const client = new TestClient();
  for (let i = 0; i < 100; i++) await client.reserve(`other/${i}`, { ttlMs: 3_600_000 });
  const visits = [Symbol.iterator, "entries", "keys", "values", "forEach"].map((name) => t.mock.method(Map.prototype, name));
  await client.withLease("a", { minHoldMs: 1000 }, () => client.get("a"));
  const sizes = visits.flatMap(({ mock }) => mock.calls.map((call) => call.this.size));
  assert.deepEqual(sizes.filter((size) => size >= 100), []);
});

for (const [type, load] of Object.entries({ commonjs: "require", module: "await import" })) {
  test(`Sinon's fake timers do not end a lease, through ${load}`, () => {
    const script = `const { TestClient } = ${load}("highwater/testing"), sinon = ${load}("sinon");
      const clock = (sinon.default ?? sinon).useFakeTimers();
      const client = new TestClient();
      client.withLease("a", { maxHoldMs: 600_000 }, async (lease) => {
        clock.tick(3_600_000);
        lease.check();
        console.log((await client.get("a")).token === lease.token);
      })`;
    const options = { cwd: new URL(".", import.meta.url), encoding: "utf8" };
    assert.match(execFileSync(process.execPath, [`--input-type=${type}`, "-e", script], options), /true/);
  });
}

test("work that was told to stop is no success of its run", async () => {
  const client = new TestClient(), stop = new AbortController();
  const stopped = client.runOnce("a", "today", { waitMs: 60000, signal: stop.signal }, () => stop.abort());
  await assert.rejects(stopped, { name: "AbortError" });
  await assert.rejects(client.runOnce("a", "today", { waitMs: 60000, minHoldMs: 1 }, assert.fail), /minHoldMs/);
  assert.equal(await client.runOnce("a", "today", { waitMs: 60000 }, () => undefined), true);
});
