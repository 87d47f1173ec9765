// What is particular to fenced on mysql2. recipes.test.js has the common cases.

import assert from "node:assert/strict";
import test from "node:test";
import { promisify } from "node:util";
import { BadRequest, Evicted, fenced, GuardBusy, OutcomeUnknown, present } from "highwater";
import { TestClient } from "highwater/testing";
import mysql from "mysql2/promise";
import { commitErrors, failNextCommit } from "./commit-errors.js";

let invoices = 0;

/** Runs a test with its own invoice, a lease on it, and two connections. */
function scenario(name, body) {
  test(name, async (t) => {
    const connect = async (options) => {
      const db = await mysql.createConnection({ uri: process.env.MYSQL_URL, ...options });
      t.after(() => db.destroy());
      return db;
    };
    const [db, other] = [await connect(), await connect()];
    const invoice = `Zoë's \\ ? :x ${++invoices}`, resource = `invoices/${invoice}`;
    const newLease = () => new TestClient().takeOver(resource);
    await body({
      db, other, connect, resource, newLease,
      lease: newLease(),
      write: (amount, on = db) => on.query("INSERT INTO payments VALUES (?, ?)", [invoice, amount]),
      async amounts(on = other) {
        const [rows] = await on.query("SELECT amount FROM payments WHERE invoice = ? ORDER BY 1", [invoice]);
        return rows.map((row) => row.amount);
      },
    });
  });
}

/** Resolves once a connection is waiting for a mark. */
async function blocked(observer, { threadId }) {
  const text = "SELECT 1 FROM information_schema.processlist WHERE id = ? AND info LIKE '%fence.high_water%'";
  while (!(await observer.query(text, [threadId]))[0].length);
}

scenario("statements, callbacks and streams work in the callback, and are refused afterwards", async (s) => {
  const uses = await fenced(s.db, s.lease, async (db) => {
    assert.ok(db instanceof s.db.constructor && db.threadId === s.db.threadId && db.connection === db.connection);
    await assert.rejects(fenced(db, s.lease, assert.fail), BadRequest);
    const core = db.connection, again = core.promise(), text = "SELECT 1 AS n";
    const [prepared, withCallback] = [await db.prepare(text), await promisify(core.prepare).call(core, text)];
    const uses = [
      async () => (await db.execute(text))[0],
      async () => (await again.query(text))[0],
      async () => (await prepared.execute())[0],
      () => promisify(withCallback.execute).call(withCallback, []),
      () => promisify(core.query).call(core, text),
      async () => core.query(text).stream().toArray(),
    ];
    for (const use of uses) assert.deepEqual(await use(), [{ n: 1 }]);
    await s.write(1, db);
    return [...uses, () => db.beginTransaction(), () => db.commit(), () => db.rollback()];
  });
  for (const use of uses) await assert.rejects(use, /BadRequest: the fenced block has ended/);
  assert.deepEqual(await s.amounts(s.db), [1]);
});

scenario("an open transaction is refused, and neither committed nor rolled back", async (s) => {
  await s.db.query("CREATE TABLE pending (n int)");
  for (const begin of ["START TRANSACTION", "SET autocommit = 0"]) {
    await s.db.query(begin);
    await s.db.query("INSERT INTO pending VALUES (1)");
    await assert.rejects(fenced(s.db, s.lease, assert.fail), BadRequest);
    await assert.rejects(new TestClient().withLease(s.resource, { seal: s.db }, assert.fail), BadRequest);
    assert.deepEqual((await s.other.query("SELECT n FROM pending"))[0], []);
    assert.deepEqual((await s.db.query("SELECT n FROM pending"))[0], [{ n: 1 }]);
    await s.db.rollback();
  }
  await fenced(s.db, s.lease, () => s.write(1)); // with autocommit off
  assert.deepEqual(await s.amounts(), [1]);
});

scenario("the callback API, a nested block and present are refused", async ({ db, lease }) => {
  await assert.rejects(fenced(db.connection, lease, assert.fail), { name: "BadRequest", message: /\.promise\(\)/ });
  await fenced(db, lease, () => assert.rejects(fenced(db.connection.promise(), lease, assert.fail), BadRequest));
  await assert.rejects(present(db, lease), BadRequest);
});

scenario("a failed statement, the row format and SET TRANSACTION act as in the driver's transaction", async (s) => {
  const db = await s.connect({ rowsAsArray: true, namedPlaceholders: true });
  await fenced(db, s.lease, () => s.write(1, db).then(() => assert.rejects(s.write(1, db), { errno: 1062 })));
  await s.db.query("SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
  await fenced(s.db, s.lease, async () => {
    assert.deepEqual(await s.amounts(s.db), [1]);
    await fenced(db, s.lease, () => s.write(2, db));
    assert.deepEqual(await s.amounts(s.db), [1, 2]);
  });
});

scenario("a callback that ends the transaction gets neither success nor a promise of a rollback", async (s) => {
  for (const statement of ["COMMIT", "ROLLBACK", "START TRANSACTION", "DROP TABLE IF EXISTS absent"]) {
    await assert.rejects(fenced(s.db, s.lease, () => s.db.query(statement)), OutcomeUnknown);
    await assert.rejects(fenced(s.db, s.lease, () => s.db.query(statement).then(() => assert.fail())), OutcomeUnknown);
  }
});

scenario("a block reads the write of a predecessor that it waited for", async (s) => {
  const observer = await s.connect();
  let seen;
  const acknowledged = await fenced(s.db, s.lease, async () => {
    await s.write(1);
    seen = fenced(s.other, s.newLease(), () => s.amounts());
    await blocked(observer, s.other);
    return [1];
  });
  assert.deepEqual(await seen, acknowledged);
});

scenario("concurrent first blocks of one lease all commit", async (s) => {
  const connections = await Promise.all(Array.from({ length: 6 }, () => s.connect()));
  for (let round = 0; round < 10; round++) {
    const lease = s.newLease();
    await Promise.all(connections.map((db, i) => fenced(db, lease, () => s.write(10 * round + i, db))));
  }
  assert.equal((await s.amounts()).length, 60);
});

scenario("a session that ends during a statement is Evicted", async (s) => {
  await assert.rejects(fenced(s.db, s.lease, () => s.write(1).then(() => s.db.query("KILL CONNECTION_ID()"))), Evicted);
  assert.deepEqual(await s.amounts(), []);
});

scenario("a connection whose ROLLBACK fails is closed", async ({ db, lease, write, amounts }) => {
  const query = db.query.bind(db);
  db.query = (text, values) => query(text === "ROLLBACK" ? "KILL QUERY CONNECTION_ID()" : text, values);
  await assert.rejects(fenced(db, lease, () => write(1).then(() => Promise.reject(new RangeError()))), RangeError);
  await assert.rejects(db.commit(), /closed state/);
  assert.deepEqual(await amounts(), []);
});

scenario("a missing or forbidden procedure fails the block, and names the remedy", async (s) => {
  const message = (procedure) => `the guard lacks fence.${procedure}, or this user may not call it; ` +
    'run "highwater fence install" with this user as a --writer';
  const fails = (db, procedure, errno) => assert.rejects(fenced(db, s.lease, () => s.write(1, db)), (error) => {
    assert.deepEqual([error.name, error.message, error.cause.errno], ["HighwaterError", message(procedure), errno]);
    return true;
  });
  await s.db.query("CREATE USER partial@localhost");
  await s.db.query("GRANT ALL ON shop.* TO partial@localhost");
  // Another host name makes it another database, for which no check for lost triggers has passed.
  const connect = (user) => s.connect({ uri: process.env.MYSQL_URL.replace("root@localhost", `${user}@partial`) });
  await fails(await connect("partial"), "take_over", 1370);
  const [routines] = await s.db.query("SELECT routine_type AS type, routine_name AS name FROM information_schema.routines " +
    "WHERE routine_schema = 'fence' AND routine_name <> 'check_tables'");
  for (const { type, name } of routines) await s.db.query(`GRANT EXECUTE ON ${type} fence.${name} TO partial@localhost`);
  await fails(await connect("partial"), "check_tables", 1370);

  const root = await connect("root"), { query } = root;
  for (const procedure of ["take_over", "check_tables"]) {
    root.query = (text, values) => query.call(root, text.replace(`fence.${procedure}`, "fence.absent"), values);
    await fails(root, procedure, 1305);
  }
  assert.deepEqual(await s.amounts(), []);
});

scenario("a foreign lock makes the guard busy, and a cancelled seal closes its connection", async (s) => {
  await fenced(s.db, s.lease, () => {});
  await s.other.beginTransaction();
  await s.other.query("SELECT token FROM fence.high_water WHERE resource = ? FOR UPDATE", [s.resource]);
  await assert.rejects(fenced(s.db, s.newLease(), assert.fail), GuardBusy);

  const client = new TestClient({ timeoutMs: 60000 }), shutdown = new AbortController();
  const job = client.withLease(s.resource, { seal: s.db, signal: shutdown.signal }, assert.fail);
  await blocked(s.other, s.db);
  shutdown.abort();
  await assert.rejects(job, { name: "AbortError" });
  assert.equal(await client.get(s.resource), undefined);
  await assert.rejects(s.db.query("DO 0"), /closed state/);
});

scenario("of the shared table's commit errors, only a deadlock or an outdated snapshot is a rollback", async (s) => {
  for (const [amount, { state, number, unknown }] of commitErrors("mysql").entries()) {
    const error = Object.assign(new Error(String(number)), { sqlState: state, errno: number });
    failNextCommit(s.db, error, unknown);
    const expected = !unknown && [1020, 1213].includes(number) ? error : OutcomeUnknown;
    await assert.rejects(fenced(s.db, s.lease, () => s.write(amount)), expected);
  }
});
