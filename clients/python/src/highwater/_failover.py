"""When and where a request is retried. docs/writing-a-client.md explains the rules."""

import asyncio
import random
from contextlib import ExitStack
from typing import Generic, Literal, Protocol, TypeVar

from ._connection import Pool
from ._errors import HighwaterError, OutcomeUnknown, TooBusy, Unavailable
from ._http import Attempt, Request, StillQueued
from ._native import now

T = TypeVar("T")

# Lanes are paced separately, so that a granted lease does not expire behind a burst of acquires.
Lane = Literal["ordinary", "first renewal"]

MIN_BACKOFF, MAX_BACKOFF = 0.025, 1.0
HEDGE = 0.5  # how long an attempt may take before another one starts
MAX_OPEN = 16  # attempts per request
MAX_ACTIVE = 32  # requests per lane
WAIT_SLOT = 0.2  # how long a wait counts as active, which spreads out a burst of them
MAX_WAIT_ATTEMPT = 75.0  # longer than a node holds a waiting request

# These refusals reflect every earlier attempt. Others can precede the lookup of the idempotency key.
DECIDED = {"lease-held", "lease-lost", "not-held", "sequence-frozen", "idempotency-mismatch"}


class Sender(Protocol):
    """A Cluster, or its replacement in highwater.testing."""

    async def send(self, request: Request[T], timeout: float, lane: Lane | None = "ordinary") -> T: ...

    def close_idle(self) -> None: ...


class Cluster:
    """The endpoints, and the state that requests share."""

    def __init__(self, endpoints: list[Pool]) -> None:
        self.endpoints = endpoints
        self.preferred = 0
        self.waits = 0
        self._lanes = {"ordinary": asyncio.Semaphore(MAX_ACTIVE), "first renewal": asyncio.Semaphore(MAX_ACTIVE)}

    async def send(self, request: Request[T], timeout: float, lane: Lane | None = "ordinary") -> T:
        """Retry until the cluster decides, or for the request's wait plus timeout."""
        call = _Call(self, request, timeout)
        slot = ExitStack()  # can be closed twice
        self.waits += bool(request.wait)
        try:
            if lane:
                await self._lanes[lane].acquire()
                slot.callback(self._lanes[lane].release)
            if request.wait:
                asyncio.get_running_loop().call_later(WAIT_SLOT, slot.close)
            return await call.run()
        finally:
            slot.close()
            self.waits -= bool(request.wait)

    def close_idle(self) -> None:
        for pool in self.endpoints:
            pool.close_idle()


class _Call(Generic[T]):
    """The attempts of one request. A slow attempt stays open while the next goes to another endpoint."""

    def __init__(self, cluster: Cluster, request: Request[T], timeout: float) -> None:
        self.cluster = cluster
        self.request = request
        self.end = now() + request.wait + timeout
        self.max_delay = max(timeout / 8, 0.1)
        self.loop = asyncio.get_running_loop()
        self.open: dict[Attempt[T], int] = {}  # with their endpoints, oldest first
        self.newest: Attempt[T] | None = None
        self.done: list[Attempt[T]] = []  # open attempts whose results are ready
        self.woken: asyncio.Future[None] | None = None
        self.endpoint = 0  # of the newest attempt
        self.due = 0.0  # when the next attempt starts
        self.fail_over = False  # whether it goes to the next endpoint
        self.failovers = 0
        self.backoff = 0.0  # after this round; a crashed leader is replaced at once, so the first has none
        self.refreshable = True
        self.in_doubt = False
        self.last: HighwaterError | None = None

    async def run(self) -> T:
        self.endpoint = self.cluster.preferred
        linger = False
        try:
            while now() < self.end and (self.open or self.due < self.end):
                if now() >= self.due:
                    self.start()
                await self.sleep()
                while self.done:
                    attempt = self.done.pop(0)
                    endpoint, result = self.open.pop(attempt), attempt.result()
                    if isinstance(result, HighwaterError):
                        self.failed(result, newest=attempt is self.newest)
                        continue
                    if self.failovers:
                        self.cluster.preferred = endpoint
                    linger = bool(self.request.wait)  # a node gives up the grant of a waiter that disconnects
                    return result
            raise self.failure()
        finally:
            for attempt in self.open:
                if linger:
                    self.loop.call_later(MAX_WAIT_ATTEMPT, attempt.cancel)
                else:
                    attempt.cancel()
            self.newest = None  # it refers to this call, and a cycle would be left to the garbage collector

    def failure(self) -> HighwaterError:
        last = self.last or Unavailable(f"no response in time from {', '.join(e.base for e in self.cluster.endpoints)}")
        if self.request.method == "GET":  # a read has no outcome to doubt
            return Unavailable(str(last)) if isinstance(last, OutcomeUnknown) else last
        if self.in_doubt or any(attempt.sent for attempt in self.open):
            return OutcomeUnknown(f"the request may have been applied: {last}")
        return last

    async def sleep(self) -> None:
        """Wait until an attempt finishes or the next one is due."""
        self.woken = self.loop.create_future()
        timer = self.loop.call_at(min(self.due, self.end), self.wake)
        try:
            await self.woken
        finally:
            timer.cancel()

    def finished(self, attempt: Attempt[T]) -> None:
        self.done.append(attempt)
        self.wake()

    def wake(self) -> None:
        if self.woken and not self.woken.done():
            self.woken.set_result(None)

    def start(self) -> None:
        cluster = self.cluster
        if self.fail_over:
            previous, self.endpoint = self.endpoint, (self.endpoint + 1) % len(cluster.endpoints)
            if cluster.preferred == previous:
                cluster.preferred = self.endpoint
            self.failovers += 1
            if self.failovers >= len(cluster.endpoints):
                cluster.close_idle()  # behind a TCP balancer they may all lead to the failed node
        if len(self.open) == MAX_OPEN:
            oldest = next(iter(self.open))
            oldest.cancel()
            self.in_doubt |= oldest.sent
            del self.open[oldest]
        if not self.request.wait:
            self.fail_over_in(min(max(HEDGE, self.failovers / 4), self.max_delay))
        elif not self.refreshable:
            self.fail_over_in(MAX_WAIT_ATTEMPT)
        elif self.newest is None:
            self.refresh_in(self.refresh_interval())
        else:
            self.fail_over_in(min(max(self.refresh_interval() / 2, self.failovers / 4), 4))
        self.newest = Attempt(cluster.endpoints[self.endpoint], self.request, self.finished)
        self.open[self.newest] = self.endpoint

    def failed(self, error: HighwaterError, newest: bool) -> None:
        if isinstance(error, StillQueued):
            self.in_doubt, self.refreshable = True, error.refreshable
            if self.newest not in self.open:
                self.refresh_in(MIN_BACKOFF)
            elif self.refreshable:
                self.refresh_in(self.refresh_interval(error.position))
            else:
                self.fail_over_in(MAX_WAIT_ATTEMPT)
            return
        if error.code in DECIDED:
            raise error
        self.in_doubt |= isinstance(error, OutcomeUnknown)
        if error.problem or not (self.last and self.last.problem):  # a node's explanation beats a network error
            self.last = error
        transient = isinstance(error, Unavailable) or error.problem.get("status") == 503
        # An overload is worth waiting out to learn the outcome of another attempt.
        if not transient and not (isinstance(error, TooBusy) and (self.in_doubt or self.open)):
            self.due = self.end = min(self.end, now() + MAX_WAIT_ATTEMPT)
        elif newest and (self.failovers + 1) % len(self.cluster.endpoints):
            self.fail_over_in(0)
        elif newest:
            # An unknown outcome usually means that the leader changed, not that the node needs time.
            retry_after = 0 if isinstance(error, OutcomeUnknown) else error.problem.get("retry_after_ms", 0) / 1000
            self.fail_over_in(min(max(self.backoff * random.uniform(0.5, 1.5), retry_after), self.max_delay))
            self.backoff = min(max(2 * self.backoff, MIN_BACKOFF), MAX_BACKOFF)

    def fail_over_in(self, delay: float) -> None:
        self.due, self.fail_over = now() + delay, True

    def refresh_in(self, delay: float) -> None:
        """Repeat a wait on the same node. Unless it is frozen, the previous attempt then returns wait-again."""
        self.due, self.fail_over, self.failovers, self.backoff = now() + delay, False, 0, 0

    def refresh_interval(self, position: int = 0) -> float:
        """Each refresh is a write, so the interval grows with the number of waiters."""
        return min(max(1, 0.005 * position, 0.005 * self.cluster.waits), 30)
