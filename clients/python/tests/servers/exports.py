"""The Celery application of the recipes, with default settings. As a program, it is a worker with that many processes.

Its jobs log to the file `events`, and then wait until the file `proceed` exists. An export's result is its token.
"""

import os
import sys
from functools import partial
from pathlib import Path
from typing import Any

import psycopg
from celery import Celery, signals

import highwater
from events import eventually
from pages import run_blocks

DIRECTORY = Path(os.environ["QUEUE_DIRECTORY"])
app = Celery(broker=f"redis+socket://{DIRECTORY}/broker")
client = highwater.Client(timeout=60)
connect = partial(psycopg.connect, os.environ["POSTGRES_URL"])


def log(*words: object) -> None:
    with open(DIRECTORY / "events", "a") as events:
        events.write(" ".join(map(str, words)) + "\n")


def build_export(export_id: str) -> int:
    lease = client.get(f"exports/{export_id}")
    assert lease
    log("building", os.getpid(), lease.token)
    eventually("the test to proceed", (DIRECTORY / "proceed").exists)
    return lease.token


def rebuild_index(_: highwater.Lease) -> None:
    log("read", (DIRECTORY / "input").read_text())
    eventually("the test to proceed", (DIRECTORY / "proceed").exists)


def report(state: str, **_: Any) -> None:
    log(state)


recipe = run_blocks(
    "recipes.md", "def start_export(", "def index_changed(", __name__="recipe", app=app, client=client,
    connect=connect, build_export=build_export, rebuild_index=rebuild_index,
)

if __name__ == "__main__":
    signals.task_postrun.connect(report)
    app.worker_main(["--quiet", "worker", "--concurrency", sys.argv[1]])
