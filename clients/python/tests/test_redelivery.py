"""LeasedTask, with real Celery workers. celery_slow_test.go provides the cluster and the table."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from contextlib import suppress
from signal import SIGCONT, SIGKILL, SIGSTOP
from typing import Any

import redis

from events import eventually

scratch = tempfile.TemporaryDirectory()
unittest.addModuleCleanup(scratch.cleanup)
os.environ["QUEUE_DIRECTORY"] = scratch.name

from servers.exports import DIRECTORY, client, connect, doomed, recipe  # noqa: E402

start_export, proceed = recipe["export"].delay, (DIRECTORY / "proceed").touch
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
    # A real timeout outlasts a stopped worker's last poll, which would take the job.
    eventually("the polls to end", lambda: not broker.info("clients")["blocked_clients"])
    broker.zadd("unacked_index", dict.fromkeys(broker.zrange("unacked_index", 0, -1), 1))


class Jobs(unittest.TestCase):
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
        event("SUCCESS", 2)  # the stalled run is rejected, and postponed
        self.assertEqual(result("4"), event("building", 3)[1])

    def test_a_redelivery_of_a_job_that_succeeds_is_skipped(self):
        job = start_export("5")
        self.worker()
        event("building")
        time.sleep(1)  # quicker jobs leave no record
        payload = next(iter(broker.hgetall("unacked").values()))
        proceed()
        event("SUCCESS")
        self.assertIsNotNone(client.get(f"exports/5/.done/{job.id}"))
        broker.hset("unacked", "late", payload)
        broker.zadd("unacked_index", {"late": 1})
        broker.delete("unacked_mutex")
        self.worker()
        event("IGNORED")
        self.assertEqual(len(events("building")), 1)

    def test_a_job_that_never_finishes_fails(self):
        self.worker()
        for number, how in enumerate(["hang", "crash"], 1):
            doomed.delay(how)
            event("FAILURE", number)
            self.assertEqual(len(events("doomed")), 2 * number)

    def test_a_job_is_sent_when_djangos_transaction_commits(self):
        from django.conf import settings
        from django.db import transaction
        settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
        with transaction.atomic():
            start_export("6")
            self.assertEqual(broker.llen("celery"), 0)
        self.assertEqual(broker.llen("celery"), 1)

    def test_a_burst_of_changes_during_a_run_causes_few_runs(self):
        def change(version):
            (DIRECTORY / "input").write_text(str(version))
            recipe["reindex"].delay()

        change(0)
        self.worker()
        event("read")
        for version in range(1, 101):
            change(version)
        proceed()
        event("SUCCESS", 101)
        self.assertEqual(events("read")[-1], [100])
        self.assertLessEqual(len(events("read")), 10)
