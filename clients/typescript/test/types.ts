// scripts/check compiles this against the installed package, as an ES module and as CommonJS, and runs it.

import { Client, fenced, type LeaseInfo, nameSegment, present, type Queryable } from "highwater";
import * as drizzle from "highwater/drizzle";
import * as knex from "highwater/knex";
import * as kysely from "highwater/kysely";
import * as prisma from "highwater/prisma";
import * as sequelize from "highwater/sequelize";
import { TestClient } from "highwater/testing";
import * as typeorm from "highwater/typeorm";

export function bill(client: Client, db: Queryable): Promise<number> {
  // @ts-expect-error: the option is ttlMs
  void client.withLease("a", { ttl: 5 }, () => 0);
  return client.withLease("a", { ttlMs: 5000, seal: db }, (lease) => fenced(db, lease, async () => lease.token));
}

export async function join(client: TestClient, db: Queryable): Promise<void> {
  await present(db, client.takeOver("a"));
  await present((text) => db.query(text), [client.takeOver("a")]);
}

const client: Client = new TestClient();
void client.withLease(nameSegment("a/b"), {}, async (lease) => {
  const current: LeaseInfo | undefined = await client.get("a%2Fb");
  if (current?.token !== lease.token) throw new Error("the lease is not held");
});

// An entry point loads without its ORM.
for (const { fenced } of [drizzle, knex, kysely, prisma, sequelize, typeorm]) {
  if (typeof fenced !== "function") throw new Error("an entry point lacks fenced");
}
