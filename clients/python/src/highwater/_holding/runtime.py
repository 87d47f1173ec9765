"""A client's state in one process. It is used on the background thread."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any

from .._errors import ClientClosed
from .._system.events import Events
from .._transport import api
from .._transport.batcher import Batcher
from .._transport.failover import Sender
from . import places
from .renewer import Renewer

Cleanup = Callable[[], Awaitable[object]]


class Runtime:
    def __init__(self, cluster: Sender, events: Events) -> None:
        self.cluster = cluster
        self.events = events
        self.renewer = Renewer(cluster, events)
        self.first_renewals = Batcher[float](cluster, api.renew)
        self.releases = Batcher[None](cluster, api.release)
        self.places = places.of_process()
        self.closed = False
        self.is_abandoned = False  # whether the client that owns this runtime has been garbage collected
        self._calls: dict[asyncio.Task[Any], Cleanup | None] = {}

    @contextmanager
    def call(self, cleanup: Cleanup | None = None) -> Iterator[None]:
        """Register the enclosed code as a call in progress, so that closing the client cancels it.

        The call then raises ClientClosed, and `close` awaits `cleanup`.
        """
        task = asyncio.current_task()
        assert task
        self._calls[task] = cleanup
        try:
            if not self.closed:
                yield
                return
        except asyncio.CancelledError:
            if not self.closed:
                raise
        finally:
            del self._calls[task]
        raise ClientClosed("the client is closed")

    async def close(self) -> None:
        self.closed, calls = True, dict(self._calls)
        for task in calls:
            task.cancel()
        await asyncio.gather(self.renewer.close(), *calls, return_exceptions=True)
        await asyncio.gather(*(cleanup() for cleanup in calls.values() if cleanup))
        await self.cluster.close()
        self.events.close()
