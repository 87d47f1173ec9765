"""Behaviour that is specific to this client. test/clients/scenarios/python_test.go provides the cluster."""

import asyncio
import contextlib
import json
import os
import pickle
import subprocess
import sys
import textwrap
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from unittest import mock

import highwater
from highwater._system.native import now

HOUR = timedelta(hours=1)
client = highwater.Client(timeout=60)
async_client = highwater.AsyncClient(timeout=60)


@contextlib.contextmanager
def an_hour_later():
    later = {"now": lambda: now() + 3600}
    with mock.patch.multiple("highwater._transport.api", **later):
        with mock.patch.multiple("highwater._holding.renewer", **later):
            yield


def script(source):
    prelude = "import os, sys, threading, highwater\nclient = highwater.Client(timeout=60)\n"
    return subprocess.check_output([sys.executable, "-uc", prelude + textwrap.dedent(source)], text=True).split()


class Blocking(unittest.TestCase):
    def test_with_timeout_changes_only_the_timeout_of_a_new_client(self):
        with highwater.Client(timeout=60) as first:
            second = first.with_timeout(timedelta(minutes=2))
            self.assertEqual((first.timeout, second.timeout), (60, 120))
            self.assertIsNone(second.get("timeouts"))
            self.assertRaisesRegex(highwater.BadRequest, "timeout must be", first.with_timeout, 0)
        self.assertRaises(highwater.ClientClosed, second.get, "timeouts")

    def test_an_exception_releases_the_lease(self):
        with self.assertRaises(KeyError), client.hold("exception", ttl=HOUR):
            raise KeyError
        with client.hold("exception", ttl=HOUR) as lease:
            pass
        self.assertFalse(lease.lost.is_set())
        self.assertRaisesRegex(highwater.LeaseLost, "released", lease.check)

    def test_holder_and_metadata_reach_the_cluster(self):
        with client.hold("taken", ttl=HOUR, holder="Zoë", metadata={"job": 7}):
            shown = json.loads(subprocess.check_output(["highwater", "get", "taken", "--json"]))
            with self.assertRaises(highwater.LeaseHeld) as caught, client.hold("taken"):
                pass
        self.assertEqual(shown["metadata"], {"job": 7})
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).problem["holder"], "Zoë")

    def test_lost_reads_the_clock_and_stays_set(self):
        with self.assertRaises(highwater.LeaseLost), client.hold("suspend", ttl=HOUR) as lease:
            with an_hour_later():
                self.assertTrue(lease.lost.is_set())
            self.assertTrue(lease.lost.wait())

    def test_leases_share_one_thread(self):
        before = len(sys._current_frames())
        with contextlib.ExitStack() as stack:
            for i in range(20):
                stack.enter_context(highwater.Client(timeout=60).hold(f"many/{i}", ttl=HOUR))
            self.assertLessEqual(len(sys._current_frames()), before + 1)

    def test_concurrent_ranges_do_not_overlap(self):
        with ThreadPoolExecutor(50) as pool:
            ranges = pool.map(client.next_range, ["ids"] * 50, [2] * 50)
        self.assertEqual(len(set().union(*ranges)), 100)

    def test_errors_name_the_invalid_argument(self):
        for name, value in [
            ("ttl", "5"), ("ttl", True), ("ttl", float("nan")), ("wait", -float("inf")), ("holder", "\ud800"),
            ("metadata", [1]), ("metadata", {"a": object()}), ("metadata", {"a": "x" * 5000}),
            ("limit", 0), ("limit", True), ("limit", 1.5), ("limit", "5"), ("min_hold", -1),
        ]:
            with self.assertRaisesRegex(highwater.BadRequest, name), client.hold("bad", **{name: value}):
                pass
        for name, value in [
            ("endpoints", []), ("endpoints", "http://127.0.0.1/v1"), ("endpoints", "http://127.0.0.1:port"),
            ("api_key_file", "missing"), ("api_key_file", __file__),
            ("endpoints", "http://a:b@127.0.0.1"), ("api_key", "a\nb"), ("tls_ca", __file__), ("tls_key", __file__),
        ]:
            self.assertRaisesRegex(highwater.BadRequest, name, highwater.Client, **{name: value})
        self.assertRaisesRegex(highwater.BadRequest, "count", client.next_range, "ids", 0)


class Processes(unittest.TestCase):
    def test_a_forked_child_does_not_release(self):
        self.assertEqual(script("""
            with client.hold("fork/release", ttl=3600) as lease:
                if os.fork() == 0:
                    print(lease.lost.is_set())
                    sys.exit()
                print(os.wait()[1], lease.lost.is_set())
                try:
                    client.hold("fork/release").__enter__()
                except highwater.LeaseHeld:
                    print("held")
        """), ["True", "0", "False", "held"])

    def test_a_forked_child_does_not_renew(self):
        self.assertEqual(script("""
            with client.hold("fork/renew", ttl=4) as parents:
                if os.fork():
                    os._exit(0)
                with client.hold("fork/other", ttl=3600), client.hold("fork/renew", ttl=3600, wait=60) as own:
                    print(own.token > parents.token)
        """), ["True"])

    def test_a_thread_can_outlive_the_main_thread(self):
        by_name = os.environ["HIGHWATER_ENDPOINTS"].replace("127.0.0.1", "localhost")
        self.assertEqual(script(f"""
            def work():
                threading.main_thread().join()
                with highwater.Client({by_name!r}, timeout=60).hold("late", ttl=3600):
                    print("held")
            client.next("late")
            threading.Thread(target=work).start()
        """), ["held"])


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_loss_cancels_only_the_block(self):
        with self.assertRaises(highwater.LeaseLost):
            async with async_client.hold("async/loss", ttl=HOUR) as lease:
                with an_hour_later():
                    await asyncio.Future()
        await lease.lost.wait()
        self.assertEqual(asyncio.current_task().cancelling(), 0)

    async def test_a_loss_without_an_await_leaves_no_cancellation_behind(self):
        with self.assertRaises(highwater.LeaseLost):
            async with async_client.hold("async/blocked", ttl=HOUR) as lease:
                with an_hour_later():
                    self.assertTrue(lease.lost.is_set())
        self.assertEqual(len(await async_client.next_range("async", 3)), 3)

    async def test_an_outer_cancellation_passes_through_and_releases(self):
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(None) as outer, async_client.hold("async/outer", ttl=HOUR):
                outer.reschedule(0)
                await asyncio.Future()
        with self.assertRaisesRegex(TimeoutError, "its own"):
            async with async_client.hold("async/outer", ttl=HOUR):
                raise TimeoutError("its own")
