// The BullMQ worker of the manual, or a trigger. test/clients/scenarios/jobsite_test.go judges it.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import process, { argv, env, pid, stdin } from "node:process";
import { createInterface } from "node:readline";
import { Queue, Worker } from "bullmq";
import { Client, leasedWorker, nameSegment } from "highwater";

const [host, port] = env.BROKER.split(":"), connection = { host, port: Number(port) };

const report = async (event, fields) => (await fetch(`${env.JUDGE}/${event}?${new URLSearchParams(fields)}`)).text();

async function save({ job }, { resource, token, signal }) {
  if (await report("run", { job, resource, token, pid }) === "ok") return;
  if (!signal.aborted) await once(signal, "abort");
  throw new Error("the connection was closed");
}

class ReportingWorker extends Worker {
  constructor(queue, processor, options) {
    super(queue, (job, token) => processor(job, token).catch(async (error) => {
      if (error.name === "DelayedError") await report("postponed", job.data);
      throw error;
    }), options);
    this.on("completed", (job) => report("succeeded", job.data));
    this.on("failed", (job) => job.finishedOn && report("failed", job.data));
    this.on("error", (error) => console.log(String(error)));
  }
}

function worker() {
  const client = new Client(), [, recipe] = /```js\n(leasedWorker.*?)```/s.exec(readFileSync(env.RECIPES, "utf8"));
  const names = { leasedWorker, Worker: ReportingWorker, connection, client, nameSegment, save };
  const start = () => new Function(...Object.keys(names), `return ${recipe}`)(...Object.values(names));
  const workers = [start(), start(), leasedWorker(ReportingWorker, "limited", (job, lease) => save(job.data, lease), {
    connection, client, resource: () => "limited", lease: { maxHoldMs: 2000 },
  })];
  process.on("SIGTERM", () => Promise.all(workers.map((each) => each.close())));
}

async function trigger() {
  const exports = new Queue("exports", { connection }), limited = new Queue("limited", { connection });
  for await (const kind of createInterface({ input: stdin })) {
    const data = { id: "1", job: kind === "change" ? kind : randomUUID() };
    if (kind === "limited") await limited.add("job", data, { attempts: 2 });
    else await exports.add("job", data, kind === "change" ? { deduplication: { id: kind, keepLastIfActive: true } } : {});
    console.log("sent", data.job);
  }
}

await { worker, trigger }[argv[2]]();
