"""An errback that Celery calls directly, and whose errors it only logs. If it cannot run now, it is sent as a job.

It cannot wait instead. At a hard time limit, Celery calls it in the worker's main process, and only afterwards kills
the job, which may hold the same resource.
"""

import copy
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from celery.app.task import Context

from ._runs import Run

_HEADER = "highwater_errback"  # the message's first two arguments stand for a request and an exception


@dataclass
class Errback:
    signature: Any
    request: Any  # of the job that has failed
    error: BaseException
    traceback: Any

    def run(self, task: Any, resource: str, work: Callable[[], Any]) -> Any:
        args, kwargs = copy.deepcopy((self.signature.args, self.signature.kwargs))  # a run can change them
        run = Run(task, resource)
        try:
            with run.hold(wait=0):
                return run.start(work)
        except Exception as error:
            run.check_repeat(error, 0, f"the errback {task.name}")
        job = self.signature.replace(args, kwargs)
        fields = {
            name: value for name, value in vars(self.request).items()
            if not name.startswith("_") and name not in ("properties", "highwater_job")
        }
        return job.apply_async(
            (fields, task.backend.prepare_exception(self.error, "json"), self.traceback),
            headers={**(job.options.get("headers") or {}), _HEADER: True},
            argsrepr=f"(the failure of {self.request.id})",  # the job's arguments can hold a secret
        )


def of_call(task: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Errback | None:
    """Return the errback that a direct call runs. Its arguments begin with the request that lists it."""
    if len(args) < 3 or not isinstance(args[0], Context) or args[0].is_eager:
        return None
    for each in map(task.app.signature, args[0].errbacks or ()):
        if (each.task, tuple(each.args), each.kwargs) == (task.name, args[3:], kwargs):
            return Errback(each, *args[:3])
    return None


def arguments(task: Any, args: tuple[Any, ...]) -> tuple[Any, ...]:
    """Return a job's arguments, with the request and the exception of an errback that was sent as a job."""
    if not (task.request.headers or {}).get(_HEADER):
        return args
    fields, error, *others = args
    return Context(fields), task.backend.exception_to_python(error), *others
