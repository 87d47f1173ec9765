// fenced and present against the real guard. test/clients/scenarios/typescript_test.go provides the servers.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import test from "node:test";
import { promisify } from "node:util";
import { BadRequest, Client, Evicted, fenced, GuardBusy, OutcomeUnknown, present, StaleToken } from "highwater";
import { TestClient } from "highwater/testing";
import pg from "pg";
import { commitErrors, failNextCommit } from "./commit-errors.js";

const { POSTGRES_URL, PGBOUNCER_URL } = process.env;
const kit = new TestClient();
let invoices = 0;

const wrap = (db) => ({ query: (text, values) => db.query(text, values) });
const fail = () => Promise.reject(new RangeError());
const ended = (db) => new Promise((resolve) => db.on("end", resolve)); // events.once would listen for errors

/** Runs a test with its own invoice, a lease on it, and a connection. */
function scenario(name, body, invoice = String(++invoices)) {
  test(name, async () => {
    const opened = [];
    const connect = async (url = POSTGRES_URL) => {
      const db = new pg.Client(url);
      await db.connect();
      opened.push(db);
      return db;
    };
    const [db, admin] = [await connect(), await connect()];
    const resource = `invoices/${invoice}`;
    try {
      await body({
        db, admin, connect, resource,
        lease: kit.takeOver(resource),
        write: (amount, on = db) => on.query("INSERT INTO payments VALUES ($1, $2)", [invoice, amount]),
        async expectAmounts(...expected) {
          const { rows } = await admin.query("SELECT amount FROM payments WHERE invoice = $1 ORDER BY 1", [invoice]);
          assert.deepEqual(rows.map((row) => row.amount), expected);
        },
      });
    } finally {
      for (const db of opened) void db.end();
    }
  });
}

/** Runs a scenario on a node-postgres client, and on an object that only forwards to one. */
function eitherWay(name, body) {
  scenario(name, (s) => body({ ...s, connection: s.db }));
  scenario(`${name}, through a wrapper`, (s) => body({ ...s, connection: wrap(s.db) }));
}

scenario("a tracer that wraps query inside a block serves the commit and later users, but no late task", async (s) => {
  const replace = [
    (db, value) => db.query = value,
    (db, value) => Object.defineProperty(db, "query", { value, configurable: true, writable: true }),
  ];
  for (const [amount, install] of replace.entries()) {
    const connection = await s.connect(), traced = [];
    const late = await fenced(connection, s.lease, async (db) => {
      const query = db.query.bind(db);
      install(db, async (text, values) => {
        await traced.push(text); // a tracer may wait before it forwards the call
        return query(text, values);
      });
      await s.write(amount, db);
      return [() => db.query("SELECT 1"), () => query("SELECT 1")];
    });
    for (const use of late) await assert.rejects(use, BadRequest);
    await connection.query("SELECT 2");
    assert.match(traced.join(), /^INSERT.*COMMIT,SELECT 2$/);
  }
  await fenced(s.db, s.lease, (db) => {
    const { query } = db;
    db.query = assert.fail;
    db.query = query;
  });
  assert.equal(s.db.query, pg.Client.prototype.query);
  await s.expectAmounts(0, 1);
});

scenario("a real cluster's revoked token is stale, and the error shows the mark", async (s) => {
  const client = new Client({ timeoutMs: 60000 });
  const hour = { ttlMs: 3600000 };
  await assert.rejects(client.withLease(s.resource, hour, async (old) => {
    await fenced(s.db, old, () => s.write(1));
    execFileSync("highwater", ["revoke", old.resource], { stdio: "pipe" });
    const mark = await client.withLease(s.resource, hour, (next) => fenced(s.db, [next], () => next.token));
    await assert.rejects(fenced(s.db, old, () => s.write(2)), {
      name: "StaleToken", resource: s.resource, token: old.token, highWater: mark, message: new RegExp(`is ${mark}`),
    });
    assert.ok(old.signal.aborted);
  }), StaleToken);
  await s.expectAmounts(1);
});

eitherWay("fenced commits or rolls back", async ({ connection, db, lease, write, expectAmounts }) => {
  await fenced(connection, lease, () => write(1));
  await assert.rejects(fenced(connection, lease, () => write(2).then(fail)), RangeError);
  await assert.rejects(fenced(connection, lease, () => write("x").catch(() => {})), /rolled back/);
  await assert.rejects(write(3), { code: "TF002" });
  await expectAmounts(1);
  assert.equal(db.listenerCount("error"), connection === db ? 1 : 0);
});

eitherWay("the result is true if the callback ends the transaction", async (s) => {
  const ending = (amount, statement, then) =>
    fenced(s.connection, s.lease, () => s.write(amount).then(() => s.db.query(statement)).then(then));
  await ending(1, "COMMIT");
  await assert.rejects(ending(2, "ROLLBACK"), /rolled back/);
  await assert.rejects(ending(3, "COMMIT", fail), OutcomeUnknown);
  await s.expectAmounts(1, 3);
});

scenario("a callback that rolls back and throws keeps its error", async ({ db, lease, write, expectAmounts }) => {
  await assert.rejects(fenced(db, lease, () => write(1).then(() => db.query("ROLLBACK")).then(fail)), RangeError);
  await expectAmounts();
});

eitherWay("the callback's connection refuses every form of statement afterwards", async (s) => {
  const lent = await fenced(s.connection, s.lease, (db) => ({ db, query: db.query }));
  await assert.rejects(lent.db.query("SELECT 1"), /BadRequest: the fenced block has ended/);
  await assert.rejects(lent.query("SELECT 1"), BadRequest);
  await assert.rejects(promisify(lent.db.query)("SELECT $1", [1]), BadRequest);
  assert.ok(await new Promise((callback) => lent.db.query({ text: "SELECT 1", callback })) instanceof BadRequest);
  assert.throws(() => lent.db.query(new pg.Query("SELECT 1")), BadRequest);
  await assert.rejects(fenced(lent.db, s.lease, assert.fail), BadRequest);
  await fenced(s.connection, s.lease, async (db) => {
    await assert.rejects(s.write(1, lent.db), BadRequest);
    await assert.rejects(fenced(db, s.lease, assert.fail), BadRequest);
    await s.write(2, db);
  });
  await s.expectAmounts(2);
});

scenario("the callback's connection works like the client", async ({ db: client, lease, write, expectAmounts }) => {
  await fenced(client, lease, async (db) => {
    assert.ok(db instanceof pg.Client && db.constructor === pg.Client && db.query === db.query);
    assert.equal(db.on("notice", () => {}), db);
    db.tenant = db.escapeIdentifier("a");
    assert.deepEqual((await promisify(db.query).call(db, { name: "one", text: "SELECT 1 AS n" })).rows, [{ n: 1 }]);
    const streaming = new pg.Query("SELECT 2 AS n");
    assert.equal(db.query(streaming), streaming);
    assert.deepEqual((await once(streaming, "row"))[0], { n: 2 });
    const listeners = client.listenerCount("error");
    await present(db, lease);
    assert.equal(client.listenerCount("error"), listeners);
    void write(1, db); // the client has queued it before the commit
  });
  assert.equal(client.tenant, '"a"');
  await expectAmounts(1);
});

scenario("a wrapper can be frozen, and have private fields", async ({ db, lease, write, expectAmounts }) => {
  class Wrapper {
    #client = db;
    get client() { return this.#client; }
    query(...args) { return this.#client.query(...args); }
  }
  await fenced(new Wrapper(), lease, (lent) => write(1, lent).then(() => assert.equal(lent.client, db)));
  await fenced(Object.freeze(wrap(db)), lease, (lent) => write(2, lent));
  await expectAmounts(1, 2);
});

eitherWay("a refused COMMIT is a plain failure", async ({ connection, db, lease, write, expectAmounts }) => {
  await db.query("CREATE TEMPORARY TABLE deferred (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
  const duplicate = () => write(1).then(() => db.query("INSERT INTO deferred VALUES (1), (1)"));
  await assert.rejects(fenced(connection, lease, duplicate), { code: "23505" });
  await expectAmounts();
});

eitherWay("the caller's own transaction is refused and stays open", async (s) => {
  await s.db.query("BEGIN");
  await present(s.db, s.lease);
  await s.write(1);
  await assert.rejects(fenced(s.connection, s.lease, assert.fail), { name: "BadRequest", message: /present\(\)/ });
  await assert.rejects(new TestClient().withLease(s.resource, { seal: s.connection }, assert.fail), BadRequest);
  await s.expectAmounts();
  await s.db.query("COMMIT");
  await s.expectAmounts(1);
});

scenario("a failure right after BEGIN leaves no transaction open", async ({ db, lease }) => {
  const query = (text, values) => db.query(text.replace("pg_current_xact_id()", "(1 / 0)"), values); // as on a standby
  await assert.rejects(fenced({ query }, lease, assert.fail), { code: "22012" });
  await fenced(db, lease, () => {});
});

eitherWay("an overlapping or nested call is refused", async ({ connection, db, lease, write, expectAmounts }) => {
  const first = fenced(connection, lease, async () => {
    await write(1);
    await assert.rejects(fenced(wrap(db), lease, fail), BadRequest);
  });
  await assert.rejects(fenced(connection, lease, fail), BadRequest);
  await first;
  await expectAmounts(1);
});

scenario("overlapping calls through separate wrappers tell the truth", async ({ db, lease, write, expectAmounts }) => {
  const calls = [fenced(wrap(db), lease, () => write(1)), fenced(wrap(db), lease, fail)];
  const [first] = await Promise.allSettled(calls);
  await expectAmounts(...first.status === "fulfilled" ? [1] : []);
});

scenario("a wrapper that changes its connection never reports a write that it did not commit", async (s) => {
  let current = s.db;
  const work = () => s.write(1).then(() => (current = s.admin));
  await assert.rejects(fenced({ query: (...args) => current.query(...args) }, s.lease, work), OutcomeUnknown);
  await s.expectAmounts();
});

/** Checks that fenced and the seal option refuse a wrapper before they begin or end a transaction. */
async function expectRefusal({ lease, resource }, query) {
  const sent = [], wrapper = { query: (text, values) => (sent.push(text), query(text, values)) };
  const refusal = { name: "BadRequest", message: /one client/ };
  await assert.rejects(fenced(wrapper, lease, assert.fail), refusal);
  await assert.rejects(new TestClient().withLease(resource, { seal: wrapper }, assert.fail), refusal);
  assert.doesNotMatch(sent.join(), /BEGIN|COMMIT|ROLLBACK|fence\./);
}

scenario("a wrapper of a pool is refused before BEGIN, whatever its size, load and results", async (s) => {
  for (const [max, tasks] of [[1, 0], [5, 0], [5, 12]]) {
    const pool = new pg.Pool({ connectionString: POSTGRES_URL, max });
    await assert.rejects(fenced(pool, s.lease, assert.fail), BadRequest);
    for (const shape of [(r) => r, (r) => r.rows, (r) => [r.rows, r], () => ({ rows: [] }), () => undefined]) {
      const load = Array.from({ length: tasks }, () => pool.query("SELECT 1").then(() => pool.query("SELECT 2")));
      await expectRefusal(s, (text, values) => pool.query(text, values).then(shape));
      await Promise.all(load);
    }
    await pool.end();
  }
});

scenario("so is one that takes turns between clients", (s) => {
  let turn = 0;
  return expectRefusal(s, (text, values) => (turn++ % 2 ? s.db : s.admin).query(text, values));
});

scenario("a wrapper of one client may return bare rows", async ({ db, lease, write, expectAmounts }) => {
  const wrapper = { query: async (text, values) => (await db.query(text, values)).rows };
  await fenced(wrapper, lease, () => write(1));
  await assert.rejects(fenced(wrapper, lease, () => write("x").catch(() => {})), /rolled back/);
  await expectAmounts(1);
});

scenario("a wrapper behind PgBouncer is accepted", async ({ connect, lease, write, expectAmounts }) => {
  const [db, other] = [await connect(PGBOUNCER_URL), await connect(PGBOUNCER_URL)];
  await other.query("BEGIN");
  await db.query("SELECT 1"); // opens a second backend, so that they take turns
  await other.query("COMMIT");
  await fenced(wrap(db), lease, () => write(1, db));
  await expectAmounts(1);
});

scenario("an idle timeout rejects instead of ending the process", async ({ db, lease, write, expectAmounts }) => {
  await assert.rejects(fenced(db, lease, async () => {
    await write(1);
    await Promise.all([ended(db), db.query("SET idle_in_transaction_session_timeout = 1")]);
  }), { name: "HighwaterError", code: "25P03", message: /idle-in-transaction.*rolled back/ });
  await expectAmounts();
});

scenario("a session that ends during a statement rejects", async ({ db, lease, write, expectAmounts }) => {
  const closed = ended(db);
  const work = () => write(1).then(() => db.query("SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)"));
  await assert.rejects(fenced(db, lease, work), (error) => error instanceof Evicted && error.code === "57P01");
  await closed;
  await expectAmounts();
});

scenario("a session that ends just before ROLLBACK does not reach the pool's next user", async ({ lease }) => {
  const pool = new pg.Pool({ connectionString: POSTGRES_URL, max: 1 }).on("error", () => {});
  try {
    const db = await pool.connect();
    const block = fenced(db, lease, () => {
      // This blocks the event loop, so that the driver has not yet read the server's last message.
      execFileSync("psql", ["-Xc", `SELECT pg_terminate_backend(${db.processID}, 60000)`, POSTGRES_URL]);
      return fail();
    }).finally(() => db.release());
    const [, next] = await Promise.all([assert.rejects(block, RangeError), pool.query("SELECT 1 AS one")]);
    assert.deepEqual(next.rows, [{ one: 1 }]);
  } finally {
    await pool.end();
  }
});

/** Starts a statement that waits for `admin`, after which every statement of `db` reaches its query_timeout. */
async function stall(db, admin) {
  await admin.query("SELECT pg_advisory_lock($1)", [db.processID]);
  db.connectionParameters.query_timeout = 20;
  await db.query("SELECT pg_advisory_lock($1)", [db.processID]);
}

for (const [statement, onTimeout, expected] of [
  ["ROLLBACK", undefined, { name: "Error", message: "Query read timeout" }],
  ["COMMIT", () => {}, OutcomeUnknown],
]) {
  scenario(`a client whose ${statement} times out leaves its pool`, async (s) => {
    const pool = new pg.Pool({ connectionString: POSTGRES_URL, max: 1 }), db = await pool.connect();
    try {
      const work = () => s.write(1, db).then(() => stall(db, s.admin)).catch(onTimeout);
      await assert.rejects(fenced(db, s.lease, work).finally(() => db.release()), expected);
      assert.equal(pool.totalCount, 0);
      await s.expectAmounts();
    } finally {
      await pool.end();
    }
  });

  scenario(`the caller is told to close a wrapper whose ${statement} times out`, async ({ db, admin, lease }) => {
    await assert.rejects(fenced(wrap(db), lease, () => stall(db, admin).catch(onTimeout)), {
      name: "OutcomeUnknown", message: /must close the connection.*Query read timeout/,
    });
  });
}

scenario("a session that ends during COMMIT is an unknown outcome", async ({ db, lease }) => {
  await db.query(`CREATE TEMPORARY TABLE fatal (n int);
    CREATE FUNCTION pg_temp.exit() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); END';
    CREATE CONSTRAINT TRIGGER exit AFTER INSERT ON fatal INITIALLY DEFERRED
      FOR EACH ROW EXECUTE FUNCTION pg_temp.exit()`);
  await assert.rejects(fenced(db, lease, () => db.query("INSERT INTO fatal VALUES (1)")), OutcomeUnknown);
});

for (const [route, url] of Object.entries({ directly: POSTGRES_URL, "behind PgBouncer": PGBOUNCER_URL })) {
  scenario(`a successor evicts a holder that stalls in its transaction, ${route}`, async (s) => {
    const [stalled, successor] = [await s.connect(url), await s.connect(url)];
    await assert.rejects(fenced(stalled, s.lease, async () => {
      await s.write(1, stalled);
      await Promise.all([ended(stalled), fenced(successor, kit.takeOver(s.resource), () => s.write(2, successor))]);
    }), { name: "Evicted", resource: s.resource, token: s.lease.token });
    await s.expectAmounts(2);
    await assert.rejects(fenced(successor, s.lease, assert.fail), StaleToken);
  });
}

/** Writes, stalls until a successor has evicted it, and commits. */
async function evictedTransaction(s, db, presentLease) {
  await db.query("BEGIN");
  await presentLease();
  await s.write(1, db);
  await Promise.all([ended(db), fenced(s.admin, kit.takeOver(s.resource), () => s.write(2, s.admin))]);
  await db.query("COMMIT");
}

scenario("a holder that is evicted after present can catch the error", async (s) => {
  await assert.rejects(evictedTransaction(s, s.db, () => present(s.db, s.lease)), /not queryable/);
  await s.expectAmounts(2);
});

scenario("seal fences the predecessor before the callback runs, whatever it is given", async (s) => {
  const pool = new pg.Pool({ connectionString: POSTGRES_URL, max: 1 });
  for (const seal of [pool, s.db, wrap(s.db), (lease) => fenced(s.db, lease, () => {})]) {
    const old = kit.takeOver(s.resource);
    await new TestClient().withLease(s.resource, { seal }, async ({ token }) => {
      await assert.rejects(fenced(s.admin, old, assert.fail), { name: "StaleToken", highWater: token });
    });
  }
  await pool.end();
});

scenario("a blocker of another role makes the guard busy, and the lease stays good", async (s) => {
  await s.admin.query(`CREATE ROLE other LOGIN PASSWORD 'other'; GRANT INSERT ON payments TO other;
    GRANT USAGE ON SCHEMA fence TO other; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA fence TO other`);
  const db = await s.connect(Object.assign(new URL(POSTGRES_URL), { username: "other", password: "other" }).href);
  await s.db.query("BEGIN");
  await present(s.db, s.lease);
  const next = kit.takeOver(s.resource);
  await assert.rejects(fenced(db, next, assert.fail), (error) =>
    error instanceof GuardBusy && error.code === "55P03" && error.resource === s.resource
      && error.message.includes(s.resource));
  await s.db.query("ROLLBACK");
  await fenced(db, next, () => s.write(1, db));
  await s.expectAmounts(1);
});

scenario("present joins a transaction through a function, whatever the name contains", async (s) => {
  const run = (text) => {
    assert.doesNotMatch(text, /[?$]/);
    return s.db.query(text);
  };
  await assert.rejects(present(run, s.lease), { name: "BadRequest", message: /open transaction/ });
  for (const [amount, end] of [[1, "COMMIT"], [2, "ROLLBACK"]]) {
    await s.db.query("BEGIN");
    await present(run, [s.lease, kit.takeOver("other")]);
    await s.write(amount);
    await s.db.query(end);
  }
  await s.expectAmounts(1);
}, "Zoë's \\ ? $2 :x high_water=1");

scenario("present finds the guard's verdict in a message in Prisma's format", async ({ db, lease, resource }) => {
  const rival = kit.takeOver(resource);
  await fenced(db, rival, () => {});
  const run = (text) => db.query(text).catch(({ code, message }) => {
    throw Object.assign(new Error(`Raw query failed. Code: \`${code}\`. Message: \`${message}\``), { code: "P2010" });
  });
  await assert.rejects(present(run, lease), { name: "StaleToken", highWater: rival.token });
});

scenario("a holder that was asked to stop cannot commit once it has lost the lease", async (s) => {
  const client = new TestClient(), shutdown = new AbortController();
  await assert.rejects(client.withLease(s.resource, { signal: shutdown.signal }, (lease) => {
    shutdown.abort();
    return fenced(s.db, lease, () => s.write(1).then(() => client.revoke(s.resource)));
  }), { name: "LeaseLost" });
  await s.expectAmounts();
});

scenario("a seal evicts a stalled holder at any default isolation level, however short timeoutMs is", async (s) => {
  await s.admin.query("SET default_transaction_isolation = serializable");
  const succeed = () => new TestClient({ timeoutMs: 1000 }).withLease(s.resource, { seal: s.admin }, () => {});
  await assert.rejects(fenced(s.db, s.lease, () => Promise.all([ended(s.db), succeed()])), Evicted);
});

/** Cancels a seal while it waits for a lock, which `admin` still holds afterwards. */
async function cancelBlockedSeal({ admin, resource }, seal) {
  const client = new TestClient({ timeoutMs: 60000 }), shutdown = new AbortController();
  await admin.query("BEGIN; LOCK fence.high_water");
  const job = client.withLease(resource, { seal, signal: shutdown.signal }, assert.fail);
  while (!(await Promise.race([job, admin.query("SELECT FROM pg_locks WHERE NOT granted")])).rowCount);
  shutdown.abort();
  await assert.rejects(job, { name: "AbortError" });
  assert.equal(await client.get(resource), undefined);
}

scenario("a statement that follows a cancelled seal is not rolled back with it", async (s) => {
  await s.db.query("CREATE TEMPORARY TABLE saved (n int)");
  await cancelBlockedSeal(s, s.db);
  await Promise.all([s.db.query("INSERT INTO saved VALUES (1)"), s.admin.query("ROLLBACK")]);
  await fenced(s.db, kit.takeOver(s.resource), () => {});
  assert.equal((await s.db.query("TABLE saved")).rowCount, 1);
});

scenario("a cancelled seal frees its place in the pool", async (s) => {
  const pool = new pg.Pool({ connectionString: POSTGRES_URL, max: 1 });
  await cancelBlockedSeal(s, pool);
  assert.equal(pool.totalCount, 0);
  await pool.end();
});

scenario("a seal that gets its connection too late returns it unused", async (s) => {
  const pool = new pg.Pool({ connectionString: POSTGRES_URL, max: 1 }), taken = await pool.connect();
  const job = new TestClient({ timeoutMs: 100 }).withLease(s.resource, { seal: pool }, assert.fail);
  await assert.rejects(job, { name: "Unavailable" });
  taken.release();
  await pool.query("SELECT 1");
  await pool.end();
  await fenced(s.db, s.lease, () => {}); // the older token is still good
});

scenario("parallel transactions of an unsealed lease are told to seal", async (s) => {
  await fenced(s.db, s.lease, async () => {
    const message = /^another transaction of the same lease still blocks .*; seal the lease/;
    await assert.rejects(fenced(s.admin, s.lease, assert.fail), { name: "GuardBusy", message });
  });
  await fenced(s.db, s.lease, () => fenced(s.admin, s.lease, () => s.write(1, s.admin)));
  await s.expectAmounts(1);
});

scenario("a read-only transaction is refused with the reason", async (s) => {
  const refusal = { code: "25006", message: /cannot be read-only/ };
  await s.db.query("BEGIN READ ONLY");
  await assert.rejects(present(s.db, s.lease), refusal);
  await s.db.query("ROLLBACK");
  await s.db.query("SET default_transaction_read_only = on");
  await assert.rejects(fenced(s.db, s.lease, assert.fail), refusal);
});

scenario("a commit that was never sent has no unknown outcome", async (s) => {
  await assert.rejects(fenced(s.db, s.lease, () => s.write(1).then(() => s.db.end())), /was rolled back/);
  await s.expectAmounts();
});

scenario("a transaction that outlives its lease commits, or fails because it was evicted", async (s) => {
  const begin = async (amount) => {
    await s.db.query("BEGIN");
    await new TestClient().withLease(s.resource, {}, (lease) => present(s.db, lease).then(() => s.write(amount)));
  };
  await begin(1);
  await s.db.query("COMMIT");
  await begin(2);
  await fenced(s.admin, kit.takeOver(s.resource), () => s.write(3, s.admin));
  await assert.rejects(s.db.query("COMMIT"));
  await s.expectAmounts(1, 3);
});

scenario("the server decides the outcome after each error of the shared table", async (s) => {
  const saved = [];
  for (const [amount, { state, unknown }] of commitErrors("postgresql").entries()) {
    const error = Object.assign(new Error(state), { code: state });
    failNextCommit(s.db, error, unknown);
    const block = fenced(s.db, s.lease, () => s.write(amount));
    await (unknown ? block.then(() => saved.push(amount)) : assert.rejects(block, error));
  }
  await s.expectAmounts(...saved);
});
