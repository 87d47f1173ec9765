"""An application keeps its behaviour when it adds LeasedTask. lostjobs_test.go checks that no job is lost."""

import pickle
import queue
import unittest
from typing import TYPE_CHECKING
from unittest import mock

import django
import flask
from celery import Celery, Task
from celery.contrib.testing.worker import start_worker
from django.conf import settings
from django.db import transaction

import highwater.testing
from highwater.celery import LeasedTask
from pages import run_blocks

if TYPE_CHECKING:
    from decimal import Decimal

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
django.setup()


class FlaskTask(Task):
    """As in Flask's manual, this does not call super."""

    def __call__(self, *args, **kwargs):
        with flask.Flask("shop").app_context():
            return self.run(*args, **kwargs)


class CooperativeTask(Task):
    def __call__(self, *args, **kwargs):
        with flask.Flask("shop").app_context():
            return super().__call__(*args, **kwargs)


class Tasks(unittest.TestCase):
    def setUp(self):
        self.app = Celery(broker="memory://", backend="cache+memory://")
        self.app.conf.broker_transport_options = {"polling_interval": 0.01}

    def task(self, body, *bases):
        def export(task, ids):
            return body(task, ids)

        base = type("Base", bases or (LeasedTask,), {"client": highwater.testing.Client()})
        return self.app.task(export, base=base, bind=True, resource="exports/{ids}", shared=False, lazy=False)

    def result(self, *bases):
        task = self.task(lambda task, ids: [flask.current_app.name, task.lease.resource, task.request.id], *bases)
        with start_worker(self.app, perform_ping_check=False, shutdown_timeout=180):
            job = task.apply_async([1], task_id=self.id())
            job.get(timeout=180, interval=0.01, propagate=False)
        return job.result

    def test_a_job_runs_inside_a_later_base_class(self):
        self.assertEqual(self.result(LeasedTask, FlaskTask), ["shop", "exports/1", self.id()])

    def test_a_job_runs_inside_an_earlier_base_class(self):
        self.assertEqual(self.result(CooperativeTask, LeasedTask), ["shop", "exports/1", self.id()])

    def test_a_job_fails_if_its_class_bypasses_the_lease(self):
        task = self.task(lambda task, ids: "ran", FlaskTask, LeasedTask)
        self.assertRaisesRegex(highwater.BadRequest, "put LeasedTask first", task.apply([1]).get)

    def test_a_job_has_the_arguments_as_they_were_at_the_call(self):
        task, batch = self.task(lambda task, ids: None), [1, 2]
        with mock.patch.object(task, "apply_async") as send, transaction.atomic():
            task.delay(batch)
            batch.clear()
        self.assertEqual(send.call_args.args, (([1, 2],), {}))

    def test_celerys_methods_for_django_wait_for_the_commit_in_eager_mode(self):
        self.app.conf.task_always_eager = True
        runs = []
        task = self.task(lambda task, ids: runs.append(ids))
        with transaction.atomic():
            task.delay_on_commit(1)
            task.apply_async_on_commit([2])
            self.assertEqual(runs, [])
        self.assertEqual(runs, [1, 2])

    def test_a_signature_waits_for_the_commit_with_its_options(self):
        task = self.task(lambda task, ids: None)
        with mock.patch.object(task, "apply_async") as send:
            with transaction.atomic():
                job = task.s().set(priority=3).clone().delay(1)
                send.assert_not_called()
            send.assert_called_once_with((1,), {}, priority=3, task_id=job.id)

    def test_signatures_still_form_a_chain(self):
        task = self.task(lambda task, ids: ids + 1)
        flow = pickle.loads(pickle.dumps(task.s(1))) | task.s() | task.s()
        with start_worker(self.app, perform_ping_check=False, shutdown_timeout=180):
            self.assertEqual(flow.delay().get(timeout=180, interval=0.01), 4)

    def test_a_repeat_has_the_arguments_that_were_sent(self):
        def drain(task, ids):
            found.append([ids.pop() for _ in range(len(ids))])
            if len(found) == 1:
                task.client.revoke(task.lease.resource)

        found, task = [], self.task(drain)
        with (
            mock.patch("highwater.celery._job.delay", return_value=None),
            start_worker(self.app, perform_ping_check=False, shutdown_timeout=180),
        ):
            task.delay([1, 2, 3]).get(timeout=180, interval=0.01)
        self.assertEqual(found, [[3, 2, 1]] * 2)

    def test_an_immutable_errback_is_postponed_unless_the_job_itself_calls_it(self):
        def clean_up(order, reason):
            ran.put((order, reason))

        def fail():
            with self.assertRaises(highwater.LeaseHeld):
                errback(1, reason="failed")
            raise OSError("the disk is full")

        def release(_):
            client.revoke("orders/1")

        ran, client = queue.Queue(), highwater.testing.Client()
        errback = self.app.task(clean_up, base=LeasedTask, client=client, resource="orders/{order}", shared=False)
        task = self.app.task(fail, shared=False)
        client.take_over("orders/1")
        with (
            mock.patch("highwater.celery._job.delay", release),
            start_worker(self.app, perform_ping_check=False, shutdown_timeout=180),
        ):
            job = task.apply_async(link_error=errback.si(1, reason="failed"))
            self.assertRaisesRegex(OSError, "the disk is full", job.get, timeout=180, interval=0.01)
            self.assertEqual(ran.get(timeout=180), (1, "failed"))

    def test_each_record_describes_itself(self):
        task = self.task(lambda task, ids: None)
        task.coalesce = True
        with (
            mock.patch.object(task.client, "reserve", wraps=task.client.reserve) as reserve,
            mock.patch("highwater.celery._job.Job.record_ttl", lambda job: 60 * job.run.started),  # as after a long job
            start_worker(self.app, perform_ping_check=False, shutdown_timeout=180),
        ):
            task.apply_async([1], headers={"highwater_redelivered": True}).get(timeout=180, interval=0.01)
        written = [call.kwargs["metadata"] for call in reserve.call_args_list]
        self.assertEqual({each["record"]["label"]: set(each) for each in written}, {
            "Celery's marker of a started job": {"record", "runs"},
            "Celery's marker of an ending job": {"record"},
            "Celery's record of a coalesced run": {"record", "token"},
            "Celery's record of an ended job": {"record", "token"},
        })
        for each in written:
            self.assertEqual(set(each["record"]), {"job", "label", "purpose", "removal"})
            self.assertEqual(each["record"]["job"], "exports/1")

    def define(self, base=LeasedTask, **options):
        def export(task, order, style="csv", *, urgent=False):
            return task.lease.resource

        client = highwater.testing.Client()
        return Celery().task(export, base=base, bind=True, client=client, shared=False, lazy=False, **options)

    def test_a_function_of_the_arguments_names_the_resource(self):
        class Method(LeasedTask):
            def resource(self, order, style):
                return f"{order['id']}/{style}"

        for options in (
            {"resource": lambda order, style, urgent: f"{order['id']}/{style}"},
            {"resource": lambda style, order: f"{order['id']}/{style}"},
            {"resource": lambda order, **others: f"{order['id']}/{others['style']}"},
            {"resource": lambda o, s, urgent: f"{highwater.name_segment(o['id'])}/{s}"},
            {"resource": lambda *args, **kwargs: f"{args[0]['id']}/{args[1]}"},
            {"base": Method},
        ):
            task = self.define(**options)
            self.assertEqual([task({"id": 7}), task(order={"id": 7}, style="pdf")], ["7/csv", "7/pdf"])

    def test_an_annotation_needs_no_import_at_run_time(self):
        def name(order: Decimal):
            return f"orders/{order}"

        def export(task, order: Decimal):
            return task.lease.resource

        for resource in "orders/{order}", name:
            options = {"client": highwater.testing.Client(), "resource": resource, "autoretry_for": [OSError]}
            task = Celery().task(export, base=LeasedTask, bind=True, shared=False, lazy=False, **options)
            self.assertEqual(task(7), "orders/7")

    def test_the_manuals_function_names_the_resource(self):
        seen = []
        names = {"app": self.app, "LeasedTask": LeasedTask, "save_event": lambda lease, _: seen.append(lease.resource)}
        task = run_blocks("recipes.md", "def account_of", __name__="recipe", **names)["apply_event"]
        task.client = highwater.testing.Client()
        task({"account_id": 42})
        self.assertEqual(seen, ["accounts/42"])

    def test_a_task_that_cannot_run_is_refused_when_it_is_defined(self):
        for message, options in {
            r"\{id\}, .* \(order, style, urgent\)": {"resource": "exports/{id}"},
            r"\{order\[id\]\}, .* or give a function": {"resource": "exports/{order[id]}"},
            "must be a name with fields": {"resource": "exports/{order"},
            "must not have an empty": {"resource": "exports//{order}"},
            "must be a function of the arguments": {"resource": lambda missing: missing},
            "not NoneType": {},
            "has 'timeout'": {"resource": "exports", "hold_options": {"timeout": 1}},
            "wait must be": {"resource": "exports", "hold_options": {"wait": "1s"}},
        }.items():
            with self.subTest(message), self.assertRaisesRegex(highwater.BadRequest, message):
                self.define(**options)
