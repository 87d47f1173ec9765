// Like jobs.py, for BullMQ.

import { argv, stdin } from "node:process";
import { createInterface } from "node:readline";
import { Queue, Worker } from "bullmq";
import { Client, leasedWorker } from "highwater";

const [host, port] = argv[2].split(":"), options = { connection: { host, port: Number(port) }, concurrency: 2 };
const client = new Client(), plain = new Queue("plain", options), leased = new Queue("leased", options);
const waiting = new Queue("waiting", options), leasing = { ...options, client, resource: (job) => `jobs/${job.data.name}` };
const workers = [
  new Worker("plain", async () => {}, options),
  leasedWorker(Worker, "leased", () => {}, leasing),
  leasedWorker(Worker, "waiting", () => {}, { ...leasing, lease: { waitMs: 1000 } }),
];

let left, burst;
for (const worker of workers) {
  worker.on("completed", () => --left || burst.resolve()).on("failed", (_, error) => burst.reject(error));
}
for await (const line of createInterface({ input: stdin })) {
  const [kind, jobs] = line.split(" ");
  [left, burst] = [Number(jobs), Promise.withResolvers()];
  for (let i = 0; i < jobs; i++) await ({ plain, waiting }[kind] ?? leased).add("job", { name: kind === "separate" ? i : 0 });
  await burst.promise;
  console.log("done");
}
await Promise.all([...workers, plain, leased, waiting, client].map((each) => each.close()));
