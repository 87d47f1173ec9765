"""The FastAPI recipes under uvicorn. python_test.go provides the cluster and the database."""

import http.client
import json
import socket
import subprocess
import sys
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import highwater
from bills import Books
from events import PATIENCE, eventually

client = highwater.Client(timeout=60)


class Service(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        listener = cls.enterClassContext(socket.create_server(("127.0.0.1", 0)))
        cls.port, descriptor = listener.getsockname()[1], listener.fileno()
        command = [sys.executable, *f"-m uvicorn servers.billing:app --log-level warning --fd {descriptor}".split()]
        server = cls.enterClassContext(subprocess.Popen(command, pass_fds=[descriptor]))
        cls.addClassCleanup(server.kill)

    def setUp(self):
        self.books, self.name = self.enterContext(Books("postgresql")), uuid.uuid4().hex
        with client.hold(f"bills/{self.name}") as lease, self.books.holder.fenced(lease):  # with the cluster's token
            self.books.holder.query(f"INSERT INTO bills VALUES ('{self.name}', 100)")

    def connect(self):
        return closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE))

    def post(self, path):
        with self.connect() as connection:
            connection.request("POST", path)
            response = connection.getresponse()
            self.assertEqual(response.status, 200, f"POST {path}")
            return json.load(response)

    def test_no_request_fails_or_loses_its_addition_when_waiters_fill_every_thread(self):
        with ThreadPoolExecutor(50) as pool, client.hold(f"bills/{self.name}"):
            responses = pool.map(self.post, [f"/bills/{self.name}/add?amount=1"] * 50)
            eventually("the waiters to fill every thread", lambda: self.queued() and not self.post("/idle-threads"))
        self.assertEqual(sorted(response["amount"] for response in responses), list(range(101, 151)))
        self.assertEqual(self.books.amount(self.name), 150)

    def test_a_request_keeps_its_lease_until_its_dependency_commits_after_a_background_task(self):
        self.post(f"/bills/{self.name}/mail")
        with ThreadPoolExecutor() as pool:
            second = pool.submit(self.post, f"/bills/{self.name}/mail")
            try:
                eventually("the second request to queue", lambda: second.done() or self.queued())
                self.assertEqual((second.done(), self.books.amount(self.name)), (False, 100))
            finally:
                self.post("/mailed")
            second.result()
        eventually("both additions", lambda: self.books.amount(self.name) == 102)

    def queued(self):
        try:
            with client.hold(f"bills/{self.name}"):
                self.fail("the lease was released before the commit")
        except highwater.LeaseHeld as error:
            return error.problem.get("queue_length")

    def test_a_stream_releases_its_lease_when_the_browser_leaves(self):
        with self.connect() as connection:
            connection.request("GET", f"/bills/{self.name}/export")
            with connection.getresponse() as response:
                self.assertEqual(response.readline().decode(), f"{self.name}\n")
                self.assertIsNotNone(client.get(f"exports/{self.name}"))
        eventually("the release", lambda: not client.get(f"exports/{self.name}"))
