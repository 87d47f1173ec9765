// Queueing again, sealing, the wait room and closing, against the cluster in memory.

import assert from "node:assert/strict";
import { once } from "node:events";
import test from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { GuardBusy, LeaseHeld, LeaseLost, StaleToken, TooBusy, Unavailable } from "highwater";
import { TestClient } from "highwater/testing";

const FOREVER = { waitMs: Infinity };

/** Returns a client whose requests of one kind fail with the given errors first. */
function failing(matches, ...errors) {
  const client = new TestClient(), { cluster } = client, send = cluster.send.bind(cluster);
  cluster.send = (request, options) =>
    errors.length && matches(request) ? Promise.reject(errors.shift()) : send(request, options);
  return client;
}

const isAcquire = ({ idempotencyKey }) => idempotencyKey;

test("a wait continues if its grant has ended or its waiter was dropped", async () => {
  for (const errors of [[new LeaseLost("abandoned")], [new LeaseHeld("dropped"), new LeaseHeld("withdrawn")]]) {
    assert.equal(await failing(isAcquire, ...errors).withLease("a", { waitMs: 60000 }, () => "ran"), "ran");
  }
});

test("too-busy ends a new wait, but not the return of a dropped waiter", async () => {
  const dropped = new LeaseHeld("dropped"), busy = new TooBusy("busy");
  await assert.rejects(failing(isAcquire, busy).withLease("a", FOREVER, assert.fail), TooBusy);
  assert.equal(await failing(isAcquire, dropped, busy, busy, busy).withLease("a", FOREVER, () => "ran"), "ran");
});

test("without time left, a grant that has ended is no loss", async () => {
  const client = failing(isAcquire, new LeaseLost("abandoned"));
  await assert.rejects(client.withLease("a", {}, assert.fail), { name: "Unavailable", message: /before it could/ });
});

test("a wait continues if its grant cannot be renewed", async () => {
  const client = failing(({ path }) => path === "/v1/batch", new Unavailable("outage"));
  const { cluster } = client, grant = cluster.grant.bind(cluster);
  let grants = 0;
  cluster.grant = (...args) => Object.assign(grant(...args), !grants++ && { remaining_ms: 1 });
  assert.equal(await client.withLease("a", FOREVER, () => grants), 2);
});

test("a lease that ends during its seal queues again", async () => {
  for (const result of [() => {}, () => Promise.reject(new StaleToken("stale"))]) {
    const client = new TestClient(), sealed = [];
    const seal = async ({ token }) => {
      if (sealed.push(token) > 1) return;
      client.revoke("a");
      await result();
    };
    assert.equal(await client.withLease("a", { ...FOREVER, seal }, ({ token }) => token), sealed[1]);
  }
});

test("a failed seal releases the lease, and the callback does not run", async () => {
  const client = new TestClient();
  for (const error of [new RangeError(), new StaleToken("the mark is above the cluster's tokens")]) {
    const options = { ...FOREVER, seal: () => Promise.reject(error) };
    await assert.rejects(client.withLease("a", options, assert.fail), (thrown) => thrown === error);
    assert.equal(await client.get("a"), undefined);
  }
  for (const seal of [() => {}, "postgres://db", {}, null]) {
    await assert.rejects(client.withLease("a", { seal }, assert.fail), { name: "BadRequest", message: /^seal / });
  }
});

test("a seal that hangs ends with the signal, the client or the time limit, and the lease is released", async () => {
  for (const name of ["AbortError", "ClientClosed", "Unavailable"]) {
    const client = new TestClient({ timeoutMs: name === "Unavailable" ? 100 : 86_400_000 });
    const shutdown = new AbortController();
    let sealing;
    const seal = (lease) => new Promise(() => {
      sealing = lease;
      if (name === "AbortError") shutdown.abort();
      if (name === "ClientClosed") client.close();
    });
    await assert.rejects(client.withLease("a", { seal, signal: shutdown.signal }, assert.fail), { name });
    assert.ok(sealing.signal.aborted);
    assert.throws(() => client.revoke("a"), { code: "not-held" });
  }
});

test("a busy guard is tried again until the time is up", async () => {
  const busy = () => Promise.reject(new GuardBusy("busy", { resource: "a" }));
  let seals = 0;
  assert.equal(await new TestClient().withLease("a", { seal: async () => ++seals > 2 || busy() }, () => seals), 3);
  await assert.rejects(new TestClient({ timeoutMs: 100 }).withLease("a", { seal: busy }, assert.fail), GuardBusy);
});

test("waits beyond 32 stay in the process, in order, with their own limits and signals", async () => {
  const client = new TestClient(), order = [], quit = new AbortController();
  client.takeOver("a");
  const wait = (n) => client.withLease("a", FOREVER, () => order.push(n));
  const waits = Array.from({ length: 40 }, (_, n) => wait(n));
  const quitter = client.withLease("a", { ...FOREVER, signal: quit.signal }, assert.fail);
  waits.push(wait(40));
  await assert.rejects(client.withLease("a", { waitMs: 1 }, assert.fail), ({ problem }) =>
    problem.holder === "rival" && problem.queue_length === 32);
  quit.abort("quit");
  await assert.rejects(quitter, (reason) => reason === "quit");
  client.revoke("a");
  await Promise.all(waits);
  assert.deepEqual(order, [...waits.keys()]);
});

test("a free name is granted while other names have all places", async () => {
  const client = new TestClient();
  client.acquirer.room.places = 1;
  client.takeOver("a");
  client.takeOver("b");
  const [a, b] = ["a", "b"].map((name) => client.withLease(name, FOREVER, () => name));
  assert.equal(await client.withLease("free", FOREVER, () => "ran"), "ran");
  client.revoke("b");
  assert.equal(await b, "b");
  client.revoke("a");
  assert.equal(await a, "a");
});

test("a long line leaves places for other names", async () => {
  const client = new TestClient(), queued = (name) =>
    client.withLease(name, {}, assert.fail).catch(({ problem }) => problem.queue_length);
  client.acquirer.room.places = 4;
  client.takeOver("a");
  client.takeOver("b");
  const waits = [..."aaaaab"].map((name) => client.withLease(name, FOREVER, () => name));
  await settle();
  const lengths = [await queued("a"), await queued("b")];
  client.revoke("a");
  client.revoke("b");
  await Promise.all(waits);
  assert.deepEqual(lengths, [3, 1]);
});

test("close ends waits and later calls, interrupts callbacks, and leaves no timer", async () => {
  const client = new TestClient(), closed = { name: "ClientClosed", code: "closed" };
  const holder = client.withLease("a", {}, ({ signal }) => once(signal, "abort").then(() => "stopped"));
  const waits = Array.from({ length: 40 }, () => client.withLease("a", { waitMs: 60000 }, assert.fail));
  await settle();
  client.close();
  await Promise.all([...waits, client.next("ids")].map((call) => assert.rejects(call, closed)));
  assert.equal(await holder, "stopped");
  assert.deepEqual([client.renewer.timer, client.cluster.live("a")], [undefined, undefined]);
});
