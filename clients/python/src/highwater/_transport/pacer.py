"""Staggers the attempts of many waiting acquires, which would otherwise delay renewals and cause needless retries."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable

PER_TURN = 4


class Pacer:
    """Lets a few attempts start in each turn of the event loop, so that a turn is short even if CPU time is scarce.

    Attempts that continue a wait go before new waits, so that a waiter keeps its place.
    """

    def __init__(self) -> None:
        self._started = 0  # the attempts that have started in this turn
        self._continuing: OrderedDict[Callable[[], None], None] = OrderedDict()
        self._fresh: OrderedDict[Callable[[], None], None] = OrderedDict()

    def enter(self, start: Callable[[], None], continuing: bool) -> None:
        """Call `start` now or in a later turn of the event loop. A queued `start` keeps its position."""
        (self._continuing if continuing else self._fresh)[start] = None
        self._admit()

    def leave(self, start: Callable[[], None]) -> None:
        self._continuing.pop(start, None)
        self._fresh.pop(start, None)

    def _admit(self) -> None:
        while self._started < PER_TURN and (queue := self._continuing or self._fresh):
            if not self._started:
                asyncio.get_running_loop().call_soon(self._next_turn)
            self._started += 1
            queue.popitem(last=False)[0]()

    def _next_turn(self) -> None:
        self._started = 0
        self._admit()
