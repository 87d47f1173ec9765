// The behaviour driver. test/clients/scenarios/driver_test.go describes its protocol.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { Client, nameSegment } from "highwater";
import { TestClient } from "highwater/testing";

const [mode, timeoutMs = 60000] = process.argv.slice(2);
const client = mode === "testing" ? new TestClient() : new Client({ timeoutMs: Number(timeoutMs) });
const holds = new Map();
let problem; // of the latest error

const operations = {
  hold({ id, name, holder, ttl_ms: ttlMs, wait_ms: waitMs, metadata, limit, min_hold_ms: minHoldMs, ...rest }) {
    const hold = { stop: new AbortController() };
    const left = new Promise((resolve) => (hold.leave = resolve));
    hold.entered = new Promise((resolve, reject) => {
      const options = {
        holder, ttlMs, waitMs: waitMs < 0 ? Infinity : waitMs, metadata, limit: limit || undefined, minHoldMs,
        maxHoldMs: rest.max_hold_ms, replacing: rest.token || undefined, signal: hold.stop.signal,
      };
      hold.returned = client.withLease(name, options, (lease) => {
        resolve(lease);
        return left;
      });
      hold.returned.catch(reject);
    });
    hold.entered.catch(() => {}); // reported by "granted"
    holds.set(id, hold);
    return "started";
  },
  once({ id, name, run, holder, ttl_ms: ttlMs, wait_ms: waitMs }) {
    const entered = Promise.withResolvers(), left = Promise.withResolvers();
    const returned = client.runOnce(name, run, { holder, ttlMs, waitMs: waitMs < 0 ? Infinity : waitMs }, async (lease) => {
      entered.resolve(lease);
      if (await left.promise === "failure") throw new RangeError();
    }).then((ran) => ran ? "ran" : "skipped", (error) => error instanceof RangeError ? "failed" : Promise.reject(error));
    returned.then((outcome) => entered.reject(new Error(outcome)), entered.reject);
    entered.promise.catch(() => {}); // reported by "granted"
    holds.set(id, { entered: entered.promise, leave: left.resolve, returned });
    return "started";
  },
  finish({ id, name }) {
    holds.get(id).leave(name);
    return holds.get(id).returned;
  },
  granted: async ({ id }) => `held ${(await holds.get(id).entered).token}`,
  async slot({ id }) {
    const { slot, resource } = await holds.get(id).entered;
    return `slot ${slot ?? "none"} ${resource}`;
  },
  async lost({ id }) {
    const { signal } = await holds.get(id).entered;
    if (!signal.aborted) await once(signal, "abort");
    return "lost";
  },
  async progress({ id }) {
    (await holds.get(id).entered).progress();
    return "progressed";
  },
  async leave({ id }) {
    holds.get(id).leave();
    await holds.get(id).returned;
    return "done";
  },
  async cancel({ id }) {
    holds.get(id).stop.abort();
    await holds.get(id).returned.catch(() => {});
    return "cancelled";
  },
  reserve: async ({ name, holder, ttl_ms: ttlMs, metadata }) =>
    `held ${await client.reserve(name, { holder, ttlMs, metadata })}`,
  async release({ name, token }) {
    await client.release(name, token);
    return "released";
  },
  async get({ name }) {
    const lease = await client.get(name);
    return lease ? `held ${lease.token} ${lease.holder} ${JSON.stringify(lease.metadata ?? null)}` : "free";
  },
  async next({ name, count }) {
    const { first, last } = await client.nextRange(name, count);
    return `values ${first} ${last}`;
  },
  async ensure({ name, above }) {
    await client.ensureSequence(name, { above });
    return "ensured";
  },
  segment: ({ name }) => `segment ${nameSegment(name)}`,
  revoke({ name }) {
    client.revoke(name);
    return "revoked";
  },
  take_over({ name }) {
    const { token, slot } = client.takeOver(name);
    return `held ${token} slot ${slot ?? "none"}`;
  },
  problem: () => JSON.stringify(problem ?? {}),
};

async function serve() {
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line);
    try {
      console.log(await operations[command.op](command));
    } catch (error) {
      problem = error.problem;
      console.log(`error ${error.code} ${error.message}`);
    }
  }
}

void serve();
