// The listener, and the manual's recipe for Prometheus. Run it in the directory clients.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import test from "node:test";
import { LeaseLost } from "highwater";
import { TestClient } from "highwater/testing";
import { register } from "prom-client";
import { Events } from "../dist/events.js";
import { advanceTo, never, now, refusal, simulate, sleep } from "./simulation.js";

const NO_LEADER = refusal(503, "no-leader", { applied: "no" });

test("a retry has a cause unless it is a hedge, and a failover follows", async () => {
  const events = [], { client } = simulate(({ node }) => ({ n1: NO_LEADER, n2: never() })[node]);
  await Promise.all([client({ listener: (event) => events.push(event) }).next("ids"), advanceTo(1000)]);
  for (let i = 0; i < 3; i++) await advanceTo(now);
  assert.deepEqual(events.map(({ kind, endpoint, cause }) => [kind, endpoint, cause?.code]), [
    ["retry", "http://n2.invalid", "no-leader"],
    ["retry", "http://n3.invalid", undefined],
    ["failover", "http://n3.invalid", undefined],
  ]);
});

test("each late renewal and a loss are reported once", async () => {
  const events = [], listener = (event) => event.resource && events.push(event);
  const { client } = simulate(({ op }) => (op === "renew" && (now < 4500 || now > 6000) ? NO_LEADER : undefined));
  const hold = client({ listener }).withLease("a", { ttlMs: 8000 }, () => sleep(20000));
  await Promise.all([assert.rejects(hold, LeaseLost), advanceTo(21000)]);
  assert.deepEqual(events.map(({ kind }) => kind), ["late-renewal", "late-renewal", "loss"]);
  assert.deepEqual(events[0], { kind: "late-renewal", resource: "a", token: 1, remainingMs: 4000, dropped: 0 });
  assert.equal(events[2].cause.cause.code, "no-leader");
});

test("neither a release nor the end of a lease before its callback is a loss", async () => {
  let client, seals = 0;
  const first = new Promise((listener) => (client = new TestClient({ listener })));
  const seal = async () => seals++ || client.revoke("a");
  await Promise.all([client.withLease("a", { waitMs: Infinity, seal }, () => {}), advanceTo(now + 100)]);
  await assert.rejects(client.withLease("b", {}, () => client.revoke("b")), LeaseLost);
  const { kind, resource, cause } = await first;
  assert.deepEqual([kind, resource, cause.problem.reason], ["loss", "b", "revoked"]);
});

test("a listener that throws, rejects or hangs costs no lease, and one warning", async () => {
  const faults = [() => assert.fail("first"), async () => assert.fail("second"), never], warnings = [];
  process.on("warning", ({ name }) => warnings.push(name));
  const { client, requests } = simulate(() => (requests.length % 2 ? NO_LEADER : undefined));
  const hold = client({ listener: () => faults.shift()() }).withLease("a", {}, () => sleep(30000));
  await Promise.all([hold, advanceTo(31000)]);
  assert.deepEqual([faults, warnings], [[], ["HighwaterWarning"]]);
});

test("the oldest events beyond 4,096 are dropped and counted", async () => {
  const got = [];
  await new Promise((resolve) => {
    const events = new Events((event) => (got.push(event) < 2 ? undefined : never(resolve())));
    for (let token = 0; token < 4100; token++) events.emit({ token });
  });
  assert.deepEqual(got, [{ token: 4, dropped: 4 }, { token: 5, dropped: 0 }]);
});

test("the manual's listener feeds Prometheus", async () => {
  const page = readFileSync(process.argv[2], "utf8");
  const [recipe] = /import .* from "prom-client"[^`]*/.exec(page);
  const file = new URL("prometheus.js", import.meta.url);
  writeFileSync(file, `import { Client } from "highwater";\n${recipe}export { client };`);
  process.env.HIGHWATER_ENDPOINTS = "http://n1.invalid,http://n2.invalid";
  simulate(({ op, node }) => (node === "n1" || op === "renew" ? NO_LEADER : undefined));
  const { client } = await import(file);
  await Promise.all([assert.rejects(client.withLease("a", {}, () => sleep(15000)), LeaseLost), advanceTo(16000)]);
  for (const kind of ["retry", "failover", "late-renewal", "loss"]) {
    assert.match(await register.metrics(), new RegExp(`^highwater_client_events_total{kind="${kind}"} [1-9]`, "m"));
  }
});
