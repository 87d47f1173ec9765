"""A postponed job's message is the one that was sent, whatever its options. The Go tests provide BROKER and QUORUM."""

import copy
import inspect
import os
import re
import threading
import unittest
from collections import defaultdict
from datetime import UTC, datetime
from unittest import mock

import amqp
from celery import Celery, Task, signals, uuid
from celery.app.task import X_DEATH_HEADERS
from celery.contrib.testing.worker import start_worker
from celery.worker.state import revoked
from kombu import Exchange, Producer, Queue
from kombu.common import Broadcast

import highwater.testing
from highwater.celery import LeasedTask

QUORUM = bool(os.environ.get("QUORUM"))
DELAY_IN_A_KEY = re.compile(r"^([01]\.){28}")
DELIVERIES = 3  # the last is the postponement of a postponement

prefix = uuid()
default, exports, topics, direct, urgent = (f"{prefix}-{name}" for name in "default exports topics direct a".split())
app = Celery(broker=os.environ["BROKER"], task_default_queue=default, accept_content=["json", "pickle"])
app.conf.worker_prefetch_multiplier = 100
app.conf.task_queues = [
    Queue(name, Exchange(name, kind), key, queue_arguments={"x-queue-type": "quorum"} if QUORUM else None)
    for name, kind, key in [
        (default, "topic" if QUORUM else "direct", default), (exports, "topic", exports), (direct, "direct", direct),
        (topics, "topic", f"{topics}.#"),
        (urgent, "topic", f"urgent.{exports}"),  # native delayed delivery would take this key to exports too
    ]
]


@app.task(base=LeasedTask, client=highwater.testing.Client(), resource=lambda items: items.pop() and "held")
def export(items, style=None):
    pass


def examples():
    """Return a job's options for each option of Celery's."""
    other, now = dict(export.s(["other"])), datetime.now(UTC)
    values = {
        "args": [["a", "é"]], "kwargs": {"style": now}, "task_id": uuid(), "countdown": 1, "eta": now, "expires": 3600,
        "link": export.s(), "link_error": export.s(), "chain": [other], "chord": other, "shadow": "shadow",
        "group_id": uuid(), "group_index": 2, "root_id": uuid(), "parent_id": uuid(), "reply_to": uuid(), "retries": 2,
        "time_limit": 600, "soft_time_limit": 500, "ignore_result": True, "replaced_task_nesting": 1, "origin": "shop",
        "argsrepr": "(hidden)", "kwargsrepr": "(hidden)", "headers": {"tenant": {"ids": [1]}}, "priority": 3,
        "queue": exports, "compression": "zlib", "delivery_mode": 1, "expiration": 1234.567, "mandatory": True,
        "correlation_id": uuid(), "message_id": uuid(), "timestamp": 1_700_000_000, "type": "job", "app_id": "shop",
        "user_id": "guest", "cluster_id": "east", "retry": False, "retry_policy": {"max_retries": 1},
        "add_to_parent": False, "route_name": "route", "timeout": 600, "confirm_timeout": 600,
    }
    return {name: {name: value} for name, value in values.items()} | {
        "serializer": {"serializer": "pickle", "kwargs": {"style": {1, 2}}},
        "stamped_headers": {"stamped_headers": ["batch"], "batch": ["a"]},
        "exchange": {"exchange": direct, "routing_key": direct},
        "exchange_type": {"queue": direct, "exchange_type": "direct"},
        "routing_key": {"queue": topics, "routing_key": f"{topics}.csv"},
        "a key that ends with another queue's": {"queue": urgent},
    }


# These choose how to send, or Celery sets them itself and refuses a second value.
NOT_IN_A_MESSAGE = set("""
    self name producer publisher connection router result_cls task_type event_dispatcher declare immediate now timezone
    message body create_sent_event callbacks errbacks content_type content_encoding application_headers
""".split())


def options_of_celery():
    functions = Task.apply_async, Celery.send_task, app.amqp.as_task_v2, app.amqp.send_task_message, Producer.publish
    parameters = [each for function in functions for each in inspect.signature(function).parameters.values()]
    documented = re.findall(r"^ {4}(\w+) \(", inspect.getdoc(Task.apply_async), re.M)
    properties = [name for name, _ in amqp.Message.PROPERTIES]
    return {*documented, *properties, *(each.name for each in parameters if each.kind is not each.VAR_KEYWORD)}


def fields(message):
    """Return all of a message except its delay, our headers, and what the broker notes about one delivery."""
    ignored = {"eta", "x-delivery-count", "delivery_tag", "delivery_info", "application_headers", *X_DEATH_HEADERS}
    route = message.delivery_info
    found = {
        "body": message.body, "content": (message.content_type, message.content_encoding),
        "exchange": route["exchange"], "key": DELAY_IN_A_KEY.sub("", route["routing_key"]),
        "queue": route.get("consumer_tag"),
    }
    for part in "headers", "properties":
        for name, value in getattr(message, part).items():
            if name not in ignored and not name.startswith("highwater_"):
                found[f"{part}.{name}"] = copy.deepcopy(value)
    return found


class Messages(unittest.TestCase):
    maxDiff = None

    def test_each_option_of_celery_has_an_example(self):
        self.assertEqual(options_of_celery() - NOT_IN_A_MESSAGE - set(examples()), set())

    def test_a_postponed_job_is_the_job_that_was_sent(self):
        received, delayed, changed = defaultdict(list), set(), threading.Condition()

        def note(request, **_):
            with changed:
                received[request.id].append(fields(request.message))
                if DELAY_IN_A_KEY.match(request.delivery_info["routing_key"]):
                    delayed.add(request.id)
                if len(received[request.id]) == DELIVERIES:
                    revoked.add(request.id)  # or it could starve a job of lower priority
                changed.notify()

        signals.task_received.connect(note)
        export.client.take_over("held")
        with (
            mock.patch("highwater.celery._job.delay", return_value=1),
            start_worker(app, perform_ping_check=False, shutdown_timeout=180),
        ):
            jobs = {name: export.apply_async(**{"args": [[1]], **each}).id for name, each in examples().items()}
            with changed:
                changed.wait_for(lambda: all(len(received[job]) >= DELIVERIES for job in jobs.values()), 90)
        for name, job in jobs.items():
            with self.subTest(name):
                self.assertEqual(len(received[job]), DELIVERIES)
                sent, *repeats = received[job]
                if job in delayed:  # RabbitMQ's delay changes these. The header "expires" still ends the job
                    for each in received[job]:
                        del each["exchange"]
                        each.pop("properties.expiration", None)
                for repeat in repeats:
                    self.assertEqual(repeat, sent)
        if QUORUM:  # or a postponed job would keep the worker from prefetching another
            awaited = {name for name, job in jobs.items() if job not in delayed}
            self.assertEqual(awaited, {"exchange", "exchange_type", "a key that ends with another queue's"})

    @unittest.skipUnless(os.environ["BROKER"].startswith("amqp") and not QUORUM, "it needs RabbitMQ's classic queues")
    def test_a_postponed_broadcast_reaches_no_other_worker_again(self):
        def flush():
            ran.set()

        def release(_):
            client.revoke("cache")
            return 1

        ran, client, name = threading.Event(), highwater.testing.Client(), uuid()
        site = Celery(broker=os.environ["BROKER"], set_as_current=False)
        site.conf.task_queues = [Broadcast(name)]
        task = site.task(flush, base=LeasedTask, client=client, resource="cache", shared=False)
        client.take_over("cache")
        with (
            mock.patch("highwater.celery._job.delay", release),
            start_worker(site, perform_ping_check=False, shutdown_timeout=180),
            site.connection() as connection,
        ):
            other = Broadcast(name)(connection)
            other.declare()
            task.apply_async(queue=name)
            self.assertTrue(ran.wait(90))
            self.assertEqual(other.purge(), 1)
