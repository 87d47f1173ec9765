// The scenario worker. clients/worker_test.go describes its protocol.

import { once } from "node:events";
import { Client } from "highwater";

const job = JSON.parse(process.argv.at(-1));
const useFetch = process.argv[2] === "no-fetch" ? false : undefined;
const finished = once(process.stdin.resume(), "end");
const shutdown = new AbortController();
process.on("SIGINT", () => shutdown.abort());

async function run() {
  const client = new Client({ timeoutMs: job.timeout_ms, useFetch });
  if (job.sequence) return console.log(`value ${await client.next(job.sequence)}`);
  await Promise.all(job.resources.map((resource) => {
    const options = { ttlMs: job.ttl_ms, waitMs: job.wait_ms, signal: shutdown.signal };
    return client.withLease(resource, options, async (lease) => {
      console.log(`held ${lease.token}`);
      await Promise.race([finished, once(lease.signal, "abort")]);
    });
  }));
}

run()
  .then(() => "done", (error) => (error.name === "AbortError" ? "cancelled" : `error ${error.code} ${error.message}`))
  .then((outcome) => {
    console.log(outcome);
    process.stdin.destroy();
  });
