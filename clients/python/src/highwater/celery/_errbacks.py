"""Runs a leased task that is another job's errback, which Celery calls directly instead of through a queue.

Celery only logs an errback's errors, so an errback that cannot get its lease now is sent as a job. It must not wait for
the lease: at a hard time limit, Celery calls it in the worker's main process, and only afterwards kills the failed job,
which may hold the same resource.
"""

import copy
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from celery.app.task import Context

from ._runs import Run

# Marks a message whose first two arguments are a serialized request and exception.
_HEADER = "highwater_errback"


@dataclass
class Errback:
    signature: Any
    request: Any  # the request of the job that has failed
    error: BaseException
    traceback: Any

    def run(self, task: Any, resource: str, work: Callable[[], Any]) -> Any:
        # Copy the arguments for a later job, because this run can change them.
        args, kwargs = copy.deepcopy((self.signature.args, self.signature.kwargs))
        run = Run(task, resource)
        try:
            with run.hold(wait=0):
                return run.start(work)
        except Exception as error:
            run.check_repeat(error, 0, f"the errback {task.name}")
        job = self.signature.replace(args, kwargs)
        if job.immutable:
            return job.apply_async()
        fields = {
            name: value for name, value in vars(self.request).items()
            if not name.startswith("_") and name not in ("properties", "highwater_job")
        }
        return job.apply_async(
            (fields, task.backend.prepare_exception(self.error, "json"), self.traceback),
            headers={**(job.options.get("headers") or {}), _HEADER: True},
            argsrepr=f"(the failure of {self.request.id})",  # hides the job's arguments, which can hold a secret
        )


def of_call(task: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Errback | None:
    """Return the errback if Celery is calling this task directly as one, or else None.

    An immutable signature receives no arguments about the failure, so only the stack tells Celery's call from the
    application's.
    """
    for frame, _ in traceback.walk_stack(None):
        if frame.f_code.co_name == "_call_task_errbacks":
            signature, *failure = (frame.f_locals[name] for name in ("errback", "request", "exc", "traceback"))
            own_args = args if signature.immutable else args[len(failure):]
            is_called = (signature.task, tuple(signature.args), signature.kwargs) == (task.name, own_args, kwargs)
            return Errback(signature, *failure) if is_called and not failure[0].is_eager else None
    return None


def arguments(task: Any, args: tuple[Any, ...]) -> tuple[Any, ...]:
    """Return a job's arguments. If the job is an errback, restore the serialized request and exception among them."""
    if not (task.request.headers or {}).get(_HEADER):
        return args
    fields, error, *others = args
    return Context(fields), task.backend.exception_to_python(error), *others
