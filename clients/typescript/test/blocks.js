// Runs fenced blocks for internal/testkit/blocktest, whose type Runner describes the protocol. The argument is the page
// with the recipes.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { fenced, OutcomeUnknown } from "highwater";
import { TestClient } from "highwater/testing";
import pg from "pg";
import { load } from "./recipes.js";

const TIMEOUT_MS = 20;
let timedOut; // the client whose timeout a block has set

/** Acts like node-postgres's setting query_timeout, but only from this statement to the end of the block. */
function timeOut(client, text) {
  client.connectionParameters.query_timeout = TIMEOUT_MS;
  timedOut = client;
  return client.query(text);
}

// Each returns the calls of a transaction's handle. A step without one is sent as a statement.
const CALLS = {
  pg: (tx) => ({ run: (text) => tx.query(text), timeout: (text) => timeOut(tx, text), close: () => tx.end() }),
  wrapper: (tx) => CALLS.pg(tx),
  mysql2: (tx) => ({
    run: (text) => tx.query(text),
    begin: () => tx.beginTransaction(), commit: () => tx.commit(), rollback: () => tx.rollback(),
    close: () => tx.destroy(),
    timeout: (sql) => tx.query({ sql, timeout: TIMEOUT_MS }),
    async stream(text) {
      const rows = tx.connection.query(text).stream({ highWaterMark: 1 });
      await once(rows, "readable");
      rows.destroy(); // as the manual requires
    },
  }),
  "knex-mysql2": (connection, db) => ({ run: (text) => db.raw(text).connection(connection) }),
  knex: (tx) => ({ run: (text) => tx.raw(text), commit: () => tx.commit(), rollback: () => tx.rollback() }),
  typeorm: ({ queryRunner: tx }) => ({
    run: (text) => tx.query(text),
    timeout: async (text) => timeOut(await tx.connect(), text),
    begin: () => tx.startTransaction(), commit: () => tx.commitTransaction(), rollback: () => tx.rollbackTransaction(),
  }),
  sequelize: (tx) => ({
    run: (text) => tx.sequelize.query(text, { transaction: tx }),
    commit: () => tx.commit(), rollback: () => tx.rollback(),
  }),
  "drizzle-orm": (tx) => ({ run: (text) => tx.execute(text), rollback: () => tx.rollback() }),
  kysely: (tx) => ({ run: async (text) => (await import("kysely")).sql.raw(text).execute(tx) }),
  postgres: (tx) => ({ run: (text) => tx.unsafe(text) }),
  "@prisma": (tx) => ({ run: (text) => tx.$executeRawUnsafe(text) }),
};

/** Runs a statement on a library's pool. Most have the same call for that as in a transaction. */
function runOnPool(helper, db, text) {
  return typeof db.query === "function" ? db.query(text) : CALLS[helper.replace("-mysql2", "")](db).run(text);
}

const respond = console.log;
console.log = console.error; // where libraries log
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

const readStep = async () => /(\w+) (.*)/.exec((await lines.next()).value).slice(1);

async function body(calls) {
  let failure = new Error("the job failed");
  for (;;) {
    respond("next");
    const [step, statement] = await readStep();
    if (step === "return") return;
    if (step === "raise") throw failure;
    try {
      await (calls[step] ?? calls.run)(statement || step);
    } catch (error) {
      if (step === "timeout") failure = error;
      else if (step !== "error") throw error;
    }
  }
}

function wrapperRecipe(connectionString) {
  const pool = new pg.Pool({ connectionString }).on("error", () => {}).on("connect", (db) => db.on("error", () => {}));
  return {
    db: pool,
    async guarded(lease, work) {
      const db = await pool.connect();
      let mustClose = false;
      return fenced({ query: (...args) => db.query(...args) }, lease, () => work(db)).catch((error) => {
        mustClose = /must close the connection/.test(error.message);
        throw error;
      }).finally(() => db.release(mustClose));
    },
  };
}

const client = new TestClient(), recipes = { wrapper: wrapperRecipe }, opened = {};
for await (const line of lines) {
  const { helper, resource, kind, address, name } = JSON.parse(line);
  const url = kind === "mysql" ? `mysql://root@localhost/${name}?socketPath=${address}` : address;
  recipes[helper] ??= await load(helper);
  const { db, guarded } = opened[helper + url] ??= await recipes[helper](url, 1, []);
  let running;
  const outcome = await guarded(client.takeOver(resource), (tx) => running = body(CALLS[helper](tx, db))).then(
    () => "success",
    (error) => `${error instanceof OutcomeUnknown ? "unknown" : "rolled-back"} ${JSON.stringify(String(error))}`,
  );
  await running?.catch(() => {}); // a library can settle before the callback has returned
  if (timedOut) timedOut.connectionParameters.query_timeout = false;
  respond(outcome);
  const [, statement] = await readStep();
  respond(await runOnPool(helper, db, statement).then(() => "next", (error) => JSON.stringify(String(error))));
}
