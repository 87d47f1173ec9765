"""The scenario worker, blocking or asyncio. test/clients/scenarios/worker_test.go describes its protocol."""

import asyncio
import contextlib
import json
import math
import signal
import sys
import threading
import time

import highwater

mode, job = sys.argv[1], json.loads(sys.argv[2])
terms = {"ttl": job["ttl_ms"] / 1000, "wait": math.inf if job["wait_ms"] < 0 else job["wait_ms"] / 1000}
resources, tasks = job["resources"] or [], job.get("tasks") or []
limit, work = job.get("limit") or None, job.get("work_ms", 0) / 1000


def close():
    if mode == "asyncio":
        asyncio.run(client.close())
    else:
        client.close()


closer = threading.Thread(target=close)


@contextlib.contextmanager
def reported(index):
    line = f"task {index}"
    try:
        yield
    except highwater.HighwaterError as error:
        line += f" error {error.code} {error}"
    if not closer.ident:
        sys.stdout.write(line + "\n")


def run_blocking():
    if job["sequence"]:
        return print("value", client.next(job["sequence"]))

    def task(index, name):
        with reported(index), client.hold(name, limit=limit, **terms):
            time.sleep(work)

    with contextlib.ExitStack() as stack:
        leases = [stack.enter_context(client.hold(resource, **terms)) for resource in resources]
        for lease in leases:
            print("held", lease.token)
        threads = [threading.Thread(target=task, args=each, daemon=True) for each in enumerate(tasks)]
        for thread in threads:
            thread.start()
        lost = leases[0].lost if leases else threading.Event()
        while stdin.is_alive() and not closer.ident and not lost.wait(0.05):
            pass
        for thread in threads:
            thread.join()


async def run_asyncio():
    if job["sequence"]:
        return print("value", await client.next(job["sequence"]))

    async def task(index, name):
        with reported(index):
            async with client.hold(name, limit=limit, **terms):
                await asyncio.sleep(work)

    async def run_tasks():
        for _ in resources:
            await held.acquire()
        await asyncio.gather(*(task(*each) for each in enumerate(tasks)))
        while stdin.is_alive() and not closer.ident:
            await asyncio.sleep(0.05)

    async def hold(resource):
        async with client.hold(resource, **terms) as lease:
            print("held", lease.token)
            held.release()
            await asyncio.shield(finished)

    held = asyncio.Semaphore(0)
    finished = asyncio.create_task(run_tasks())
    await asyncio.gather(*map(hold, resources))
    await finished


signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGUSR2, lambda *_: closer.start())
stdin = threading.Thread(target=sys.stdin.buffer.raw.read, daemon=True)
stdin.start()
try:
    client = (highwater.AsyncClient if mode == "asyncio" else highwater.Client)(timeout=job["timeout_ms"] / 1000)
    if mode == "asyncio":
        asyncio.run(run_asyncio())
    else:
        run_blocking()
    outcome = "done"
except KeyboardInterrupt:
    outcome = "cancelled"
except highwater.HighwaterError as error:
    outcome = f"error {error.code} {error}"
if closer.ident:
    closer.join()
    print("closed")
    stdin.join()
else:
    print(outcome)
