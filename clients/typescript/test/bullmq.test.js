// leasedWorker on a real Redis, with BullMQ's default settings. With an argument, this is a worker that logs its jobs.
import assert from "node:assert/strict";
import { execFileSync, fork } from "node:child_process";
import { once } from "node:events";
import process, { argv, env } from "node:process";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import { Client, leasedWorker } from "highwater";

const connection = { path: env.REDIS_SOCKET }, client = new Client();
const start = (name, work, options) => leasedWorker(Worker, name, work, { connection, client, resource: () => name, ...options });
const aborted = ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve));
const closing = (t, it) => (t.after(() => it.close()), it);

async function until(condition) {
  while (!await condition()) await setTimeout(20);
}

async function completed(queue, count) {
  await until(async () => {
    assert.equal(await queue.getFailedCount(), 0);
    return await queue.getCompletedCount() === count;
  });
}

function scenario(name, run) {
  const id = name.replaceAll(/\W/g, "-");
  test(name, { timeout: 180_000 }, (t) => run(t, id, closing(t, new Queue(id, { connection }))));
}

if (argv[2]) start(argv[2], (_, lease) => (process.send("running"), aborted(lease)));
else describe("leasedWorker", { concurrency: true }, () => {
  for (const signal of ["SIGKILL", "SIGSTOP"]) {
    scenario(`a job survives ${signal}`, async (t, id, queue) => {
      const first = fork(import.meta.filename, [id]);
      t.after(() => first.kill("SIGKILL"));
      await queue.add("job", {});
      await once(first, "message");
      first.kill(signal);
      closing(t, start(id, () => undefined));
      await completed(queue, 1);
    });
  }

  for (const workers of [1, 3]) {
    scenario(`${workers} workers run each job alone`, async (t, id, queue) => {
      let running = 0;
      for (let i = 0; i < workers; i++) {
        closing(t, start(id, async () => {
          assert.equal(++running, 1);
          await client.next(id);
          running--;
        }));
      }
      await queue.addBulk([1, 2, 3, 4].map((data) => ({ name: "job", data })));
      await completed(queue, 4);
    });
  }

  scenario("a lost lease spends no attempt", async (t, id, queue) => {
    let runs = 0;
    closing(t, start(id, async (_, lease) => {
      if (++runs > 1) return;
      execFileSync("highwater", ["revoke", id], { stdio: "ignore" });
      await aborted(lease);
      throw new Error("the connection was closed");
    })).on("error", () => undefined);
    await queue.add("job", {});
    await completed(queue, 1);
    assert.equal(runs, 2);
  });

  scenario("an outage spends no attempt", async (t, id, queue) => {
    const cutOff = start(id, assert.fail, { client: new Client({ endpoints: env.UNUSED_ENDPOINT, timeoutMs: 200 }) });
    const failure = once(cutOff, "error");
    await queue.add("job", {});
    assert.equal((await failure)[0].code, "no-leader");
    await cutOff.close();
    closing(t, start(id, () => undefined));
    await completed(queue, 1);
  });

  scenario("a job that hangs fails after its attempts", async (t, id, queue) => {
    closing(t, start(id, (_, lease) => aborted(lease), { lease: { maxHoldMs: 2000 } }));
    await queue.add("job", {}, { attempts: 2 });
    await until(() => queue.getFailedCount());
    const [job] = await queue.getFailed();
    assert.match(job.failedReason, /maxHoldMs/);
    assert.equal(job.attemptsMade, 2);
  });

  scenario("a burst during a run causes one more run", async (t, id, queue) => {
    const change = () => queue.add("job", {}, { deduplication: { id, keepLastIfActive: true } }), read = [];
    let version = 0;
    closing(t, start(id, async () => {
      read.push(version);
      for (; version < 100; version++) await change();
    }));
    await change();
    await completed(queue, 2);
    assert.deepEqual(read, [0, 100]);
  });
});
