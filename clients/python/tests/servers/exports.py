"""The Celery application of the recipe for reservations. As a program, it is a worker that builds the given result."""

import os
import signal
import sys
from functools import partial

import psycopg
from celery import Celery, signals

import highwater
from pages import run_blocks

app = Celery(broker=f"redis+socket://{os.environ['BROKER_SOCKET']}")
app.conf.worker_enable_remote_control = False
app.conf.broker_transport_options = {"visibility_timeout": 1}
client = highwater.Client(timeout=60)
connect = partial(psycopg.connect, os.environ["POSTGRES_URL"])


def build_export(export_id):
    print("building under", client.get(f"exports/{export_id}").token, file=sys.__stdout__, flush=True)
    if sys.argv[2:] == ["stall"]:
        os.kill(os.getpid(), signal.SIGSTOP)
    return int(sys.argv[1])


def report(state, retval, **_):
    print(state, type(retval).__name__, file=sys.__stdout__, flush=True)


recipe = run_blocks(
    "recipes.md", "def start_export(", __name__="recipe", app=app, client=client, connect=connect,
    build_export=build_export,
)

if __name__ == "__main__":
    signals.task_postrun.connect(report)
    app.worker_main([
        "--quiet", "worker", "--pool=solo", "--without-gossip", "--without-mingle", "--without-heartbeat",
    ])
