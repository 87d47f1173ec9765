"""The Celery application of the manual, with default settings. As a program, it is a worker with that many processes.

Its jobs log to the file `events`, and then wait until the file `proceed` exists. An export's result is its token.
"""

import os
import sys
from functools import partial
from pathlib import Path
from signal import SIGKILL

import psycopg
from celery import Celery, signals

import highwater
from events import eventually
from highwater.celery import LeasedTask
from pages import run_blocks

DIRECTORY = Path(os.environ["QUEUE_DIRECTORY"])
app = Celery(broker=f"redis+socket://{DIRECTORY}/broker")
client = highwater.Client(timeout=60)
connect = partial(psycopg.connect, os.environ["POSTGRES_URL"])


def log(*words):
    with open(DIRECTORY / "events", "a") as events:
        events.write(" ".join(map(str, words)) + "\n")


def save_export(lease, export_id):
    log("building", os.getpid(), lease.token)
    eventually("the test to proceed", (DIRECTORY / "proceed").exists)
    with connect() as connection, highwater.dbapi.fenced(connection, lease) as cursor:
        cursor.execute("UPDATE exports SET result = %s WHERE id = %s", (lease.token, export_id))


def rebuild_index(_):
    log("read", (DIRECTORY / "input").read_text())
    eventually("the test to proceed", (DIRECTORY / "proceed").exists)


@app.task(name="doomed", base=LeasedTask, bind=True, resource="{how}", max_crashes=2, hold_options={"max_hold": 1})
def doomed(self, how):
    log("doomed", self.lease.token)
    if how == "crash":
        os.kill(os.getpid(), SIGKILL)
    self.lease.lost.wait()


recipe = run_blocks(
    "recipes.md", "base=LeasedTask", __name__="recipe", app=app, save_export=save_export, rebuild_index=rebuild_index,
)

if __name__ == "__main__":
    signals.task_postrun.connect(lambda state, **_: log(state), weak=False)
    app.worker_main(["--quiet", "worker", "--concurrency", sys.argv[1]])
