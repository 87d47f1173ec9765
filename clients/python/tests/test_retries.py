"""Pauses between attempts, and the size of batches, against scripted nodes."""

import json
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest import mock

import highwater
from highwater import _api
from highwater._renewer import batches

DAY = 86400  # as a timeout, it allows pauses of hours, which no test would outlast
VALUE: dict[str, Any] = {"status": 200, "name": "ids", "first": 7, "last": 7}


def problem(status: int, code: str, **fields: Any) -> dict[str, Any]:
    return {"status": status, "type": f"urn:highwater:problem:{code}", **fields}


class Pauses(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(mock.patch("highwater._failover.HEDGE", DAY))  # only failures cause further attempts

    def allocate(self, failures: list[dict[str, Any]], endpoints: int = 1) -> list[float]:
        """Get a value from a node that first responds with the failures. Return when each attempt arrived."""
        responses, arrivals = iter(failures), []

        class Node(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                arrivals.append(time.monotonic())
                response = next(responses, VALUE)
                self.send_response_only(response["status"])
                self.end_headers()
                self.wfile.write(json.dumps(response).encode())

        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Node))
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        self.addCleanup(server.shutdown)
        client = highwater.Client([f"http://127.0.0.1:{server.server_port}"] * endpoints, timeout=DAY)
        self.assertEqual(client.next("ids"), 7)
        return arrivals

    def test_no_backoff_follows_the_first_round(self) -> None:
        for endpoints in 1, 3:
            with self.subTest(endpoints), mock.patch("random.uniform", return_value=1e6):  # hours of back-off
                self.allocate([problem(503, "no-leader")] * endpoints, endpoints)

    def test_backoff_follows_the_second_round(self) -> None:
        with mock.patch("random.uniform", return_value=8):
            arrivals = self.allocate([problem(503, "no-leader")] * 2)
        self.assertGreaterEqual(arrivals[-1] - arrivals[0], 8 * 0.025)

    def test_retry_after_of_an_unknown_outcome_is_ignored(self) -> None:
        self.allocate([problem(503, "outcome-unknown", applied="unknown", retry_after_ms=DAY * 1000)] * 3)

    def test_retry_after_of_a_refusal_is_honoured_from_the_first_round(self) -> None:
        arrivals = self.allocate([problem(503, "no-leader", applied="no", retry_after_ms=200)])
        self.assertGreaterEqual(arrivals[-1] - arrivals[0], 0.2)


class Batches(unittest.TestCase):
    def test_renewals_fit_16_kib(self) -> None:
        for name in "a", '"' * 512, "🔒" * 128:
            grants = [_api.Grant(name, "holder", 10**15 - 1 - i, DAY, 0) for i in range(1000)]
            split = list(batches([highwater.Lease(grant) for grant in grants]))
            self.assertEqual([lease.token for batch in split for lease in batch], [grant.token for grant in grants])
            sizes = [len(_api.renew([lease._grant for lease in batch]).content()) for batch in split]
            self.assertTrue(8192 < max(sizes) <= 16384, sizes)
