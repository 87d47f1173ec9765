// Holds and releases a lease per task on one client. The first argument is "default" or "no-fetch".
// system/worker.go describes the other arguments and the report.

import { Client } from "../../../clients/typescript/src/index.js";

const [network, address, tasks, warmUp, duration] = process.argv.slice(2);
const client = new Client({ endpoints: `http://${address}`, useFetch: network === "no-fetch" ? false : undefined });
const prefix = `load-${Math.random().toString(16).slice(2)}`;
const now = () => performance.now() / 1000;
let highest = 0;

async function cycle(name: string): Promise<void> {
  const floor = highest;
  const token = await client.withLease(name, {}, async (lease) => lease.token);
  if (!(token > floor) || token === highest) throw new Error(`token did not increase: ${token} after ${highest}`);
  highest = Math.max(highest, token);
}

async function run(seconds: number): Promise<{ seconds: number; latencies: number[] }> {
  const latencies: number[] = [];
  const began = now();
  await Promise.all(Array.from({ length: Number(tasks) }, async (_, task) => {
    do {
      const start = now();
      await cycle(`${prefix}-${task}`);
      latencies.push(now() - start);
    } while (now() - began < seconds);
  }));
  return { seconds: now() - began, latencies };
}

async function main(): Promise<void> {
  console.log(JSON.stringify([await run(Number(warmUp)), await run(Number(duration))]));
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
