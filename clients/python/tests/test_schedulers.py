"""The page's scheduler recipes run a job once per period on two hosts. python_test.go provides the cluster."""

import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

PATIENCE = 180  # seconds for any one event; only a failing test waits this long
HERE = Path(__file__).absolute().parent
PAGE = HERE.parent / "recipes.md"
HOSTS = "a", "b"


class Schedulers(unittest.TestCase):
    def check(self, library: str) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        events, output = directory / "events", self.enterContext(open(directory / "output", "w+"))
        events.touch()
        self.addCleanup(self.end_period)
        hosts = [
            self.enterContext(subprocess.Popen(
                [sys.executable, HERE / "servers/scheduled.py", library, host, directory, PAGE],
                stdout=output, stderr=output, start_new_session=True,
            )) for host in HOSTS
        ]
        for process in hosts:
            self.addCleanup(os.killpg, process.pid, signal.SIGKILL)

        def runs_after_more_starts() -> list[int]:
            """Wait until every host has started the job three more times, and return the tokens of all runs."""
            seen, deadline = len(events.read_text()), time.monotonic() + PATIENCE
            while any(events.read_text()[seen:].count(f"{host} True") < 3 for host in HOSTS):
                exited = any(p.poll() is not None for p in hosts)
                if time.monotonic() > deadline or "False" in events.read_text() or exited:
                    self.fail(Path(output.name).read_text())
                time.sleep(0.05)
            return [int(line.split()[1]) for line in events.read_text().splitlines() if line.startswith("run")]

        [first] = runs_after_more_starts()
        self.end_period()
        runs_after_more_starts()  # by now the next run has begun
        tokens = runs_after_more_starts()
        self.assertEqual(len(tokens), 2)
        self.assertGreater(tokens[1], first)

    def end_period(self) -> None:
        subprocess.run(["highwater", "revoke", "cron/report"], check=True, capture_output=True)

    def test_celery_beat(self) -> None:
        self.check("celery")

    def test_apscheduler(self) -> None:
        self.check("apscheduler")
