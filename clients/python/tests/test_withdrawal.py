"""A hold that gives up while its grant is in flight leaves the resource free. python_test.go provides the cluster."""

import asyncio
import os
import select
import socket
import threading
import unittest
import uuid
from contextlib import suppress
from urllib.parse import urlsplit

import highwater
from events import eventually

NODE = urlsplit(os.environ["HIGHWATER_ENDPOINTS"])
observer = highwater.Client(timeout=60)


class Relay:
    """Forwards connections to the node, and drops its responses until `heals` is set."""

    drops_requests = False  # those too

    def __init__(self, test):
        self.listener, self.heals = test.enterContext(socket.create_server(("127.0.0.1", 0))), threading.Event()
        self.has_dropped = threading.Event()
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with suppress(OSError):
            while True:
                threading.Thread(target=self.forward, args=self.listener.accept()[:1], daemon=True).start()

    def forward(self, near):
        with suppress(OSError), near, socket.create_connection((NODE.hostname, NODE.port)) as far:
            while data := (source := select.select([near, far], [], [])[0][0]).recv(65536):
                if source is near and not self.drops_requests or self.heals.is_set():
                    (far if source is near else near).sendall(data)
                else:
                    self.has_dropped.set()


class Withdrawal(unittest.TestCase):
    def setUp(self):
        self.relay, self.name = Relay(self), uuid.uuid4().hex

    def test_a_hold_that_times_out(self):
        client = highwater.Client(self.relay.url, timeout=4)
        self.assertRaises(highwater.OutcomeUnknown, client.hold(self.name, ttl=3600).__enter__)
        self.assertIsNotNone(observer.get(self.name), "the node must have granted the lease")
        self.relay.heals.set()
        eventually("the withdrawal", lambda: not observer.get(self.name))

    def test_a_hold_that_is_cancelled(self):
        async def cancel():
            client = highwater.AsyncClient(self.relay.url, timeout=3600)
            task = asyncio.create_task(client.hold(self.name, ttl=3600).__aenter__())
            await asyncio.to_thread(eventually, "the grant", lambda: observer.get(self.name))
            task.cancel()
            self.relay.heals.set()
            await task

        self.assertRaises(asyncio.CancelledError, asyncio.run, cancel())
        self.assertIsNone(observer.get(self.name))

    def test_a_cancelled_request_that_never_arrived_starts_no_minimum_hold(self):
        async def cancel():
            client = highwater.AsyncClient(self.relay.url, timeout=3600)
            task = asyncio.create_task(client.hold(self.name, min_hold=600).__aenter__())
            await asyncio.to_thread(eventually, "the request", self.relay.has_dropped.is_set)
            task.cancel()
            self.relay.heals.set()
            await task

        self.relay.drops_requests = True
        self.assertRaises(asyncio.CancelledError, asyncio.run, cancel())
        with observer.hold(self.name, min_hold=600) as lease:
            self.assertEqual(observer.get(self.name).token, lease.token)
