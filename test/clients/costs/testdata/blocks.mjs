// Like blocks.go.

import { argv, stdin } from "node:process";
import { createInterface } from "node:readline";
import { fenced } from "highwater";
import { TestClient } from "highwater/testing";
import mysql from "mysql2/promise";
import pg from "pg";

const url = argv[2], client = new TestClient();
const db = url.startsWith("mysql") ? await mysql.createConnection(url) : new pg.Client(url);
if (db instanceof pg.Client) await db.connect();

let lease;
for await (const line of createInterface({ input: stdin })) {
  const [block, count] = line.split(" ");
  for (let i = 0; i < count; i++) {
    if (block === "first") lease = client.takeOver("TypeScript");
    await fenced(db, lease, (tx) => tx.query("UPDATE t0 SET n = n + 1 WHERE id = 'TypeScript'"));
  }
  console.log("done");
}
await db.end();
await client.close();
