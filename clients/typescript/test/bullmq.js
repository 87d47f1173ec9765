// The BullMQ worker of the manual, which NestJS builds if NEST is set, or a trigger.
// test/clients/scenarios/jobsite_test.go judges it.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import process, { argv, env, pid, stdin } from "node:process";
import { createInterface } from "node:readline";
import { Queue, Worker } from "bullmq";
import { Client, fenced, LeaseHeld, leasedProcessor, leasedWorker, nameSegment } from "highwater";

const [host, port] = env.BROKER.split(":"), connection = { host, port: Number(port) };

const report = async (event, fields) => (await fetch(`${env.JUDGE}/${event}?${new URLSearchParams(fields)}`)).text();

const responses = {
  ok() {},
  async hang({ signal }) {
    if (!signal.aborted) await once(signal, "abort");
    throw new Error("the connection was closed");
  },
  fail() {
    throw new LeaseHeld("the job needs another resource, which is held");
  },
  block() {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 16_000);
  },
  async misuse(lease) {
    const db = new (await import("pg")).Client(env.POSTGRES_URL);
    await db.connect();
    await db.query("CREATE TEMPORARY TABLE credits (id int PRIMARY KEY)");
    await fenced(db, lease, () => db.query("INSERT INTO credits VALUES (1), (1)").catch(() => {})).finally(() => db.end());
  },
};

async function save({ job }, lease) {
  await responses[await report("run", { job, resource: lease.resource, token: lease.token, pid })](lease);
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

const recipe = (pattern) => pattern.exec(readFileSync(env.RECIPES, "utf8"))[1];
const evaluate = (code, names) => new Function(...Object.keys(names), code)(...Object.values(names));

async function seal(lease) {
  const db = new (await import("pg")).Client(env.POSTGRES_URL);
  await db.connect();
  await fenced(db, lease, () => {}).finally(() => db.end());
}

async function drain({ data }, lease) {
  while (data.items.length) await report("item", { job: data.items.pop() });
  await save(data, lease);
}

function worker() {
  const client = new Client(), names = { leasedWorker, Worker: ReportingWorker, connection, client, nameSegment, save };
  const start = () => evaluate(`return ${recipe(/```js\n(leasedWorker.*?)```/s)}`, names);
  const other = (queue, options) => leasedWorker(ReportingWorker, queue, (job, lease) => save(job.data, lease), {
    connection, client, resource: () => queue, ...options,
  });
  const workers = [
    start(), start(),
    other("limited", { lease: { maxHoldMs: 2000 } }),
    other("fragile", { maxStalledCount: 1, stalledInterval: 1000, lockDuration: 3_600_000 }),
    other("patient", { resource: () => "exports/1", lease: { waitMs: 3_600_000 }, concurrency: 2 }),
    other("sealed", { resource: () => "invoices/1", lease: { seal } }),
    other("missealed", { lease: { seal() {} } }),
    leasedWorker(ReportingWorker, "draining", drain, { connection, client, resource: () => "exports/1", stalledInterval: 1000 }),
  ];
  process.on("SIGTERM", () => Promise.all(workers.map((each) => each.close())));
}

async function nestWorker() {
  const [bull, { Inject, Module }, { NestFactory }, { transform }] = await Promise.all(
    ["@nestjs/bullmq", "@nestjs/common", "@nestjs/core", "esbuild"].map((name) => import(name)),
  );
  const { code } = await transform(recipe(/```ts\n(const options.*?)```/s), {
    loader: "ts", format: "cjs", tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
  });
  const module = {}, notifyOperator = (job) => report("alerted", job.data);
  evaluate(code, { module, ...bull, Inject, Client, leasedProcessor, nameSegment, save, notifyOperator });
  bull.BullModule.workerClass = ReportingWorker;
  class Application {}
  Module({
    imports: [bull.BullModule.forRoot({ connection }), bull.BullModule.registerQueue({ name: "exports" })],
    providers: [module.exports.ExportProcessor, { provide: Client, useValue: new Client() }],
  })(Application);
  (await NestFactory.createApplicationContext(Application, { logger: ["error"] })).enableShutdownHooks();
}

async function trigger() {
  const [exports, limited, fragile, patient, sealed, missealed, draining] =
    ["exports", "limited", "fragile", "patient", "sealed", "missealed", "draining"].map((name) => new Queue(name, { connection }));
  const yearly = { pattern: "0 0 1 1 *", immediately: true };
  const kinds = {
    export: (data) => exports.add("job", data),
    again: (data) => exports.add("job", data),
    change: (data) => exports.add("job", data, { deduplication: { id: "change", keepLastIfActive: true } }),
    separate: (data) => exports.add("job", { ...data, id: data.job }),
    payload: (data) => exports.add("job", { ...data, id: 1 }),
    limited: (data) => limited.add("job", data, { attempts: 2 }),
    fragile: (data) => fragile.add("job", data),
    patient: (data) => patient.add("job", data),
    sealed: (data) => sealed.add("job", data),
    missealed: (data) => missealed.add("job", data),
    draining: (data) => draining.add("job", { ...data, items: [1, 2, 3] }),
    "retry-fragile": () => fragile.retryJobs(),
    "each-second": (data) => exports.upsertJobScheduler(data.job, { every: 1000 }, { data }),
    "rare-tick": (data) => exports.upsertJobScheduler(data.job, yearly, { data }),
    "fragile-tick": (data) => fragile.upsertJobScheduler(data.job, yearly, { data }),
  };
  for await (const kind of createInterface({ input: stdin })) {
    const data = { id: "1", job: kind === "change" ? kind : randomUUID() };
    await kinds[kind](data);
    console.log("sent", data.job);
  }
}

await { worker: env.NEST ? nestWorker : worker, trigger }[argv[2]]();
