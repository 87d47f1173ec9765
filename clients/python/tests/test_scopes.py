"""No code runs after its lease was released without being told. python_test.go provides the cluster."""

import asyncio
import math
import unittest
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio

import highwater
import highwater.testing

client = highwater.Client(timeout=60)
async_client = highwater.AsyncClient(timeout=60)


async def coroutine() -> None:
    raise AssertionError("ran without the lease")


def generator() -> Iterator[None]:
    yield


async def async_generator() -> AsyncIterator[None]:
    yield


class Blocking(unittest.TestCase):
    def test_a_decorated_function_holds_a_new_lease_for_each_call(self) -> None:
        @client.hold("decorated", ttl=3600)
        def token() -> int:
            lease = client.get("decorated")
            assert lease
            return lease.token

        self.assertLess(token(), token())
        self.assertIsNone(client.get("decorated"))

    def test_a_function_that_would_run_after_the_release_is_refused(self) -> None:
        functions: list[Any] = [coroutine, generator, async_generator]
        for function in functions:
            with self.subTest(function):
                for scope in client.hold("refused"), highwater.dbapi.fenced(None):
                    self.assertRaisesRegex(highwater.BadRequest, function.__name__, scope, function)
                disguised = client.hold("refused", ttl=3600)(lambda: function())
                self.assertRaisesRegex(highwater.BadRequest, "after the block", disguised)
        self.assertRaises(highwater.BadRequest, async_client.hold("refused"), async_generator)

    def test_entering_a_hold_twice_says_what_to_do(self) -> None:
        with (hold := client.hold("twice", ttl=3600)) as lease:
            self.assertRaisesRegex(highwater.BadRequest, "call the function again", hold.__enter__)
            lease.check()
        self.assertRaisesRegex(highwater.BadRequest, "call the function again", hold.__enter__)
        self.assertIsNone(client.get("twice"))

    def test_a_thread_that_outlives_the_block_is_told(self) -> None:
        with ThreadPoolExecutor() as pool:
            with client.hold("outlived", ttl=3600) as lease:
                told = pool.submit(lease.ended.wait, 180)
                self.assertFalse(lease.ended.wait(0.001))
            self.assertTrue(told.result())
        self.assertFalse(lease.lost.wait(0.001))

    def test_a_loss_also_ends_the_lease(self) -> None:
        kit = highwater.testing.Client()
        with self.assertRaises(highwater.LeaseLost), kit.hold("lost", ttl=3600) as lease:
            kit.revoke("lost")
            self.assertTrue(lease.ended.is_set())


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_decorated_coroutine_holds_its_lease(self) -> None:
        @async_client.hold("async/decorated", ttl=3600)
        async def is_held() -> bool:
            return await async_client.get("async/decorated") is not None

        self.assertEqual([await is_held(), await is_held()], [True, True])

    async def test_entering_a_hold_twice_says_what_to_do(self) -> None:
        async with (hold := async_client.hold("async/twice", ttl=3600)):
            pass
        with self.assertRaisesRegex(highwater.BadRequest, "call the function again"):
            await hold.__aenter__()

    async def test_a_task_that_outlives_the_block_is_told(self) -> None:
        async with async_client.hold("async/outlived", ttl=3600) as lease:
            told = asyncio.create_task(lease.ended.wait())
            await asyncio.sleep(0)
            self.assertFalse(told.done())
        await told
        self.assertFalse(lease.lost.is_set())

    async def test_repeated_cancellation_waits_for_the_release(self) -> None:
        kit = highwater.testing.AsyncClient()
        send, released = kit._cluster.send, []

        async def slow_send(request: Any, *rest: Any) -> Any:
            if request.method == "DELETE":
                await asyncio.sleep(0.05)
                released.append(request.name)
            return await send(request, *rest)

        setattr(kit._cluster, "send", slow_send)
        with anyio.CancelScope() as scope:
            async with kit.hold("async/anyio", ttl=3600):
                scope.cancel()
                await asyncio.Future()
        self.assertEqual(released, ["async/anyio"])

    async def test_a_wait_that_anyio_cancels_leaves_the_queue(self) -> None:
        clients: list[highwater.AsyncClient] = [async_client, highwater.testing.AsyncClient()]
        for each in clients:
            async with each.hold("async/queue", ttl=3600):
                with anyio.move_on_after(0.1):
                    async with each.hold("async/queue", ttl=3600, wait=math.inf):
                        self.fail("granted twice")
            self.assertIsNone(await each.get("async/queue"))
