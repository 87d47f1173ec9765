// BullMQ's own features under leasedWorker. test/clients/scenarios/lostjobs_test.go checks that no job is lost.

import assert from "node:assert/strict";
import { once } from "node:events";
import { env } from "node:process";
import test from "node:test";
import { DelayedError, Job, Queue, WaitingChildrenError, Worker } from "bullmq";
import { leasedProcessor, leasedWorker } from "highwater";
import { TestClient } from "highwater/testing";

const [host, port] = env.BROKER.split(":"), connection = { host, port: Number(port) };

function start(t, name, work) {
  const options = { connection, concurrency: 2, client: new TestClient(), resource: () => name };
  const queue = new Queue(name, { connection }), worker = leasedWorker(Worker, name, work, options);
  t.after(() => Promise.all([worker.close(), queue.close()]));
  return { queue, worker };
}

test("cancelJob reaches the work", async (t) => {
  const { queue, worker } = start(t, "cancelled", (job, lease, signal) => {
    worker.cancelJob(job.id, "by the user");
    signal.throwIfAborted();
  });
  const ended = Promise.race([once(worker, "failed"), once(worker, "completed")]);
  await queue.add("job", {});
  assert.match(String((await ended)[1]), /by the user/);
});

test("a parent waits for children that need its resource", async (t) => {
  const { promise, resolve, reject } = Promise.withResolvers();
  const { queue, worker } = start(t, "flow", async (job) => {
    if (job.name === "child") return job.data.n;
    if (!job.data.sent) {
      for (const n of [1, 2]) await queue.add("child", { n }, { parent: { id: job.id, queue: job.queueQualifiedName } });
      await job.updateData({ sent: true });
    }
    if (await job.moveToWaitingChildren(job.token)) throw new WaitingChildrenError();
    return Object.values(await job.getChildrenValues()).sort();
  });
  worker.on("completed", (job, result) => job.name === "parent" && resolve(result));
  worker.on("failed", (job, error) => reject(error));
  await queue.add("parent", {});
  assert.deepEqual(await promise, [1, 2]);
});

/** Adds a job that runs until the others are delayed behind it and `meanwhile` has ended. Returns the order of `count` runs. */
async function burst(t, jobs, count, meanwhile = () => {}) {
  const [started, delayed, gate, done] = Array.from({ length: 4 }, () => Promise.withResolvers()), order = [];
  const { moveToDelayed } = Job.prototype;
  let moves = 0;
  t.mock.method(Job.prototype, "moveToDelayed", async function (due, token) {
    await moveToDelayed.call(this, due + 3_600_000, token); // so only a promotion brings it back
    if (++moves === jobs.length) delayed.resolve();
  });
  t.mock.timers.enable({ apis: ["Date"], now: Date.now() }); // however slow the test, no job becomes due
  const { queue } = start(t, t.name, async (job) => {
    started.resolve();
    await gate.promise;
    if (job.name !== "first" && order.push(job.name) === count) done.resolve();
  });
  await queue.add("first", {});
  await started.promise;
  const added = await queue.addBulk(jobs.map(([name, opts], i) => ({ name, data: {}, opts: { timestamp: Date.now() + i, ...opts } })));
  await delayed.promise;
  await meanwhile(...added);
  gate.resolve();
  await done.promise;
  return order.join("");
}

test("a job that ends promotes the oldest one that was delayed behind it", async (t) => {
  assert.equal(await burst(t, [["a"], ["b"], ["c"]], 3), "abc");
});

test("promotion follows priority", async (t) => {
  assert.equal(await burst(t, [["a", { priority: 5 }], ["b", { priority: 5 }], ["c", { priority: 1 }], ["d"]], 4), "dcab");
});

test("promotion spares a job whose delay the application has changed, and passes a removed job", async (t) => {
  const change = (a, b) => Promise.all([a.changeDelay(86_400_000), b.remove()]);
  assert.equal(await burst(t, [["a"], ["b"], ["c"], ["d"]], 2, change), "cd");
});

test("a tick is skipped only for a later one that will do the same", async () => {
  const client = new TestClient();
  const processor = leasedProcessor(assert.fail, { client, resource: (job) => job.resource, maxStalledCount: 10 });
  const isSkipped = (fields) => processor({
    repeatJobKey: "report", resource: "a", timestamp: 1, data: {}, progress: 0,
    attemptsStarted: 2, attemptsMade: 0, stalledCounter: 0, async moveToDelayed() {}, async promote() {}, ...fields,
  }).then(() => true, (error) => void assert.equal(error.name, new DelayedError().name));
  for (const resource of "ab") client.takeOver(resource);
  assert.ok(!await isSkipped({}));
  assert.ok(!await isSkipped({ timestamp: 2, attemptsStarted: 1 }));
  assert.ok(await isSkipped({}));
  for (const fields of [
    { timestamp: 2 }, { resource: "b" }, { repeatJobKey: "other" }, { repeatJobKey: undefined },
    { data: { step: 2 } }, { progress: 50 }, { attemptsMade: 1 }, { stalledCounter: 1 },
  ]) {
    assert.ok(!await isSkipped(fields), JSON.stringify(fields));
  }
});

test("a worker that cannot run its jobs is refused when it is defined", () => {
  const options = { connection, client: new TestClient(), resource: () => "a" };
  const refuses = (message, work, more) => {
    assert.throws(() => leasedWorker(Worker, "refused", work, { ...options, ...more }), { name: "BadRequest", message });
  };
  refuses(/sandboxed/, "/app/processor.js");
  refuses(/sandboxed/, new URL(import.meta.url));
  refuses(/maxStartedAttempts/, assert.fail, { maxStartedAttempts: 5 });
  refuses(/resource must be a function/, assert.fail, { resource: "a" });
  refuses(/client must be/, assert.fail, { client: undefined });
  refuses(/unknown option wait;/, assert.fail, { lease: { wait: 1 } });
  assert.throws(() => leasedProcessor(assert.fail, options), /maxStalledCount/);
});
