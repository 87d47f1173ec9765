// Runs the scenario of generated_test.go with the types from openapi-typescript.

import createClient from "openapi-fetch";
import type { paths } from "./api.js";

const [baseUrl, name] = process.argv.slice(2);
const c = createClient<paths>({ baseUrl });
const LEASE = "/v1/leases/{resource}", SESSION = "/v1/sessions/{session}", params = { path: { resource: name } };

async function ok<T>(call: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await call;
  if (data === undefined) throw new Error(JSON.stringify(error));
  return data;
}

const keyed = { ...params, header: { "Idempotency-Key": "typescript" } };
const { resource, token } = await ok(c.POST(LEASE, { params: keyed, body: { holder: "A", ttl_ms: 60_000 } }));
console.log("acquired", resource);
const { error: held } = await c.POST(LEASE, { params, body: { holder: "B" } });
console.log("refused", held?.type, held?.holder);
console.log("renewed", (await ok(c.PUT(LEASE, { params, body: { token } }))).token === token);
console.log("released", (await ok(c.DELETE(LEASE, { params: { ...params, query: { token } } }))).released);

const brief = await ok(c.POST(LEASE, { params, body: { holder: "A", ttl_ms: 1000 } }));
const next = await ok(c.POST(LEASE, { params, body: { holder: "B", wait_ms: 30_000 } }));
console.log("waited", next.token > brief.token);

const { session } = await ok(c.POST("/v1/sessions", { body: { holder: "A" } }));
await ok(c.POST(LEASE, { params: { path: { resource: `${name}/part` } }, body: { holder: "A", session } }));
console.log("session", (await ok(c.PUT(SESSION, { params: { path: { session } } }))).leases[0].resource);
console.log("ended", (await ok(c.DELETE(SESSION, { params: { path: { session } } }))).ended);

const values = await ok(c.POST("/v1/sequences/{sequence}", { params: { path: { sequence: name } }, body: { count: 3 } }));
console.log("values", values.last - values.first + 1);

const operations = (["release", "renew"] as const).map((op) => ({ op, resource: name, token: next.token }));
const { results } = await ok(c.POST("/v1/batch", { body: { operations } }));
console.log("batch", results[0].status, results[1].type);
