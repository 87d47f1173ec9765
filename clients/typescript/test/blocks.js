// Runs fenced blocks for internal/testkit/blocktest, whose type Runner describes the protocol. The argument is the page
// with the recipes.

import { createInterface } from "node:readline";
import { fenced, OutcomeUnknown } from "highwater";
import { TestClient } from "highwater/testing";
import pg from "pg";
import { load } from "./recipes.js";

// Each returns the calls of a transaction's handle. A step without one is sent as a statement.
const CALLS = {
  pg: (tx) => ({ run: (text) => tx.query(text), close: () => tx.end() }),
  wrapper: (tx) => CALLS.pg(tx),
  mysql2: (tx) => ({
    run: (text) => tx.query(text),
    begin: () => tx.beginTransaction(), commit: () => tx.commit(), rollback: () => tx.rollback(),
    close: () => tx.destroy(),
  }),
  knex: (tx) => ({ run: (text) => tx.raw(text), commit: () => tx.commit(), rollback: () => tx.rollback() }),
  typeorm: ({ queryRunner: tx }) => ({
    run: (text) => tx.query(text),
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

const respond = console.log;
console.log = console.error; // where libraries log
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

async function body(calls) {
  for (;;) {
    respond("next");
    const [, step, statement] = /(\w+) (.*)/.exec((await lines.next()).value);
    if (step === "return") return;
    if (step === "raise") throw new Error("the job failed");
    try {
      await (calls[step] ?? calls.run)(statement || step);
    } catch (error) {
      if (step !== "error") throw error;
    }
  }
}

function wrapperRecipe(connectionString) {
  const pool = new pg.Pool({ connectionString }).on("error", () => {}).on("connect", (db) => db.on("error", () => {}));
  return {
    async guarded(lease, work) {
      const db = await pool.connect();
      return fenced({ query: (...args) => db.query(...args) }, lease, () => work(db)).finally(() => db.release());
    },
  };
}

const client = new TestClient(), recipes = { wrapper: wrapperRecipe }, opened = {};
for await (const line of lines) {
  const { helper, resource, kind, address, name } = JSON.parse(line);
  const url = kind === "mysql" ? `mysql://root@localhost/${name}?socketPath=${address}` : address;
  recipes[helper] ??= await load(helper);
  const { guarded } = opened[helper + url] ??= await recipes[helper](url, 1, []);
  let running;
  const outcome = await guarded(client.takeOver(resource), (tx) => running = body(CALLS[helper](tx))).then(
    () => "success",
    (error) => `${error instanceof OutcomeUnknown ? "unknown" : "rolled-back"} ${JSON.stringify(String(error))}`,
  );
  await running?.catch(() => {}); // a library can settle before the callback has returned
  respond(outcome);
}
