"""The Celery application of the manual, as a worker or a trigger. test/clients/scenarios/jobsite_test.go judges it."""

import asyncio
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
if os.environ.get("PICKLE"):
    app.conf.accept_content = ["json", "pickle"]
other_queue = f"exports-{app.conf.task_default_queue}"
if os.environ.get("QUORUM"):  # with RabbitMQ 4's default limit, and native delayed delivery
    arguments = {"x-queue-type": "quorum", "x-delivery-limit": 20}
    app.conf.task_queues = [
        Queue(name, Exchange(name, "topic"), name, queue_arguments=arguments)
        for name in (app.conf.task_default_queue, other_queue)
    ]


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
        case b"exit":
            sys.exit(2)
        case b"misuse":
            import psycopg

            with psycopg.connect(os.environ["POSTGRES_URL"]) as connection, highwater.dbapi.fenced(connection, lease):
                connection.execute("CREATE TEMPORARY TABLE credits (id int)")
                connection.commit()
                connection.execute("INSERT INTO credits VALUES (1)")


def seal(lease):
    import psycopg

    with psycopg.connect(os.environ["POSTGRES_URL"]) as connection, highwater.dbapi.fenced(connection, lease):
        pass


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
sealed = leased("sealed", resource="invoices/1", hold_options={"seal": seal})
missealed = leased("missealed", resource="invoices/1", hold_options={"seal": lambda _: asyncio.sleep(0)})
timed = leased("timed", resource="timed", max_crashes=2, time_limit=8, acks_on_failure_or_timeout=False)


@app.task(name="draining", base=LeasedTask, bind=True, resource="exports/1")
def draining(self, payload):
    while payload["items"]:
        report("item", job=payload["items"].pop())
    work(self.lease)


@app.task(name="errback", base=LeasedTask, resource="exports/1")
def errback(request, error, traceback, note):
    """Celery calls an errback of this form directly."""
    job = f"{request.id} {request.args} {type(error).__name__} {note}"
    report("run", job=job, resource=errback.lease.resource, token=errback.lease.token)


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
        "draining": lambda: draining.delay({"items": [1, 2, 3]}),
        "draining-chunk": lambda: draining.chunks([[{"items": [1, 2, 3]}]], 1).delay().results[0],
        "sealed": sealed.delay,
        "missealed": missealed.delay,
        "timed": timed.delay,
        "pickled": lambda: keyed.apply_async([{"id": 1, "tags": {"a set"}}], serializer="pickle"),
        "routed": lambda: recipe["export"].apply_async([1], queue=other_queue),
        "routed-step": lambda: (plain.si() | recipe["export"].si(1).set(queue=other_queue)).delay(),
        "errback": lambda: recipe["export"].apply_async([2], link_error=errback.s("note")),
        "errback-at-a-limit": lambda: recipe["export"].apply_async([1], time_limit=8, link_error=errback.s("note")),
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
    if os.environ.get("PICKLE") and os.getuid() == 0:  # Celery accepts no pickles as root
        flags += ["--uid", "nobody"]
    app.worker_main(["--quiet", "worker", "--concurrency", "2", "--hostname", f"{os.getpid()}@test", *flags])


recipe = run_blocks("recipes.md", "def reindex", __name__="recipe", app=app, save_export=work, rebuild_index=work)
{"trigger": trigger, "worker": worker}[sys.argv[1]]()
