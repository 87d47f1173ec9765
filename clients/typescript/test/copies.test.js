// Two minified bundles in one process, each with its own copy of the package.

import assert from "node:assert/strict";
import test from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import * as original from "highwater";
import pg from "pg";

async function bundle(name) {
  const file = new URL(`bundle-${name}.cjs`, import.meta.url);
  await build({
    stdin: {
      contents: 'module.exports = { ...require("../dist/index.js"), ...require("../dist/testing.js") };',
      resolveDir: fileURLToPath(new URL(".", import.meta.url)),
    },
    bundle: true, minify: true, platform: "node", outfile: fileURLToPath(file),
  });
  return (await import(file)).default;
}

const [one, other] = [await bundle("one"), await bundle("other")];
const errors = Object.keys(original).filter((name) => original[name].prototype instanceof Error);

test("errors keep their names and classes", () => {
  assert.ok(errors.includes("LeaseHeld") && one.LeaseHeld !== other.LeaseHeld);
  for (const name of errors) {
    const error = new one[name]("message", {});
    assert.equal(error.name, name);
    for (const type of errors) {
      const related = name === type || Object.prototype.isPrototypeOf.call(original[type], original[name]);
      assert.equal(error instanceof other[type], related, `${name} instanceof ${type}`);
    }
  }
  for (const value of [undefined, null, "text", new Error()]) assert.ok(!(value instanceof other.HighwaterError));
});

test("an application's subclass matches only its own instances", () => {
  class Mine extends one.LeaseHeld {}
  const mine = new Mine("message");
  assert.deepEqual([mine.name, mine instanceof Mine, mine instanceof other.LeaseHeld], ["Mine", true, true]);
  assert.ok(!(new one.LeaseHeld("message") instanceof Mine));
});

test("one copy's helpers take the other's lease", async (t) => {
  const db = new pg.Client(process.env.POSTGRES_URL), client = new one.TestClient(), name = "invoices/copies";
  await db.connect();
  t.after(() => db.end());
  await assert.rejects(client.withLease(name, { seal: db }, async (lease) => {
    await assert.rejects(client.withLease(name, {}, assert.fail), other.LeaseHeld);
    await other.fenced(db, lease, async () => {
      await other.present(db, lease);
      await db.query("INSERT INTO payments VALUES ('copies', 1)");
      await assert.rejects(one.fenced(db, lease, assert.fail), /another fenced\(\) call/);
    });
    await db.query("SELECT fence.enter($1, $2)", [name, lease.token + 1]);
    await assert.rejects(other.fenced(db, lease, assert.fail), one.StaleToken);
    assert.ok(lease.signal.aborted);
  }), one.StaleToken);
  assert.equal((await db.query("SELECT FROM payments WHERE invoice = 'copies'")).rowCount, 1);
});
