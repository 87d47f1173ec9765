"""The tasks of load/task.go. Takes a task, the endpoints and a count, and prints one result a line until killed."""

import asyncio
import itertools
import sys
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager

import highwater


def report(result: str) -> None:
    print(result, flush=True)


@contextmanager
def reported() -> Iterator[None]:
    try:
        yield
    except highwater.LeaseLost:
        report("lost")
    except highwater.OutcomeUnknown:
        report("unknown")
    except highwater.HighwaterError:
        report("refused")
    else:
        report("ok")


async def sequence(tasks: asyncio.TaskGroup, endpoints: str, count: int) -> None:
    client, began = highwater.AsyncClient(endpoints, timeout=4), time.monotonic()

    async def call() -> None:
        with reported():
            await client.next("load")

    for i in itertools.count():
        await asyncio.sleep(began + i / count - time.monotonic())
        tasks.create_task(call())


async def hold(tasks: asyncio.TaskGroup, endpoints: str, count: int) -> None:
    client, granted = highwater.AsyncClient(endpoints), asyncio.Semaphore(0)

    async def keep() -> None:
        with reported():
            async with client.hold(uuid.uuid4().hex):
                report("ok")
                granted.release()
                await asyncio.Event().wait()

    for _ in range(count):
        tasks.create_task(keep())
        await granted.acquire()


async def cycle(tasks: asyncio.TaskGroup, endpoints: str, count: int) -> None:
    async def repeat(client: highwater.AsyncClient) -> None:
        while True:
            with reported():
                async with client.hold(uuid.uuid4().hex):
                    report("ok")
            await asyncio.sleep(1)

    for _ in range(count):
        tasks.create_task(repeat(highwater.AsyncClient(endpoints)))
        await asyncio.sleep(1 / count)


async def main(task: str, endpoints: str, count: str) -> None:
    async with asyncio.TaskGroup() as tasks:
        await {"sequence": sequence, "hold": hold, "cycle": cycle}[task](tasks, endpoints, int(count))
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
