// Takes the client through its main paths on any runtime, with postgres.js or Bun's own SQL client.
// The argument names the page with Bun's recipe.

import assert from "node:assert/strict";
import { env, versions } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, LeaseHeld, present, StaleToken } from "highwater";
import { fenced } from "highwater/drizzle";
import { TestClient } from "highwater/testing";
import postgres from "postgres";

async function withDrizzleOnBun() {
  const db = (await import("drizzle-orm/bun-sql")).drizzle(env.POSTGRES_URL), { bun } = versions;
  const [old, lease] = [new TestClient().takeOver("invoices/drizzle"), new TestClient().takeOver("invoices/drizzle")];
  const pay = (tx) => tx.execute("INSERT INTO payments VALUES ('drizzle', 1)");
  await fenced(db, lease, pay);
  await assert.rejects(fenced(db, old, pay), StaleToken);
  await assert.rejects(fenced(db, lease, (tx) => pay(tx).catch(() => {})), /rolled back/);
  versions.bun = "1.4.3";
  await assert.rejects(fenced(db, lease, assert.fail), /Bun 1\.4\.4 or later/);
  versions.bun = bun;
  await db.$client.end();
}

async function onBun() {
  const recipe = await (await import("./recipes.js")).load("bun"), { bun } = versions;
  versions.bun = "1.4.3";
  await assert.rejects(recipe(env.POSTGRES_URL, 2), /requires Bun 1\.4\.4/);
  versions.bun = bun;
  await withDrizzleOnBun();
  return recipe(env.POSTGRES_URL, 2);
}

const { db, guarded } = versions.bun ? await onBun() : {
  db: postgres(env.POSTGRES_URL),
  guarded: (lease, work) => db.begin((tx) => present(tx, lease).then(() => work(tx))),
};
const options = { ttlMs: 6000, waitMs: 60000, seal: (lease) => guarded(lease, () => {}) };

for (const useFetch of [true, false]) {
  const client = new Client({ useFetch, timeoutMs: 60000 });
  const invoice = String(await client.next("invoices")), resource = `invoices/${invoice}`;
  const pay = (lease, amount) => guarded(lease, (tx) => tx`INSERT INTO payments VALUES (${invoice}, ${amount})`);
  let successor;
  const old = await client.withLease(resource, options, async (lease) => {
    await assert.rejects(client.withLease(resource, {}, assert.fail), LeaseHeld);
    successor = client.withLease(resource, options, (next) => pay(next, 2));
    for (const { grant } = lease; lease.grant === grant; lease.check()) await sleep(50); // until a renewal
    await pay(lease, 1);
    return lease;
  });
  await successor;
  await assert.rejects(pay(old, 3), StaleToken);
  const rows = await db`SELECT amount FROM payments WHERE invoice = ${invoice} ORDER BY 1`;
  assert.deepEqual(Array.from(rows, (row) => row.amount), [1, 2]);
  client.close();
}

// A task that outlives its transaction must not run a statement.
const [late] = await db.begin((tx) => [() => tx`SELECT 1`]);
await assert.rejects(async () => await late());

// A transaction whose session has ended must not continue on another connection.
let evicted;
await assert.rejects(db.begin(async (tx) => {
  evicted = tx;
  await tx`SELECT pg_terminate_backend(pg_backend_pid())`;
}));
await db.begin(() => db.begin(() => {})); // makes the pool replace the connection
await assert.rejects(async () => await evicted.unsafe("SELECT 1"));
await db.end();
console.log("ok");
