"""Limits how many calls are in progress."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Hashable


class Lane:
    """Limits how many calls are in progress, and admits the others in order of arrival. The limit can change."""

    def __init__(self, places: Callable[[], float]) -> None:
        self.attempts = 0  # the number of attempts that the lane's calls have open
        self._places = places
        self._active: set[Hashable] = set()
        self._queue: OrderedDict[Hashable, asyncio.Future[None]] = OrderedDict()

    async def enter(self, call: Hashable, timeout: float) -> float:
        """Wait until the call is admitted, and return the seconds waited, which equal `timeout` if the wait timed out.

        The caller must call `leave` later in either case.
        """
        if not self._queue and len(self._active) < self._places():
            self._active.add(call)
            return 0
        loop = asyncio.get_running_loop()
        began, self._queue[call] = loop.time(), loop.create_future()
        placed, _ = await asyncio.wait([self._queue[call]], timeout=timeout)
        return loop.time() - began if placed else timeout

    def leave(self, call: Hashable) -> None:
        """Remove a call, whether it was admitted or is still queued. Calling this twice is harmless."""
        self._active.discard(call)
        self._queue.pop(call, None)
        while self._queue and len(self._active) < self._places():
            successor, placed = self._queue.popitem(last=False)
            self._active.add(successor)
            placed.set_result(None)
