"""One host that runs a recipe of recipes.md ten times a second. It logs each start and run."""

import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Any
from unittest import mock

import highwater

library, host, directory, page = sys.argv[1], sys.argv[2], Path(sys.argv[3]), Path(sys.argv[4])


def log(line: str) -> None:
    with open(directory / "events", "a") as events:
        events.write(line + "\n")


def run_recipe(marker: str) -> None:
    text = page.read_text() + (page.parents[2] / "docs/develop/scheduling.md").read_text()
    [recipe] = [code for code in re.findall(r"```python\n(.*?)```", text, re.S) if marker in code]
    exec(recipe, names)


def celery() -> None:
    from celery import Celery, signals

    broker = directory / f"{host}.sock"  # its own, so that every host's worker gets messages
    subprocess.Popen(["redis-server", "--port", "0", "--unixsocket", str(broker), "--save", ""], cwd=directory)
    while not broker.exists():
        time.sleep(0.01)
    app = names["app"] = Celery(broker=f"redis+socket://{broker}")
    app.conf.worker_enable_remote_control = False
    run_recipe("beat_schedule")
    app.conf.beat_schedule["report"]["schedule"] = 0.1
    signals.task_postrun.connect(lambda state, **_: log(f"{host} {state == 'SUCCESS'}"), weak=False)
    app.worker_main([
        "worker", "--beat", f"--schedule={directory / host}.schedule", "--pool=solo", "--without-gossip",
        "--without-mingle", "--without-heartbeat",
    ])


def apscheduler() -> None:
    from apscheduler.events import EVENT_JOB_ERROR, EVENT_JOB_EXECUTED

    with mock.patch("apscheduler.schedulers.blocking.BlockingScheduler.start"):
        run_recipe("add_job")
    scheduler = names["scheduler"]
    scheduler.get_jobs()[0].reschedule("interval", seconds=0.1)
    scheduler.add_listener(lambda event: log(f"{host} {not event.exception}"), EVENT_JOB_EXECUTED | EVENT_JOB_ERROR)
    scheduler.start()


names: dict[str, Any] = {
    "__name__": "recipe", "highwater": highwater, "client": highwater.Client(timeout=60),
    "report": lambda lease: log(f"run {lease.token}"),
}
run_recipe("def report_once")
{"celery": celery, "apscheduler": apscheduler}[library]()
