// The calls that the tests need of each driver and ORM, and the databases that typescript_test.go provides.

import assert from "node:assert/strict";
import { int, mysqlTable, text as mysqlText } from "drizzle-orm/mysql-core";
import { integer, pgTable, text } from "drizzle-orm/pg-core";
import { TestClient } from "highwater/testing";
import mysql from "mysql2/promise";
import pg from "pg";
import { DataTypes } from "sequelize";

export const { POSTGRES_URL, MYSQL_URL } = process.env;

const drizzle = {
  insert: (tx, table, row) => tx.insert(pgTable(table, { invoice: text(), amount: integer() })).values(row),
  run: (tx, statement) => tx.execute(statement),
  close: (db) => db.$client.end(),
  nest: (tx, work) => tx.transaction(work),
};
const kysely = {
  insert: (tx, table, row) => tx.insertInto(table).values(row).execute(),
  run: async (tx, statement) => (await import("kysely")).sql.raw(statement).execute(tx),
  close: (db) => db.destroy(),
};
const knex = {
  insert: (tx, table, row) => tx(table).insert(row),
  run: (tx, statement) => tx.raw(statement),
  close: (db) => db.destroy(),
  nest: (tx, work) => tx.transaction(work),
};
const typeorm = {
  insert: (tx, table, row) => tx.getRepository(table).insert(row),
  run: (tx, statement) => tx.query(statement),
  close: (db) => db.destroy(),
  nest: (tx, work) => tx.transaction(work),
  afterCommit: (tx, hook) => tx.queryRunner.data.afterCommit = hook,
};
const sequelize = {
  insert(tx, table, row) {
    const fields = { invoice: { type: DataTypes.TEXT, primaryKey: true }, amount: DataTypes.INTEGER };
    const model = (tx.sequelize ?? tx).define(table, fields, { timestamps: false });
    return model.create(row, { transaction: tx.sequelize && tx });
  },
  run: (transaction, statement) => transaction.sequelize.query(statement, { transaction }),
  close: (db) => db.close(),
  nest: (transaction, work) => transaction.sequelize.transaction({ transaction }, work),
  afterCommit: (tx, hook) => tx.afterCommit(hook),
};

// insert takes a transaction's handle or the library's pool. `own` means that the pool is a driver's.
const IN_CI = {
  pg: {
    own: true,
    insert: (tx, table, row) => tx.query(`INSERT INTO ${table} VALUES ($1, $2)`, [row.invoice, row.amount]),
    close: (db) => db.end(),
  },
  mysql2: {
    own: true,
    url: MYSQL_URL,
    insert: (tx, table, row) => tx.execute(`INSERT INTO ${table} VALUES (?, ?)`, [row.invoice, row.amount]),
    close: (db) => db.end(),
  },
  postgres: {
    evicted: Error,
    insert: (tx, table, row) => tx`INSERT INTO ${tx(table)} ${tx(row)}`,
    close: (db) => db.end(),
    nest: (tx, work) => tx.savepoint(work),
  },
  drizzle,
  kysely,
  knex,
  typeorm: { ...typeorm, veto: (tx) => tx.queryRunner.data.beforeCommit = () => assert.fail("veto") },
  sequelize: {
    ...sequelize,
    veto: (tx) => sequelize.run(tx, "CREATE TEMPORARY TABLE veto (n int UNIQUE INITIALLY DEFERRED); INSERT INTO veto VALUES (1), (1)"),
  },
  "knex-mysql2": { ...knex, url: MYSQL_URL },
};

export const ALL_LIBRARIES = {
  ...IN_CI,
  prisma: {
    insert: (tx, table, data) => tx[table].create({ data }),
    run: (tx, statement) => tx.$queryRawUnsafe(statement),
    close: (db) => db.$disconnect(),
    nest: (tx, work) => tx.$transaction(work),
  },
  "drizzle-postgres-js": drizzle,
  "drizzle-mysql2": {
    ...drizzle,
    url: MYSQL_URL,
    insert: (tx, table, row) => tx.insert(mysqlTable(table, { invoice: mysqlText(), amount: int() })).values(row),
  },
  "kysely-mysql2": { ...kysely, url: MYSQL_URL },
  "sequelize-mysql2": { ...sequelize, url: MYSQL_URL },
  "sequelize-mariadb": { ...sequelize, url: MYSQL_URL },
  "typeorm-mysql2": { ...typeorm, url: MYSQL_URL },
};

/** The libraries of this run. Only the slow tier sets PRISMA_MODULES, and a run without MYSQL_URL is for PostgreSQL alone. */
export const LIBRARIES = Object.fromEntries(Object.entries(process.env.PRISMA_MODULES ? ALL_LIBRARIES : IN_CI)
  .map(([name, library]) => [name, { url: POSTGRES_URL, ...library }]).filter(([, { url }]) => url));

/** Runs a statement on a new connection, which sees only what was committed. */
export async function observe(url, statement) {
  const db = url === MYSQL_URL ? mysql.createPool(url) : new pg.Pool({ connectionString: url });
  const result = await db.query(statement).finally(() => db.end());
  return result.rows ?? result[0];
}

/** Each client has its own cluster in memory, so only the database can tell a holder of its successor. */
export const newClient = () => new TestClient({ timeoutMs: 60000 });

/** Returns the calls with which a test writes and reads one invoice. `payments` is guarded, and `notes` is not. */
export function invoiceOf({ insert, url }, invoice) {
  return {
    resource: `invoices/${invoice}`,
    pay: (amount) => (tx) => insert(tx, "payments", { invoice, amount }),
    note: (amount) => (tx) => insert(tx, "notes", { invoice, amount }),
    async expect(table, amounts) {
      const rows = await observe(url, `SELECT amount FROM ${table} WHERE invoice = '${invoice}' ORDER BY 1`);
      assert.deepEqual(rows.map((row) => row.amount), amounts);
    },
  };
}

for (const url of [POSTGRES_URL, MYSQL_URL].filter(Boolean)) {
  await observe(url, "CREATE TABLE IF NOT EXISTS notes (invoice text, amount int)");
}
