"""Combines the renewals or releases of many leases into few requests."""

import asyncio
import copy
from collections.abc import Callable
from dataclasses import dataclass

from .._errors import HighwaterError
from .._system.background import spawn
from .api import Grant, batches
from .failover import Sender
from .http import Request

MAX_ALONE = 16  # from this many requests in progress, further renewals or releases are batched
MAX_DELAY = 0.25  # how long a batch waits for a request in progress to finish


@dataclass
class _Operation[T]:
    grant: Grant
    timeout: float
    result: asyncio.Future[T | HighwaterError]


class Batcher[T]:
    """Sends operations one by one, or in batches when there are many."""

    def __init__(self, cluster: Sender, request: Callable[[list[Grant]], Request[list[T | HighwaterError]]]) -> None:
        self._cluster = cluster
        self._request = request
        self._pending: list[_Operation[T]] = []
        self._in_progress = 0
        self._timer: asyncio.TimerHandle | None = None

    async def send(self, grant: Grant, timeout: float) -> T:
        if self._in_progress < MAX_ALONE:
            [result] = await self._send([grant], timeout)
        else:
            loop = asyncio.get_running_loop()
            self._pending.append(_Operation(grant, timeout, loop.create_future()))
            self._timer = self._timer or loop.call_later(MAX_DELAY, self._flush)
            result = await self._pending[-1].result
        if isinstance(result, HighwaterError):
            raise result
        return result

    async def _send(self, grants: list[Grant], timeout: float) -> list[T | HighwaterError]:
        self._in_progress += 1
        try:
            return await self._cluster.send(self._request(grants), timeout)
        except HighwaterError as error:
            return [copy.copy(error) for _ in grants]
        finally:
            self._in_progress -= 1
            if self._pending and self._in_progress < MAX_ALONE:
                self._flush()

    def _flush(self) -> None:
        if self._timer:
            self._timer.cancel()
        pending, self._pending, self._timer = self._pending, [], None
        for timeout in {each.timeout for each in pending}:
            alike = [each for each in pending if each.timeout == timeout and not each.result.cancelled()]
            for batch in batches(alike, lambda each: each.grant):
                self._start(batch)

    def _start(self, batch: list[_Operation[T]]) -> None:
        def finish(_: object) -> None:
            for index, each in enumerate(batch):
                if each.result.cancelled():
                    continue
                if error := task.exception():
                    each.result.set_exception(error)
                else:
                    each.result.set_result(task.result()[index])

        task = spawn(self._send([each.grant for each in batch], batch[0].timeout))
        task.add_done_callback(finish)
        # Cancel the batch's request once none of its callers is waiting for it.
        callers = asyncio.gather(*(each.result for each in batch), return_exceptions=True)
        callers.add_done_callback(lambda _: task.cancel())
