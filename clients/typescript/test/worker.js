// The scenario worker. test/clients/scenarios/worker_test.go describes its protocol.

import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "highwater";

const job = JSON.parse(process.argv.at(-1));
const useFetch = process.argv[2] === "no-fetch" ? false : undefined;
const finished = once(process.stdin.resume(), "end");
const shutdown = new AbortController();
const waitMs = job.wait_ms < 0 ? Infinity : job.wait_ms;
let closed = false;
process.on("SIGINT", () => shutdown.abort());

async function runTask(client, name, index) {
  const options = { ttlMs: job.ttl_ms, waitMs, limit: job.limit || undefined, signal: shutdown.signal };
  const outcome = await client.withLease(name, options, () => sleep(job.work_ms))
    .then(() => "", (error) => ` error ${error.code} ${error.message}`);
  if (!closed) console.log(`task ${index}${outcome}`);
}

async function run() {
  const client = new Client({ timeoutMs: job.timeout_ms, useFetch });
  process.on("SIGUSR2", () => {
    closed = true;
    client.close();
  });
  if (job.sequence) return console.log(`value ${await client.next(job.sequence)}`);
  let unheld = job.resources.length, tasks = [];
  const startTasks = () => (tasks = (job.tasks ?? []).map((name, index) => runTask(client, name, index)));
  if (!unheld) startTasks();
  const holds = job.resources.map((resource) => {
    return client.withLease(resource, { ttlMs: job.ttl_ms, waitMs, signal: shutdown.signal }, async (lease) => {
      console.log(`held ${lease.token}`);
      if (!--unheld) startTasks();
      await Promise.race([finished, once(lease.signal, "abort")]);
    });
  });
  try {
    await Promise.all(holds);
  } finally {
    if (closed) await Promise.allSettled([...holds, ...tasks]);
  }
  await Promise.all(tasks);
  if (!closed && !holds.length) await finished;
}

run()
  .then(() => "done", (error) => (error.name === "AbortError" ? "cancelled" : `error ${error.code} ${error.message}`))
  .then((outcome) => {
    console.log(closed ? "closed" : outcome);
    if (!closed) process.stdin.destroy();
  });
