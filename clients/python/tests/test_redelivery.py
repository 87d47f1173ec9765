"""The recipes for jobs, with real Celery workers. celery_slow_test.go provides the cluster and the table."""

import os
import subprocess
import sys
import tempfile
import unittest
from contextlib import suppress
from signal import SIGCONT, SIGKILL, SIGSTOP
from typing import Any
from unittest import mock

import redis

import highwater
from events import eventually

scratch = tempfile.TemporaryDirectory()
unittest.addModuleCleanup(scratch.cleanup)
os.environ["QUEUE_DIRECTORY"] = scratch.name

from servers.exports import DIRECTORY, client, connect, recipe  # noqa: E402

start_export, proceed = recipe["start_export"], (DIRECTORY / "proceed").touch
broker = redis.Redis(unix_socket_path=str(DIRECTORY / "broker"))


def start(cleanups: Any, *command: str) -> int:
    """Start a process group, and return its ID."""
    def kill() -> None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, SIGKILL)
        process.wait()

    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True)
    cleanups(kill)
    return process.pid


def setUpModule() -> None:
    socket = DIRECTORY / "broker"
    start(unittest.addModuleCleanup, "redis-server", "--port", "0", "--unixsocket", str(socket), "--save", "")
    eventually("the broker to listen", socket.exists)


def events(kind: str) -> list[list[int]]:
    lines = map(str.split, (DIRECTORY / "events").read_text().splitlines())
    return [[int(word) for word in words[1:]] for words in lines if words[0] == kind]


def event(kind: str, number: int = 1) -> list[int]:
    found: list[list[int]] = eventually(f"event {number} of {kind}", lambda: events(kind)[number - 1:])
    return found[0]


def result(export_id: str) -> Any:
    with connect() as connection:
        return connection.execute("SELECT result FROM exports WHERE id = %s", (export_id,)).fetchall()[0][0]


def pass_visibility_timeout() -> None:
    """Backdate the deliveries, so that a worker that starts takes them over."""
    broker.zadd("unacked_index", dict.fromkeys(broker.zrange("unacked_index", 0, -1), 1))


class Recipes(unittest.TestCase):
    def setUp(self) -> None:
        broker.flushall()
        (DIRECTORY / "events").write_text("")
        (DIRECTORY / "proceed").unlink(missing_ok=True)

    def worker(self, processes: int = 1) -> int:
        return start(self.addCleanup, sys.executable, "-m", "servers.exports", str(processes))

    def assert_made_by_the_second_build(self, export_id: str) -> None:
        proceed()
        event("SUCCESS")
        self.assertEqual(result(export_id), event("building", 2)[1])

    def test_a_task_that_stalls_for_a_ttl_runs_again(self) -> None:
        start_export("1")
        worker = self.worker()
        event("building")
        os.killpg(worker, SIGSTOP)
        eventually("the lease to expire", lambda: not client.get("exports/1"))
        os.killpg(worker, SIGCONT)
        self.assert_made_by_the_second_build("1")

    def test_a_task_whose_process_is_killed_runs_again(self) -> None:
        start_export("2")
        self.worker()
        os.kill(event("building")[0], SIGKILL)
        self.assert_made_by_the_second_build("2")

    def test_a_task_whose_worker_is_killed_runs_again(self) -> None:
        start_export("3")
        worker = self.worker()
        event("building")
        os.killpg(worker, SIGKILL)
        pass_visibility_timeout()
        self.worker()
        self.assert_made_by_the_second_build("3")

    def test_a_worker_that_stalls_cannot_overwrite_the_next_delivery(self) -> None:
        start_export("4")
        stalled = self.worker()
        event("building")
        os.killpg(stalled, SIGSTOP)
        pass_visibility_timeout()
        self.worker()
        self.assert_made_by_the_second_build("4")
        os.killpg(stalled, SIGCONT)
        event("SUCCESS", 2)  # its retry finds the work done
        self.assertEqual([result("4")], [token for _, token in events("building")[1:]])

    def test_a_late_task_does_not_block_that_of_a_second_click(self) -> None:
        with mock.patch.object(recipe["export"], "delay", side_effect=OSError), self.assertRaises(OSError):
            start_export("5")
        start_export("5")
        self.assertRaises(highwater.LeaseHeld, start_export, "5")
        subprocess.run(["highwater", "revoke", "exports/5"], check=True, capture_output=True)  # as if it had expired
        start_export("5")
        proceed()
        self.worker()
        event("SUCCESS", 2)
        self.assertEqual([result("5")], [token for _, token in events("building")])

    def test_changes_during_a_run_cause_one_more_run(self) -> None:
        def change(version: int) -> None:
            (DIRECTORY / "input").write_text(str(version))
            recipe["index_changed"]()

        change(1)
        self.worker(processes=2)
        event("read")
        for version in 2, 3:
            change(version)
        event("RETRY")  # in the second process, which must keep the reservation
        change(4)
        proceed()
        event("SUCCESS", 2)
        self.assertEqual(events("read"), [[1], [4]])
        self.assertIsNone(client.get("index/queued"))
