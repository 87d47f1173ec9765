"""Limits how many of a process's waits are at the cluster, where each needs a connection and a write per second."""

import asyncio
import contextlib
import math
import os
from collections import OrderedDict
from collections.abc import Hashable, Iterator

from .._system.files import share_of_files
from .._transport.policy import refresh_interval

PER_NAME = 32
FILES_PER_PLACE = 12  # a wait has several connections during a failover, and the application needs descriptors too


def _capacity() -> float:
    return share_of_files(FILES_PER_PLACE)


class _Line:
    """One client's waits for one name."""

    def __init__(self) -> None:
        self.placed = 0
        self.waiting: OrderedDict[Ticket, None] = OrderedDict()  # oldest first


class Ticket:
    """One wait's position in its line. Once the ticket is `placed`, the wait may join the cluster's queue."""

    def __init__(self, line: _Line) -> None:
        self.placed = False
        self._line = line
        self._changed: asyncio.Future[None] | None = None

    @property
    def polls(self) -> bool:
        """Whether the wait must poll the cluster without queueing.

        The first wait of a name polls when other names have taken all places, because its resource may be free.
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
    """Gives places to the waits for one name in order of arrival, and to names in turn."""

    def __init__(self) -> None:
        self._taken = 0
        self._lines: dict[Hashable, _Line] = {}
        self._ready: OrderedDict[_Line, None] = OrderedDict()  # lines whose first wait lacks only a free place

    def poll_interval(self) -> float:
        """Return the delay between polls. Each poll is a write, so the delay grows with the number of names."""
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
        # A quarter of the places is kept for names that have none. Otherwise a few long lines would force all other
        # names to poll.
        may_grow = line.placed < PER_NAME and self._taken < 0.75 * _capacity()
        if line.waiting and (may_grow or not line.placed):
            self._ready[line] = None
        else:
            self._ready.pop(line, None)


_by_process: dict[int, Places] = {}


def of_process() -> Places:
    """Return this process's places. All clients share them, because they share the limit on file descriptors."""
    return _by_process.setdefault(os.getpid(), Places())
