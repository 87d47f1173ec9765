// Opens each ORM as an application would, on a pool of `max` connections to `url`. `more` has further options of the ORM.

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import process from "node:process";

/** Generates Prisma's client once, in a directory that has Prisma's modules, and returns that directory. */
export function generatePrisma() {
  const cwd = new URL(`prisma-${process.pid}/`, import.meta.url);
  if (existsSync(cwd)) return cwd;
  mkdirSync(cwd);
  symlinkSync(process.env.PRISMA_MODULES, new URL("node_modules", cwd));
  const model = (name) => `model ${name} {\n  invoice String\n  amount Int\n  @@id([invoice, amount])\n}`;
  writeFileSync(new URL("schema.prisma", cwd), `
    datasource db {\n  provider = "postgresql"\n}
    generator client {\n  provider = "prisma-client"\n  output = "generated"\n  importFileExtension = "ts"\n}
    ${model("payments")}\n${model("notes")}`);
  writeFileSync(new URL("index.ts", cwd), `
    export { PrismaPg } from "@prisma/adapter-pg";
    export { PrismaClient } from "./generated/client.ts";`);
  // Generating needs neither the engine for migrations, which Prisma would download, nor a check for updates.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: "/bin/true", CHECKPOINT_DISABLE: "1" };
  execFileSync(process.execPath, ["node_modules/prisma/build/index.js", "generate"], { cwd, env });
  return cwd;
}

async function drizzle(driver, connection) {
  return (await import(`drizzle-orm/${driver}`)).drizzle({ connection });
}

async function knex(client, connection, max, more) {
  return (await import("knex")).default({ client, connection, pool: { min: 0, max }, ...more });
}

async function typeorm(options, poolSize, more) {
  const { DataSource, EntitySchema } = await import("typeorm");
  const columns = { invoice: { type: "text", primary: true }, amount: { type: "int", primary: true } };
  const entities = ["payments", "notes"].map((name) => new EntitySchema({ name, columns }));
  const db = await new DataSource({ ...options, poolSize, entities, ...more }).initialize();
  db.subscribers.push({
    beforeTransactionCommit: ({ queryRunner }) => queryRunner.data.beforeCommit?.(),
    afterTransactionCommit: ({ queryRunner }) => queryRunner.data.afterCommit?.(),
  });
  return db;
}

async function sequelize(url, max, more) {
  const { Sequelize } = await import("sequelize");
  const [plain, ssl] = url.split("&ssl="); // which Sequelize would take for the name of a profile
  const dialectOptions = { connectTimeout: 60000, ...ssl && { ssl: JSON.parse(ssl) } }; // MariaDB's driver waits only 1 s
  return new Sequelize(plain, { pool: { max }, logging: false, dialectOptions, ...more });
}

/** Each name begins with that of its entry point. */
const OPEN = {
  drizzle: (url, max) => drizzle("node-postgres", { connectionString: url, max }),
  "drizzle-postgres-js": (url, max) => drizzle("postgres-js", { url, max }),
  "drizzle-mysql2": (url, max) => drizzle("mysql2", { uri: url, connectionLimit: max }),
  knex: (url, max, more) => knex("pg", url, max, more),
  "knex-mysql2": (url, max, more) => knex("mysql2", { uri: url }, max, more),
  async kysely(url, max, more) {
    const [{ Kysely, PostgresDialect }, { Pool }] = [await import("kysely"), await import("pg")];
    const pool = new Pool({ connectionString: url, max });
    pool.on("error", console.error).on("connect", (connection) => connection.on("error", () => {}));
    return new Kysely({ dialect: new PostgresDialect({ pool }), ...more });
  },
  async "kysely-mysql2"(url, max, more) {
    const [{ Kysely, MysqlDialect }, { createPool }] = [await import("kysely"), await import("mysql2")];
    return new Kysely({ dialect: new MysqlDialect({ pool: createPool({ uri: url, connectionLimit: max }) }), ...more });
  },
  async prisma(url, max, more) {
    const { PrismaClient, PrismaPg } = await import(new URL("index.ts", generatePrisma()));
    return new PrismaClient({ adapter: new PrismaPg({ connectionString: url, max }), ...more });
  },
  sequelize,
  "sequelize-mysql2": sequelize,
  "sequelize-mariadb": (url, max, more) => sequelize(url.replace("mysql:", "mariadb:"), max, more),
  typeorm: (url, max, more) => typeorm({ type: "postgres", url }, max, more),
  "typeorm-mysql2": (url, max, more) => typeorm({ type: "mysql", url: url.split("?")[0], extra: { uri: url } }, max, more),
};

export const orms = Object.keys(OPEN);

export async function openOrm(name, url, max, more) {
  const { fenced } = await import(`highwater/${name.split("-")[0]}`), db = await OPEN[name](url, max, more);
  return { db, fenced, guarded: (lease, work, options) => fenced(db, lease, work, options) };
}
