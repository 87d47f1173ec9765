"""Limits how many of a process's waiting acquires are in the cluster's queues at once.

Each such wait needs a connection, and a write per second. A "place" is the permission to be one of them.
"""

import asyncio
import contextlib
import math
import os
from collections import OrderedDict
from collections.abc import Hashable, Iterator

from .._system.files import share_of_files
from .._transport.policy import refresh_interval

PER_NAME = 32
# The file descriptors to allow for each wait that is queued at the cluster. A wait has several connections during a
# failover, and the application needs descriptors too.
FILES_PER_PLACE = 12


def _capacity() -> float:
    return share_of_files(FILES_PER_PLACE)


class _Line:
    """One client's waiting acquires for one resource or pool. `placed` counts those that may queue at the cluster."""

    def __init__(self) -> None:
        self.placed = 0
        self.waiting: OrderedDict[Ticket, None] = OrderedDict()  # oldest first


class Ticket:
    """A waiting acquire's position in this process. Once it is `placed`, the acquire may join the cluster's queue."""

    def __init__(self, line: _Line) -> None:
        self.placed = False
        self._line = line
        self._changed: asyncio.Future[None] | None = None

    @property
    def polls(self) -> bool:
        """Whether this acquire should be tried without a wait at intervals, instead of waiting in this process.

        That applies to the oldest acquire for a resource while acquires for other resources fill the process's limit on
        waiting acquires. It cannot join the cluster's queue, but its resource may be free.
        """
        return not self._line.placed and next(iter(self._line.waiting)) is self

    async def changed(self, timeout: float) -> None:
        """Wait until `placed` or `polls` may have changed."""
        loop = asyncio.get_running_loop()
        self._changed = loop.create_future()
        timer = loop.call_later(timeout, self._wake) if timeout < math.inf else None
        try:
            await self._changed
        finally:
            if timer:
                timer.cancel()

    def _wake(self) -> None:
        if self._changed and not self._changed.done():
            self._changed.set_result(None)


class Places:
    """Decides which waiting acquires may queue at the cluster: resources take turns, and each one's oldest is first."""

    def __init__(self) -> None:
        self._taken = 0
        self._lines: dict[Hashable, _Line] = {}
        # The per-resource queues whose oldest acquire may join the cluster's queue as soon as the limit on waiting
        # acquires allows, in round-robin order.
        self._ready: OrderedDict[_Line, None] = OrderedDict()

    def poll_interval(self) -> float:
        """Return the seconds between polls. Each poll is a write, so the delay grows with the number of resources."""
        return refresh_interval(len(self._ready))

    @contextlib.contextmanager
    def ticket(self, name: Hashable) -> Iterator[Ticket]:
        line = self._lines.setdefault(name, _Line())
        ticket = Ticket(line)
        line.waiting[ticket] = None
        self._update(line)
        try:
            yield ticket
        finally:
            successor_polls = ticket.placed or ticket.polls
            if ticket.placed:
                line.placed -= 1
                self._taken -= 1
            else:
                del line.waiting[ticket]
            self._update(line)
            if not line.placed and not line.waiting:
                del self._lines[name]
            elif not line.placed and successor_polls:
                next(iter(line.waiting))._wake()

    def _update(self, line: _Line) -> None:
        self._mark(line)
        while self._ready and self._taken < _capacity():
            line, _ = self._ready.popitem(last=False)
            ticket, _ = line.waiting.popitem(last=False)
            ticket.placed = True
            ticket._wake()
            line.placed += 1
            self._taken += 1
            self._mark(line)

    def _mark(self, line: _Line) -> None:
        # A quarter of the limit on waiting acquires is reserved for resources that have no acquire queued at the
        # cluster yet. Otherwise a few contended resources would use it all, and the acquires for all others would have
        # to poll.
        may_grow = line.placed < PER_NAME and self._taken < 0.75 * _capacity()
        if line.waiting and (may_grow or not line.placed):
            self._ready[line] = None
        else:
            self._ready.pop(line, None)


_by_process: dict[int, Places] = {}


def of_process() -> Places:
    """Return this process's limiter of waits. All clients share it, as they share the limit on file descriptors."""
    return _by_process.setdefault(os.getpid(), Places())
