"""The listener's thread, and its recipe. python_test.go provides the cluster."""

import queue
import re
import subprocess
import threading
import time
import unittest
from pathlib import Path

import prometheus_client

import highwater.testing
from highwater._system.events import MAX_QUEUED, Events

PATIENCE = 180  # seconds for any one event; only a failing test waits this long
PAGE = Path(__file__).absolute().parents[1] / "recipes.md"


class Listener(unittest.TestCase):
    def until(self, condition):
        deadline = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.01)

    def blocking(self):
        """Return a listener that blocks until self.resume is set, and a function that returns its next event."""
        seen, self.resume = queue.Queue(), threading.Event()
        self.addCleanup(self.resume.set)
        return lambda event: seen.put(event) or self.resume.wait(), lambda: seen.get(timeout=PATIENCE)

    def test_the_recipe_counts_a_loss(self):
        recipe = {"highwater": highwater}
        exec(re.search(r"```python\n(from prometheus_client.*?)```", PAGE.read_text(), re.S)[1], recipe)
        with self.assertRaises(highwater.LeaseLost), recipe["client"].hold("events/recipe", ttl=8) as lease:
            subprocess.check_output(["highwater", "revoke", lease.resource])
            lease.lost.wait(PATIENCE)
        self.until(lambda: b'highwater_client_events_total{kind="loss"} 1.0' in prometheus_client.generate_latest())

    def test_a_blocked_listener_delays_no_renewal(self):
        listener, next_event = self.blocking()
        kit = highwater.testing.Client(listener=listener)
        with kit.hold("released", ttl=3600):
            pass
        with self.assertRaises(highwater.LeaseLost), kit.hold("revoked", ttl=3600) as lease:
            kit.revoke("revoked")
        event = next_event()
        self.assertEqual((event.kind, event.token, event.cause.problem), ("loss", lease.token, {"reason": "revoked"}))
        with kit.hold("kept", ttl=3600) as lease:
            lease._grant.expiry -= 1000
            self.until(lambda: lease._grant.left() > 0.9)

    def test_a_slow_listener_misses_the_oldest_events(self):
        listener, next_event = self.blocking()
        events = Events(listener)
        events.emit(highwater.ClientEvent("retry"))
        next_event()
        for token in range(MAX_QUEUED + 5):
            events.emit(highwater.ClientEvent("loss", token=token))
        self.resume.set()
        seen = [next_event() for _ in range(MAX_QUEUED)]
        self.assertEqual([each.token for each in seen], list(range(5, MAX_QUEUED + 5)))
        self.assertEqual([each.dropped for each in seen[:2]], [5, 0])

    def test_only_the_first_exception_is_logged(self):
        seen = []
        events = Events(lambda event: seen.append(1 / event.token))
        with self.assertLogs("highwater") as logs:
            for token in 0, 0, 1:
                events.emit(highwater.ClientEvent("loss", token=token))
            self.until(lambda: seen)
        self.assertEqual(["ZeroDivisionError" in line for line in logs.output], [True])

    def test_a_listener_that_would_never_run_is_refused(self):
        async def awaited(event):
            pass

        for listener in awaited, "print":
            self.assertRaisesRegex(highwater.BadRequest, "listener", highwater.AsyncClient, listener=listener)
