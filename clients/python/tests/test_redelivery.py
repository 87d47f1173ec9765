"""The recipe for reservations, with real Celery workers. celery_slow_test.go provides the cluster and the table."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from signal import SIGCONT
from unittest import mock

import highwater
from events import eventually


class Redelivery(unittest.TestCase):
    def start(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, text=True, **options))
        self.addCleanup(process.kill)
        return process

    def worker(self, *arguments):
        return self.start(sys.executable, "-m", "servers.exports", *arguments, stdout=subprocess.PIPE)

    def expect(self, worker, prefix):
        line = worker.stdout.readline().strip()
        self.assertTrue(line.startswith(prefix), f"the worker printed {line!r}, want {prefix!r}")
        return line.split()[-1]

    def test_a_worker_that_stalls_cannot_overwrite_the_next_delivery(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        broker = os.environ["BROKER_SOCKET"] = str(directory / "broker")
        self.start("redis-server", "--port", "0", "--unixsocket", broker, "--save", "", stdout=subprocess.DEVNULL)
        eventually("the broker to listen", Path(broker).exists)
        from servers.exports import client, connect, recipe

        with mock.patch.object(recipe["export"], "delay", side_effect=OSError), self.assertRaises(OSError):
            recipe["start_export"]("42")
        recipe["start_export"]("42")
        reserved = client.get("exports/42").token
        self.assertRaises(highwater.LeaseHeld, recipe["start_export"], "42")

        stalled = self.worker("105", "stall")
        first = int(self.expect(stalled, "building"))
        # A worker that starts takes over the tasks whose visibility timeout has passed.
        eventually("the stalled worker to miss its renewals", lambda: client.get("exports/42").remaining < 10)
        successor = self.worker("107")
        second = int(self.expect(successor, "building"))
        self.expect(successor, "SUCCESS")
        self.assertTrue(reserved < first < second, f"the tokens {reserved, first, second} must rise")

        recipe["export"].delay("42", reserved)
        self.expect(successor, "SUCCESS")  # without building again
        stalled.send_signal(SIGCONT)
        self.expect(stalled, "FAILURE StaleToken")
        with connect() as connection:
            self.assertEqual(connection.execute("SELECT result FROM exports").fetchall(), [(107,)])
