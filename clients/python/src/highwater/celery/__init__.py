"""Celery tasks that run under a lease.

    @app.task(base=LeasedTask, bind=True, resource="exports/{export_id}")
    def export(self, export_id):
        with highwater.django.fenced(self.lease):
            ...
"""

import copy
import functools
import sys
from collections.abc import Callable, Mapping
from typing import Any

from celery import Signature, Task, current_task, signals, uuid

from .._client import Client
from .._errors import BadRequest
from .._holding.lease import Lease
from . import _calls, _errbacks, _message
from ._job import Job
from ._runs import Run, check_options, current_lease, run_item

__all__ = ["LeasedTask"]


class LeasedTask(Task):
    """A task that runs at least once for each job, and for one job at a time on each resource.

    A job that has not started goes back to its queue for as long as it cannot have its lease. Once a job has started,
    an error in its own code fails the job. If it loses its lease, it runs again, up to `max_crashes` runs. Neither
    going back to the queue nor such a repeat counts toward `max_retries`. Pass the attributes below to `app.task`, or
    set them in a subclass.
    """

    resource: str | Callable[..., str]
    """The name to lease, in which each `{field}` is one of the task's arguments after `name_segment`. Or a function of
    those arguments that returns the name."""
    coalesce = False
    """Skip a job if a run with the same arguments has both begun and succeeded since the job was sent."""
    max_crashes = 10
    """How many of a job's runs may kill their worker or lose their lease. The job then fails with
    `MaxRetriesExceededError`."""
    client: Client | None = None
    """The client that holds the leases. The default is a client with the settings of the environment."""
    hold_options: Mapping[str, Any] = {}
    """`ttl`, `wait`, `max_hold`, `seal`, `holder` and `metadata`, as for `Client.hold`."""

    acks_late = reject_on_worker_lost = True

    def __init__(self) -> None:
        """Raise `BadRequest` if no job could run with the task's `resource` or `hold_options`."""
        super().__init__()
        _calls.check_resource(self)
        check_options(self)
        # If __call__ is overridden, make `run` refuse to start a job without a lease. An override can call `run`
        # directly, as Flask's does, and so bypass the code that acquires the lease.
        if type(self).__call__ is not LeasedTask.__call__:
            self.run = _only_under_a_lease(self, self.run)  # type: ignore[has-type]

    @property
    def lease(self) -> Lease:
        """The lease of the job that is running."""
        return current_lease.get()

    def delay(self, *args: Any, **kwargs: Any) -> Any:
        """Send a job. In a transaction of Django's default database, send it when that commits."""
        return _send_on_commit(self, args, kwargs, {}) if _must_await_commit(self) else self.apply_async(args, kwargs)

    def signature(self, *args: Any, **kwargs: Any) -> Any:
        """Return a signature whose `delay` waits for Django's commit, as the task's does."""
        return _Signature.of(super().signature(*args, **kwargs))

    def delay_on_commit(self, *args: Any, **kwargs: Any) -> None:
        """Send a job when Django's transaction commits, as in Celery's `DjangoTask`, which this class replaces."""
        self.apply_async_on_commit(args, kwargs)

    def apply_async_on_commit(self, *args: Any, **kwargs: Any) -> None:
        """Call `apply_async` when Django's transaction commits, as in Celery's `DjangoTask`."""
        from django.db import transaction

        transaction.on_commit(functools.partial(self.apply_async, *args, **kwargs))

    def retry(self, args: Any = None, kwargs: Any = None, exc: Any = None, *more: Any, **options: Any) -> Any:
        """Retry as in Celery. An error from a lost lease uses up no retry, even under `autoretry_for`."""
        job = getattr(self.request, "highwater_job", None)
        if job and exc and job.run.is_loss(exc):
            raise exc
        return super().retry(args, kwargs, exc, *more, **options)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Run the task under its lease. A direct or eager call has no queue to go back to, so it raises any error."""
        request = self.request
        # Find out whether the worker is delivering a message. A recursive call of the task sees the worker's request
        # too, but by then the outermost call has set highwater_job on it.
        is_delivery = not (request.called_directly or request.is_eager or hasattr(request, "highwater_job"))
        if is_delivery:
            args = _errbacks.arguments(self, args)
        call = _calls.signature_of(self.run).bind(*args, **kwargs)
        call.apply_defaults()
        resource = _calls.resource(self, call)
        work = functools.partial(super().__call__, *args, **kwargs)
        if is_delivery:
            request.highwater_job = job = Job(self, resource)
            return job.deliver(call, work)
        if errback := _errbacks.of_call(self, args, kwargs):
            return errback.run(self, resource, work)
        if _is_item_of_a_chunk():
            return run_item(self, resource, work)
        with Run(self, resource).hold():
            return work()

    def on_success(self, retval: Any, task_id: str, args: Any, kwargs: Any) -> None:
        """Record that the job has run, so that a redelivered copy is skipped. An override must call this method.

        By now, Celery has stored the job's result and continued its chain.
        """
        if job := getattr(self.request, "highwater_job", None):
            job.record_delivery()
        super().on_success(retval, task_id, args, kwargs)


def _keep_message(request: Any, **_: Any) -> None:
    if isinstance(request.task, LeasedTask):
        _message.keep(request)


signals.task_received.connect(_keep_message)


def _only_under_a_lease(task: LeasedTask, run: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(run)
    def checked(*args: Any, **kwargs: Any) -> Any:
        if not task.request.called_directly and not current_lease.get(None):
            raise BadRequest(
                f"{task.name} would run without its lease, because its __call__ does not call super().__call__; "
                "put LeasedTask first among the base classes, and that method in a later one"
            )
        return run(*args, **kwargs)

    return checked


def _is_item_of_a_chunk() -> bool:
    """Whether a worker runs `chunks`, `map` or `starmap`, which call the task directly for each item."""
    if not current_task or current_task.name not in ("celery.map", "celery.starmap"):
        return False
    request = current_task.request
    return not (request.called_directly or request.is_eager) and current_lease.get(None) is None


def _must_await_commit(task: LeasedTask) -> bool:
    db = sys.modules.get("django.db")
    in_transaction = db and sys.modules["django.conf"].settings.configured and db.connection.in_atomic_block
    return bool(in_transaction) and not task.app.conf.task_always_eager


def _send_on_commit(task: LeasedTask, args: Any, kwargs: Any, options: Mapping[str, Any]) -> Any:
    args, kwargs = copy.deepcopy((args, kwargs))  # copied, because the caller may change them before the commit
    options = {**options, "task_id": options.get("task_id") or uuid()}
    task.apply_async_on_commit(args, kwargs, **options)
    return task.AsyncResult(options["task_id"])


class _Signature(Signature):
    @classmethod
    def of(cls, plain: Any) -> Any:
        signature = cls(plain, app=plain._app)
        signature._type = plain._type
        return signature

    def clone(self, *args: Any, **kwargs: Any) -> Any:
        return self.of(super().clone(*args, **kwargs))

    def delay(self, *args: Any, **kwargs: Any) -> Any:
        if not _must_await_commit(self.type):
            return super().delay(*args, **kwargs)
        job = self.clone(args, kwargs)
        return _send_on_commit(self.type, job.args, job.kwargs, job.options)
