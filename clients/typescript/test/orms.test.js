// What is particular to the entry points for ORMs, including each use of an ORM's internals. recipes.test.js has the
// cases that they share with the drivers.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import test from "node:test";
import { setImmediate } from "node:timers/promises";
import { inspect } from "node:util";
import { BadRequest, HighwaterError, leasedProcessor, OutcomeUnknown } from "highwater";
import { invoiceOf, LIBRARIES, MYSQL_URL, newClient, observe, POSTGRES_URL } from "./libraries.js";
import { generatePrisma, openOrm, orms } from "./orms.js";

const ON_POSTGRES = orms.filter((name) => LIBRARIES[name]?.url === POSTGRES_URL);
const ON_MYSQL = orms.filter((name) => LIBRARIES[name]?.url === MYSQL_URL);
const UNSUPPORTED = { name: "BadRequest", message: /^db must be a version of its ORM that Highwater supports/ };
let invoices = 0;

/** Runs a test for each ORM that is part of this run, with its own invoice, a lease on it, and a pool of one connection. */
function scenario(names, title, body) {
  for (const name of [names].flat().filter((name) => name in LIBRARIES)) {
    test(`${name}: ${title}`, async (t) => {
      const library = LIBRARIES[name], invoice = invoiceOf(library, `orm-${++invoices}`);
      async function open({ url = library.url, max = 1, ...more } = {}) {
        const opened = await openOrm(name, url, max, more);
        t.after(() => library.close(opened.db));
        return opened;
      }
      const newLease = (resource = invoice.resource) => newClient().takeOver(resource);
      await body({ ...library, ...invoice, ...await open(), open, newLease, lease: newLease(), mock: t.mock });
    });
  }
}

scenario(orms, "a wrong argument is refused by name", async ({ fenced, guarded, lease }) => {
  const refuses = (call, message) => assert.rejects(call, { name: "BadRequest", message });
  for (const db of [undefined, {}]) await refuses(fenced(db, lease, assert.fail), /^db must/);
  await guarded(lease, (tx) => refuses(fenced(tx, lease, assert.fail), /^db must/));
  await refuses(guarded(undefined, assert.fail), /^leases must/);
  await refuses(guarded(lease, undefined), /^work must/);
  await refuses(guarded(lease, assert.fail, { isolationLevel: "SERIALIZABLE" }), /^isolationLevel must be one of/);
  await refuses(guarded(lease, assert.fail, { readOnly: true }), /^unknown option readOnly/);
});

scenario(orms, "only a call inside a running block with the same lease and db is nested", async (s) => {
  const { guarded } = await s.open({ max: 2 }), other = s.newLease(`${s.resource}-other`), ended = Promise.withResolvers();
  const isRefused = () => assert.rejects(guarded(s.lease, assert.fail), { name: "BadRequest", message: /nested/ });
  let later;
  await guarded(s.lease, () => {});
  await guarded(s.lease, async () => {
    await isRefused();
    await guarded(other, isRefused);
    await s.guarded(s.lease, s.pay(1));
    later = ended.promise.then(() => guarded(s.lease, s.pay(2)));
  });
  ended.resolve();
  await Promise.all([later, guarded(s.lease, s.pay(3))]);
  await s.expect("payments", [1, 2, 3]);
});

scenario(orms, "a block presents each of its leases, and returns the result of work", async (s) => {
  const other = invoiceOf(s, `orm-${++invoices}`);
  assert.equal(await s.guarded([s.lease, s.newLease(other.resource)], async (tx) => {
    await s.pay(1)(tx);
    await other.pay(2)(tx);
    return "paid";
  }), "paid");
  await s.expect("payments", [1]);
  await other.expect("payments", [2]);
});

scenario(orms, "a COMMIT or ROLLBACK as SQL is an unknown outcome", async ({ guarded, lease, run }) => {
  for (const statement of ["COMMIT", "ROLLBACK"]) await assert.rejects(guarded(lease, (tx) => run(tx, statement)), OutcomeUnknown);
});

scenario(orms, "a job of leasedProcessor seals and writes, and stalls once it is stale", async (s) => {
  const client = newClient(), errors = [], job = { data: 1, attemptsStarted: 1, stalledCounter: 0 };
  const process = leasedProcessor(async ({ data }, lease) => {
    if (data === 2) await s.guarded(s.newLease(), () => {});
    await s.guarded(lease, s.pay(data));
  }, {
    client, resource: () => s.resource, maxStalledCount: 10, onError: ({ name }) => errors.push(name),
    lease: { seal: (lease) => s.guarded(lease, () => {}) },
  });
  await process(job);
  await assert.rejects(process({ ...job, data: 2 }), { name: "DelayedError" });
  assert.deepEqual(errors, ["StaleToken"]);
  await s.expect("payments", [1]);
});

scenario(ON_POSTGRES, "an ignored database error saves nothing", async ({ guarded, lease, pay, expect }) => {
  await assert.rejects(guarded(lease, async (tx) => {
    await pay(1)(tx);
    await assert.rejects(async () => await pay(1)(tx));
  }), { name: "HighwaterError", message: /rolled back because a statement failed/ });
  await expect("payments", []);
});

scenario(ON_POSTGRES, "a serializable block reads the write of a predecessor that it waited for", async (s) => {
  const successor = await s.open(), waiters = "SELECT FROM pg_stat_activity WHERE query LIKE '%fence.enter(%' AND " +
    "state = 'active' AND wait_event IS NOT NULL AND pid <> pg_backend_pid()";
  const read = "SELECT current_setting('transaction_isolation') || ' sum ' || sum(amount) AS seen FROM payments " +
    `WHERE 'invoices/' || invoice = '${s.resource}'`;
  let seen;
  await s.guarded(s.lease, async (tx) => {
    await s.pay(7)(tx);
    seen = successor.guarded(s.newLease(), (tx) => s.run(tx, read), { isolationLevel: "serializable" });
    while (!(await observe(s.url, waiters)).length);
  });
  assert.match(inspect(await seen, { depth: 4 }), /serializable sum 7/);
});

scenario(ON_MYSQL, "concurrent first blocks of one lease all commit", async (s) => {
  const { guarded } = await s.open({ max: 6 }), amounts = Array.from({ length: 30 }, (_, amount) => amount);
  for (let round = 0; round < 5; round++) {
    const lease = s.newLease();
    await Promise.all(amounts.slice(6 * round, 6 * round + 6).map((amount) => guarded(lease, s.pay(amount))));
  }
  await s.expect("payments", amounts);
});

scenario(ON_MYSQL, "a block has the isolation level that it asks for", async (s) => {
  const count = `SELECT CONCAT('count ', COUNT(*)) AS seen FROM notes WHERE CONCAT('invoices/', invoice) = '${s.resource}'`;
  const other = await s.open();
  await s.guarded(s.lease, async (tx) => {
    await s.run(tx, count);
    await s.note(1)(other.db);
    assert.match(inspect(await s.run(tx, count), { depth: 4 }), /count 1/);
  }, { isolationLevel: "read committed" });
});

scenario(["drizzle", "knex", "typeorm"], "the pool does not lend a transaction whose ROLLBACK has timed out", async (s) => {
  await s.guarded(s.lease, () => {});
  await assert.rejects(s.guarded(s.lease, async (tx) => {
    await s.note(1)(tx);
    const connection = tx.session?.client ?? await (tx.queryRunner?.connect() ?? tx.client.acquireConnection());
    connection.connectionParameters.query_timeout = 20;
    await s.run(tx, "SELECT pg_sleep(0.3)");
  }), /timeout|Failed query/);
  await s.guarded(s.lease, s.note(2));
  await s.expect("notes", [2]);
});

scenario("drizzle", "a session that lacks or ignores its client is refused", async ({ db, fenced, open, lease }) => {
  await assert.rejects(fenced({ $client: db.$client }, lease, assert.fail), UNSUPPORTED);
  const other = await open(), session = { client: db.$client, transaction: (work) => other.db.transaction(work) };
  await assert.rejects(fenced({ $client: db.$client, session }, lease, assert.fail), UNSUPPORTED);
});

scenario("drizzle", "with replicas, a block runs on the primary", async ({ db, fenced, lease, pay, expect }) => {
  const { withReplicas } = await import("drizzle-orm/pg-core");
  await fenced(withReplicas(db, [{}]), lease, pay(1));
  await expect("payments", [1]);
});

scenario("drizzle-postgres-js", "postgres.js before 4.0 is refused", async ({ db, fenced, lease }) => {
  const { begin, PostgresError } = db.$client;
  await assert.rejects(fenced({ $client: { begin, PostgresError } }, lease, assert.fail), /postgres\.js 4\.0 or later/);
});

scenario(["knex", "knex-mysql2"], "a commit by work is refused, and later queries name no transaction", async (s) => {
  await assert.rejects(s.guarded(s.lease, (tx) => s.pay(1)(tx).then(tx.commit)), { message: /^work must not commit/ });
  await s.expect("payments", []);
  const ids = [];
  await s.guarded(s.lease, () => {});
  await s.db.on("query", (query) => ids.push(query.__knexTxId)).raw("SELECT 1");
  assert.deepEqual(ids, [undefined]);
});

scenario("knex", "a transaction that ignores its connection, or changed rows, are refused", async ({ db, fenced, open, lease }) => {
  const other = await open(), transaction = (work) => other.db.transaction(work);
  await assert.rejects(fenced({ client: db.client, transaction }, lease, assert.fail), UNSUPPORTED);
  const { guarded } = await open({ postProcessResponse: (data) => ({ data }) });
  await assert.rejects(guarded(lease, assert.fail), /return its rows unchanged/);
});

scenario(["kysely", "kysely-mysql2"], "the application's plugins apply to work alone", async (s) => {
  const plugin = { transformQuery: ({ node }) => node, transformResult: () => ({ rows: ["changed"] }) };
  const { guarded } = await s.open({ plugins: [plugin] });
  assert.deepEqual((await guarded(s.lease, (tx) => s.run(tx, "SELECT 1"))).rows, ["changed"]);
});

scenario("kysely", "our raw query has the fields of CompiledQuery.raw", async ({ open, lease }) => {
  const { CompiledQuery } = await import("kysely"), queries = [];
  await (await open({ log: ({ query }) => queries.push(query) })).guarded(lease, () => {});
  const ours = queries.find(({ sql }) => sql.includes("fence.enter"));
  assert.deepEqual(ours, { ...CompiledQuery.raw(ours.sql), queryId: { queryId: "highwater" } });
});

scenario("kysely", "a precompiled statement that aborts the transaction after our check is no success", async (s) => {
  const { CompiledQuery } = await import("kysely");
  let transaction, late;
  const { guarded } = await s.open({
    log({ query }) {
      if (query.sql.includes("_if_assigned")) late ??= assert.rejects(transaction.executeQuery(CompiledQuery.raw("SELECT 1/0")));
    },
  });
  await assert.rejects(guarded(s.lease, (tx) => s.pay(1)(transaction = tx)), (error) => !(error instanceof OutcomeUnknown));
  await late;
  await s.expect("payments", []);
});

scenario("sequelize", "a statement that a hook has delayed beyond work is refused", async (s) => {
  await s.guarded(s.lease, () => {}); // which adds its hook first
  const waiting = Promise.withResolvers(), checked = Promise.withResolvers();
  s.db.beforeQuery(({ isSlow }) => isSlow && (waiting.resolve(), checked.promise));
  s.db.afterQuery(async (_, { sql }) => sql?.includes("_if_assigned") && (checked.resolve(), await setImmediate()));
  let late;
  await s.guarded(s.lease, async (transaction) => {
    await s.pay(1)(transaction);
    late = s.db.query("SELECT 1/0", { transaction, isSlow: true }).catch((error) => error);
    await waiting.promise;
  });
  assert.ok(await late instanceof BadRequest);
  await s.expect("payments", [1]);
});

scenario("sequelize", "version 7, and a version whose hook does not reach a statement, are refused", async (s) => {
  s.mock.method(s.db, "addHook", () => {});
  await assert.rejects(s.guarded(s.lease, assert.fail), UNSUPPORTED);
  s.db.startUnmanagedTransaction = () => {};
  await assert.rejects(s.guarded(s.lease, assert.fail), /Sequelize 6/);
});

scenario(["typeorm", "typeorm-mysql2"], "work can end its savepoints, but not the transaction", async (s) => {
  for (const end of ["commitTransaction", "rollbackTransaction"]) {
    await assert.rejects(s.guarded(s.lease, (tx) => s.pay(1)(tx).then(() => tx.queryRunner[end]())), /work must not commit/);
  }
  await s.guarded(s.lease, async (tx) => {
    await assert.rejects(tx.transaction((inner) => s.note(1)(inner).then(() => assert.fail())));
    await tx.queryRunner.startTransaction();
    await s.pay(2)(tx);
  });
  await s.expect("payments", [2]);
  await s.expect("notes", []);
});

scenario("typeorm", "a hook can save an entity after the commit", async (s) => {
  await s.guarded(s.lease, (tx) => void s.afterCommit(tx, () => {
    s.afterCommit(tx, undefined);
    return tx.save("notes", { invoice: s.resource.split("/")[1], amount: 1 });
  }));
  await s.expect("notes", [1]);
});

scenario("typeorm", "a data source whose manager is in a transaction is refused", async ({ open, lease }) => {
  const { db, fenced } = await open({ max: 2 });
  // typeorm-transactional gives the data source this manager inside a @Transactional() method.
  await db.transaction((manager) => assert.rejects(
    fenced(Object.create(db, { manager: { value: manager } }), lease, assert.fail),
    { name: "BadRequest", message: /^db must not be in a transaction/ },
  ));
});

scenario("typeorm", "a query runner that lacks its depth, or keeps its connection, is refused", async ({ db, fenced, lease }) => {
  const changed = (change) => ({ options: db.options, createQueryRunner: () => change(db.createQueryRunner()) });
  function withoutDepth(runner) {
    const start = runner.startTransaction.bind(runner);
    return Object.assign(runner, { startTransaction: () => start().then(() => delete runner.transactionDepth) });
  }
  function withOwnConnection(runner) {
    const { connect } = runner;
    return Object.defineProperty(runner, "connect", { get: () => connect, set() {} });
  }
  for (const change of [withoutDepth, withOwnConnection]) await assert.rejects(fenced(changed(change), lease, assert.fail), UNSUPPORTED);
});

scenario("prisma", "an extension's batch is refused, and a batch of work stays in the block", async (s) => {
  const { db } = await s.open({ max: 2 }), left = { name: "BadRequest", message: /must not have an extension that wraps/ };
  const wrapping = db.$extends({ query: { $allModels: {
    $allOperations: async ({ args, query }) => (await db.$transaction([db.$queryRaw`SELECT 1`, query(args)]))[1],
  } } });
  await assert.rejects(s.fenced(wrapping, s.lease, s.note(1)), left);
  const batch = (tx) => tx.$transaction([s.note(2)(tx), s.pay(2)(tx)]);
  await assert.rejects(s.fenced(db, s.lease, (tx) => batch(tx).then(() => Promise.reject(new RangeError()))), RangeError);
  await s.expect("notes", []);
});

scenario("prisma", "the application's extensions apply to work", async (s) => {
  const doubling = s.db.$extends({ query: { payments: {
    create: ({ args: { data }, query }) => query({ data: { ...data, amount: 2 * data.amount } }),
  } } });
  await s.fenced(doubling, s.lease, s.pay(1));
  await s.expect("payments", [2]);
});

scenario("prisma", "a block waits for an operation of several statements that work has left running", async (s) => {
  const invoice = s.resource.split("/")[1], where = { invoice_amount: { invoice, amount: 2 } };
  let late;
  await assert.rejects(s.guarded(s.lease, async (tx) => {
    await s.pay(1)(tx);
    // An empty update makes Prisma read first, and then insert the duplicate.
    late = assert.rejects(tx.payments.upsert({ where, update: {}, create: { invoice, amount: 1 } }), { code: "P2002" });
    await setImmediate();
  }), { name: "HighwaterError" });
  await late;
  await s.expect("payments", []);
});

scenario("prisma", "a block has the longer of our time limits and the client's, unless it has its own", async (s) => {
  const { db, guarded } = await s.open({ transactionOptions: { timeout: 120_000 } });
  const { mock } = s.mock.method(db._engine, "transaction");
  await guarded(s.lease, () => {});
  await guarded(s.lease, () => {}, { timeout: 50_000, maxWait: 40_000 });
  const starts = mock.calls.map((call) => call.arguments).filter(([action]) => action === "start");
  assert.deepEqual(starts.map(([, , { maxWait, timeout }]) => [maxWait, timeout]), [[30_000, 120_000], [40_000, 50_000]]);
});

scenario("prisma", "MySQL, query_timeout and missing internals are refused", async ({ db, fenced, open, lease }) => {
  const { PrismaPg } = await import(new URL("index.ts", generatePrisma()));
  const { guarded } = await open({ adapter: new PrismaPg({ connectionString: POSTGRES_URL, query_timeout: 1000 }) });
  await assert.rejects(guarded(lease, assert.fail), /must not set query_timeout/);
  const changed = (fields) => ({ $connect() {}, _engineConfig: db._engineConfig, ...fields });
  const _engineConfig = { ...db._engineConfig, adapter: { provider: "mysql" } };
  await assert.rejects(fenced(changed({ _engineConfig }), lease, assert.fail), /does not support MariaDB or MySQL/);
  await assert.rejects(fenced(changed({ _engineConfig: undefined }), lease, assert.fail), UNSUPPORTED);
  const $extends = (ours) => db.$extends({ query: { $allOperations: ({ args, query }) => ours.query.$allOperations({ args, query }) } });
  await assert.rejects(fenced(changed({ $extends }), lease, assert.fail), UNSUPPORTED);
});

// drivers.ts has the other ORMs, whose types need not be generated.
scenario("prisma", "work receives the type of the generated client", () => {
  const cwd = generatePrisma();
  writeFileSync(new URL("types.ts", cwd), `
    import type { Lease } from "highwater";
    import { fenced } from "highwater/prisma";
    import type { Prisma, PrismaClient } from "./generated/client.ts";
    declare const db: PrismaClient, lease: Lease;
    export const count: number = await fenced(db, lease, (tx) => (tx satisfies Prisma.TransactionClient).payments.count());
    await fenced(db.$extends({ model: { notes: { extra: () => 1 } } }), lease, (tx) => tx.notes.extra().toFixed());
    // @ts-expect-error
    await fenced(db, lease, (tx) => tx.absent);`);
  const tsc = new URL("../node_modules/typescript/bin/tsc", import.meta.url).pathname;
  const flags = "--ignoreConfig --strict --noEmit --skipLibCheck --module nodenext --allowImportingTsExtensions --types node";
  execFileSync(process.execPath, [tsc, ...flags.split(" "), "types.ts"], { cwd, stdio: "inherit" });
});

scenario(ON_MYSQL, "a user who may not call the guard is told the remedy", async (s) => {
  const user = `stranger${invoices}`;
  await observe(s.url, `CREATE USER ${user}@localhost`);
  await observe(s.url, `GRANT ALL ON shop.* TO ${user}@localhost`);
  const { guarded } = await s.open({ url: s.url.replace("root", user) });
  await assert.rejects(guarded(s.lease, assert.fail), (error) => error instanceof HighwaterError &&
    error.message.startsWith("the guard lacks fence.take_over, or this user may not call it"));
});
