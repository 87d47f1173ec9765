"""An application keeps its behaviour when it adds LeasedTask. lostjobs_test.go checks that no job is lost."""

import unittest
from unittest import mock

import django
import flask
from celery import Celery, Task
from celery.contrib.testing.worker import start_worker
from django.conf import settings
from django.db import transaction

import highwater.testing
from highwater.celery import LeasedTask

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
