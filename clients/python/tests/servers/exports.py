"""The Celery application of the manual, as a worker or a trigger. test/clients/scenarios/jobsite_test.go judges it."""

import os
import sys
from http.client import HTTPConnection
from urllib.parse import urlencode, urlsplit

from celery import Celery, current_task, signals

from highwater.celery import LeasedTask
from pages import run_blocks

OUTCOMES = {"SUCCESS": "succeeded", "IGNORED": "postponed", "REJECTED": "postponed"}

app = Celery(broker=os.environ["BROKER"], task_default_queue=os.environ.get("QUEUE", "celery"))


def report(event, **fields):
    judge = HTTPConnection(urlsplit(os.environ["JUDGE"]).netloc)
    judge.request("GET", f"/{event}?{urlencode(fields)}", headers={"Connection": "close"})
    return judge.getresponse().read()


def work(lease, *_):
    if report("run", job=current_task.request.id, resource=lease.resource, token=lease.token, pid=os.getpid()) != b"ok":
        lease.lost.wait()
        raise OSError("the connection was closed")


@app.task(name="limited", base=LeasedTask, bind=True, resource="limited", max_crashes=2, hold_options={"max_hold": 2})
def limited(self):
    work(self.lease)


def trigger():
    from django.conf import settings
    from django.db import transaction

    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
    block = transaction.atomic()
    kinds = {
        "export": lambda: recipe["export"].delay(1),
        "again": lambda: recipe["export"].delay(1),
        "immediate": lambda: recipe["export"].apply_async([1]),
        "change": recipe["reindex"].delay,
        "limited": limited.delay,
        "begin": block.__enter__,
        "commit": lambda: block.__exit__(None, None, None),
        "rollback": lambda: block.__exit__(OSError, OSError(), None),
    }
    for line in sys.stdin:
        print("sent", kinds[line.strip()]())


def worker():
    @signals.task_postrun.connect(weak=False)
    def finished(task_id, state, **_):
        report(OUTCOMES.get(state, "failed"), job=task_id)

    app.worker_main(["--quiet", "worker", "--concurrency", "2", "--hostname", f"{os.getpid()}@test"])


recipe = run_blocks("recipes.md", "base=LeasedTask", __name__="recipe", app=app, save_export=work, rebuild_index=work)
{"trigger": trigger, "worker": worker}[sys.argv[1]]()
