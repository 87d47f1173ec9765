"""Many waits, grants that end before they are used, and closing. python_test.go provides the cluster."""

import asyncio
import json
import math
import os
import socket
import subprocess
import sys
import textwrap
import unittest
import urllib.request
import uuid
from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import Any
from unittest import mock

import highwater
import highwater.testing
from highwater._transport import api
from highwater._system.background import Job
from highwater._holding.places import PER_NAME

PATIENCE = 180  # seconds for any one event; only a failing test waits this long


def queued(name: str) -> list[str]:
    url = f"{os.environ['HIGHWATER_ENDPOINTS']}/v1/queues/{name}"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        return [waiter["holder"] for waiter in json.load(response)["waiters"]]


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(PATIENCE):
        while not condition():
            await asyncio.sleep(0.01)


def script(source: str, *arguments: str) -> list[str]:
    command = [sys.executable, "-uc", textwrap.dedent(source), *arguments]
    return subprocess.check_output(command, text=True, timeout=PATIENCE).split()


class Waits(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(highwater.AsyncClient(timeout=60))
        self.holder = await self.enterAsyncContext(AsyncExitStack())
        self.name = uuid.uuid4().hex
        self.order: list[str] = []

    async def take(self, name: str) -> None:
        await self.holder.enter_async_context(self.client.hold(name, ttl=3600, holder="first"))

    def start(self, holder: str, name: str = "", wait: float = math.inf, client: Any = None) -> asyncio.Task[None]:
        async def work() -> None:
            async with (client or self.client).hold(name or self.name, ttl=3600, wait=wait, holder=holder):
                self.order.append(holder)

        return asyncio.create_task(work())

    async def test_further_waits_stay_in_the_process_in_order_and_starve_no_other_client(self) -> None:
        await self.take(self.name)
        tasks = [self.start(str(i)) for i in range(PER_NAME + 20)]
        await until(lambda: len(queued(self.name)) == PER_NAME)
        with self.assertRaisesRegex(highwater.LeaseHeld, "held by 'first'"):
            await self.start("impatient", wait=0.1)
        tasks.pop(PER_NAME + 5).cancel()
        tasks.append(self.start("other", client=highwater.AsyncClient(timeout=60)))
        await until(lambda: "other" in queued(self.name))
        self.assertEqual(len(queued(self.name)), PER_NAME + 1)
        await self.holder.aclose()
        await asyncio.gather(*tasks)
        self.assertEqual(self.order.index("other"), PER_NAME)
        self.assertEqual(len(self.order), len(tasks))

    async def test_places_go_to_waits_in_order_of_arrival(self) -> None:
        self.enterContext(mock.patch("highwater._holding.places.PER_NAME", 1))
        await asyncio.gather(*(self.start(str(i)) for i in range(20)))
        self.assertEqual(self.order, [str(i) for i in range(20)])

    async def test_a_name_is_not_stuck_behind_the_waits_for_others(self) -> None:
        self.enterContext(mock.patch("highwater._holding.places._capacity", return_value=1))
        self.enterContext(mock.patch("highwater._holding.places.Places.poll_interval", return_value=0.01))
        await self.take(self.name)
        placed, second = self.start("placed"), f"{self.name}/second"
        await until(lambda: queued(self.name))
        async with self.client.hold(second, ttl=3600, wait=math.inf):
            polling = [self.start(holder, second) for holder in ("a", "b")]
            with self.assertRaises(highwater.LeaseHeld):
                await self.start("impatient", second, wait=0.1)
            self.assertEqual(queued(second), [])
        await asyncio.gather(*polling)
        await self.holder.aclose()
        await placed
        self.assertEqual(self.order, ["a", "b", "placed"])

    async def test_a_long_line_leaves_places_for_other_names(self) -> None:
        self.enterContext(mock.patch("highwater._holding.places._capacity", return_value=4))
        second = f"{self.name}/second"
        await self.take(self.name)
        await self.take(second)
        tasks = [self.start(str(i)) for i in range(6)] + [self.start("other", second)]
        await until(lambda: len(queued(self.name)) + len(queued(second)) == 4)
        self.assertEqual(queued(second), ["other"])
        await self.holder.aclose()
        await asyncio.gather(*tasks)

    async def test_a_grant_that_ended_before_the_block_is_awaited_again(self) -> None:
        kit = highwater.testing.AsyncClient()
        send, tokens = kit._cluster.send, []

        async def late(request: Any, *rest: Any) -> Any:
            result = await send(request, *rest)
            if isinstance(result, api.Grant):
                tokens.append(result.token)
                if len(tokens) != 3:
                    result.expiry = 0
                    kit._cluster.revoke(self.name)
            return result

        setattr(kit._cluster, "send", late)
        async with kit.hold(self.name, wait=math.inf) as lease:
            self.assertEqual(tokens[2:], [lease.token])
        for wait in 0, 0.1:
            with self.assertRaisesRegex(highwater.Unavailable, "ended before it could be used"):
                await self.start("late", wait=wait, client=kit)

    async def test_a_batch_of_releases_ends_each_lease(self) -> None:
        self.enterContext(mock.patch("highwater._transport.batcher.MAX_ALONE", 1))
        names, runtime = [f"{self.name}/{i}" for i in range(4)], self.client._runtime()
        grants = [(await self.holder.enter_async_context(self.client.hold(name, ttl=3600)))._grant for name in names]
        subprocess.check_output(["highwater", "revoke", names[2]])

        async def release() -> list[Any]:
            return await asyncio.gather(*(runtime.releases.send(each, 60) for each in grants), return_exceptions=True)

        self.assertEqual([each and each.code for each in await Job(release()).wait()], [None, None, "lease-lost", None])
        self.assertEqual([await self.client.get(name) for name in names], [None] * 4)

    async def test_closing_ends_waits_and_leases(self) -> None:
        with self.assertRaisesRegex(highwater.LeaseLost, "closed"):
            async with self.client.hold(self.name, ttl=3600):
                tasks = [self.start(str(i)) for i in range(PER_NAME + 2)]
                await until(lambda: len(queued(self.name)) == PER_NAME)
                closing = asyncio.create_task(self.client.close())
                await asyncio.Future()
        await closing
        for task in *tasks, self.client.get(self.name), self.start("later"):
            with self.assertRaises(highwater.ClientClosed):
                await task
        self.assertEqual(self.order, [])


class Processes(unittest.TestCase):
    def test_a_lease_is_renewed_and_released_when_no_file_can_be_opened(self) -> None:
        self.assertEqual(script("""
            import contextlib, os, resource, time, highwater, highwater._transport.pool
            resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
            highwater._transport.pool.MAX_IDLE = 0  # as if the node had closed each idle connection
            client, files = highwater.Client(timeout=60), []
            with client.hold("no-files", ttl=8) as lease:
                with contextlib.suppress(OSError):
                    while True:
                        files.append(os.dup(0))
                granted = lease._grant.expiry
                while lease._grant.expiry == granted and not lease.lost.wait(0.05):
                    pass
            os.close(files.pop())
            print(client.get("no-files"))
        """), ["None"])

    def test_nothing_outlives_a_client_that_is_closed_during_an_outage(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            self.assertEqual(script("""
                import asyncio, gc, math, os, sys, time, highwater
                from concurrent.futures import ThreadPoolExecutor
                from highwater._system import background

                async def remains():
                    await asyncio.sleep(0)
                    timers = [each for each in background.loop()._scheduled if not each.cancelled()]
                    return len(asyncio.all_tasks()), len(timers), len(os.listdir("/dev/fd"))

                def wait():
                    with client.hold("silent", wait=math.inf):
                        pass

                gc.disable()
                before = background.Job(remains()).result()
                with ThreadPoolExecutor(41) as pool, highwater.Client(sys.argv[1], timeout=3600) as client:
                    calls = [pool.submit(client.next, "ids"), *(pool.submit(wait) for _ in range(40))]
                    while len(client._runtime()._calls) < len(calls):
                        time.sleep(0.01)
                print(*{call.exception().code for call in calls}, background.Job(remains()).result() == before)
            """, f"http://127.0.0.1:{silent.getsockname()[1]}"), ["closed", "True"])
