"""Staggers the attempts of many waiting acquires, which would otherwise delay renewals and cause needless retries."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable

PER_TURN = 4


class Pacer:
    """Limits how many attempts of waiting acquires start in each iteration of the event loop.

    That keeps the iterations short even if CPU time is scarce, so that renewals are not delayed. An acquire that is
    being resent goes before new acquires, so that it keeps its position in the cluster's queue.
    """

    def __init__(self) -> None:
        self._started = 0  # the attempts that have started in this iteration of the event loop
        self._continuing: OrderedDict[Callable[[], None], None] = OrderedDict()
        self._fresh: OrderedDict[Callable[[], None], None] = OrderedDict()

    def enter(self, start: Callable[[], None], continuing: bool) -> None:
        """Call `start` now or in a later turn of the event loop.

        `continuing` marks a waiting acquire that is being resent. If `start` is already queued, it keeps its position.
        """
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
