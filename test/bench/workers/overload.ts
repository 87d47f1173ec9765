// The tasks of load/task.go. Takes a task, the endpoints and a count, and prints one result a line until killed.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, HighwaterError, LeaseLost, OutcomeUnknown } from "../../../clients/typescript/src/index.js";

const [task, endpoints, count] = process.argv.slice(2);

async function reported(call: Promise<unknown>): Promise<void> {
  try {
    await call;
    console.log("ok");
  } catch (error) {
    if (!(error instanceof HighwaterError)) throw error;
    console.log(error instanceof LeaseLost ? "lost" : error instanceof OutcomeUnknown ? "unknown" : "refused");
  }
}

async function sequence(rate: number): Promise<void> {
  const client = new Client({ endpoints, timeoutMs: 4000 });
  for (let due = performance.now(); ; due += 1000 / rate) {
    const early = due - performance.now();
    if (early > 0) await sleep(early); // a busy event loop must not lower the rate
    void reported(client.next("load"));
  }
}

async function hold(leases: number): Promise<void> {
  const client = new Client({ endpoints });
  for (let i = 0; i < leases; i++) {
    await new Promise<void>((granted) => void reported(client.withLease(randomUUID(), {}, async (lease) => {
      console.log("ok");
      granted();
      await new Promise((ended) => lease.signal.addEventListener("abort", ended));
      lease.check();
    })));
  }
  await sleep(2 ** 30); // even if every lease is lost
}

async function cycle(clients: number): Promise<void> {
  await Promise.all(Array.from({ length: clients }, async (_, i) => {
    const client = new Client({ endpoints });
    for (await sleep(1000 * i / clients); ; await sleep(1000)) {
      await reported(client.withLease(randomUUID(), {}, () => console.log("ok")));
    }
  }));
}

const tasks: Record<string, (count: number) => Promise<void>> = { sequence, hold, cycle };
void tasks[task](Number(count));
