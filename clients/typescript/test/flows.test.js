// BullMQ's own features under leasedWorker. test/clients/scenarios/lostjobs_test.go checks that no job is lost.

import assert from "node:assert/strict";
import { once } from "node:events";
import { env } from "node:process";
import test from "node:test";
import { Queue, WaitingChildrenError, Worker } from "bullmq";
import { leasedWorker } from "highwater";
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
