"""The Celery application of the manual, as a worker or a trigger. test/clients/scenarios/jobsite_test.go judges it."""

import os
import sys
from datetime import timedelta
from http.client import HTTPConnection
from urllib.parse import urlencode, urlsplit

from celery import Celery, current_task, signals, uuid
from kombu import Exchange, Queue

import highwater.dbapi
from highwater.celery import LeasedTask
from pages import run_blocks

OUTCOMES = {"SUCCESS": "succeeded", "FAILURE": "failed", "IGNORED": "postponed"}

app = Celery(broker=os.environ["BROKER"], task_default_queue=os.environ.get("QUEUE", "celery"))
if os.environ.get("QUORUM"):  # with RabbitMQ 4's default limit, and native delayed delivery
    name, arguments = app.conf.task_default_queue, {"x-queue-type": "quorum", "x-delivery-limit": 20}
    app.conf.task_queues = [Queue(name, Exchange(name, "topic"), name, queue_arguments=arguments)]


def report(event, **fields):
    judge = HTTPConnection(urlsplit(os.environ["JUDGE"]).netloc)
    judge.request("GET", f"/{event}?{urlencode(fields)}", headers={"Connection": "close"})
    return judge.getresponse().read()


def work(lease, *_):
    job = current_task.request.id or "item"  # an item of a chunk has no ID
    match report("run", job=job, resource=lease.resource, token=lease.token, pid=os.getpid()):
        case b"hang":
            lease.lost.wait()
            raise OSError("the connection was closed")
        case b"fail":
            raise highwater.LeaseHeld("the job needs another resource, which is held")
        case b"retry":
            raise current_task.retry(countdown=1)
        case b"misuse":
            import psycopg

            with psycopg.connect(os.environ["POSTGRES_URL"]) as connection, highwater.dbapi.fenced(connection, lease):
                connection.execute("CREATE TEMPORARY TABLE credits (id int)")
                connection.commit()
                connection.execute("INSERT INTO credits VALUES (1)")


def leased(name, **options):
    def body(self, key=1, password=None, within=timedelta(days=1)):
        if password and password in self.request.kwargsrepr:
            report("shown", job=self.request.id)
        work(self.lease)

    return app.task(body, name=name, base=LeasedTask, bind=True, **options)


limited = leased("limited", resource="limited", max_crashes=2, hold_options={"max_hold": 2})
fragile = leased("fragile", resource="fragile", max_crashes=2, autoretry_for=[Exception], max_retries=0)
patient = leased("patient", resource="exports/1", hold_options={"wait": 3600})
keyed = leased("keyed", resource=lambda key: f"exports/{key['id']}", coalesce=True)


@app.task(name="plain")
def plain():
    pass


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
        "separate": lambda: recipe["export"].delay(uuid()),
        "limited": limited.delay,
        "fragile": fragile.delay,
        "patient": patient.delay,
        "payload": lambda: keyed.delay({"id": 1}),
        "secret": lambda: keyed.apply_async([{"id": 1}], {"password": "hunter2"}, kwargsrepr="(hidden)"),
        "plain": plain.delay,
        "hard-limit": lambda: recipe["export"].apply_async([1], time_limit=8),
        "soft-limit": lambda: recipe["export"].apply_async([1], soft_time_limit=8),
        "chunk": lambda: recipe["export"].chunks([[0], [1], [2], [3]], 4).delay().results[0],
        "signature": lambda: recipe["export"].s(1).delay(),
        "begin": block.__enter__,
        "commit": lambda: block.__exit__(None, None, None),
        "rollback": lambda: block.__exit__(OSError, OSError(), None),
    }
    for line in sys.stdin:
        print("sent", kinds[line.strip()]())


def worker():
    @signals.task_postrun.connect(weak=False)
    def finished(task_id, state, **_):
        report(OUTCOMES.get(state, "returned"), job=task_id)

    flags = os.environ.get("WORKER_FLAGS", "").split()
    app.worker_main(["--quiet", "worker", "--concurrency", "2", "--hostname", f"{os.getpid()}@test", *flags])


recipe = run_blocks("recipes.md", "def reindex", __name__="recipe", app=app, save_export=work, rebuild_index=work)
{"trigger": trigger, "worker": worker}[sys.argv[1]]()
