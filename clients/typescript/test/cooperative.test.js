// The helpers on a table that a job shares. test/clients/scenarios/cooperative_test.go provides the servers.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import test from "node:test";
import { Evicted, fenced, present, StaleToken } from "highwater";
import { TestClient } from "highwater/testing";
import mysql from "mysql2/promise";
import pg from "pg";

const drivers = {
  async postgres(t) {
    const db = new pg.Client(process.env.POSTGRES_URL);
    await db.connect();
    t.after(() => db.end());
    return db;
  },
  async mysql(t) {
    const db = await mysql.createConnection(process.env.MYSQL_URL);
    t.after(() => db.destroy());
    await db.query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"); // or the UPDATE itself would lock a gap
    return db;
  },
};

for (const [name, connect] of Object.entries(drivers)) {
  test(`${name}: a stalled holder blocks no insert, and is evicted and then rejected`, async (t) => {
    const [frozen, db, invoice] = [await connect(t), await connect(t), randomUUID()];
    const add = (amount) => (on) =>
      on.query(`UPDATE payments SET amount = amount + ${amount} WHERE invoice = '${invoice}'`);
    const stalled = new TestClient().takeOver("billing");
    await db.query(`INSERT INTO payments VALUES ('${invoice}', 100)`);

    await assert.rejects(fenced(frozen, stalled, async () => {
      await add(1000)(frozen);
      await db.query(`INSERT INTO payments VALUES ('${randomUUID()}', 1)`);
      const successor = new TestClient({ timeoutMs: 60000 });
      await successor.withLease("billing", { seal: db }, (lease) => fenced(db, lease, add(7)));
      await add(1000)(frozen);
    }), Evicted);
    await assert.rejects(fenced(db, stalled, add(1000)), StaleToken);

    const result = await db.query(`SELECT amount FROM payments WHERE invoice = '${invoice}'`);
    assert.deepEqual(result.rows ?? result[0], [{ amount: 107 }]);
  });
}

test("present accepts the newest token, and rejects an older one", async (t) => {
  const db = await drivers.postgres(t), stalled = new TestClient().takeOver("billing");
  await db.query("BEGIN");
  await present(db, new TestClient().takeOver("billing"));
  await db.query("COMMIT AND CHAIN");
  await assert.rejects(present(db, stalled), StaleToken);
});
