"""When and where a request is retried. docs/writing-a-client.md explains the rules."""

import asyncio
import random
from collections import defaultdict, deque
from contextlib import ExitStack
from typing import Any, Generic, Literal, Protocol, TypeVar

from ._errors import HighwaterError, OutcomeUnknown, TooBusy, Unauthenticated, Unavailable
from ._http import Attempt, Request, StillQueued
from ._key import Key
from ._native import now
from ._pool import Pool

T = TypeVar("T")

# Lanes are paced separately, so that a lease is not lost or kept because of a burst of acquires.
Lane = Literal["renewal", "first renewal", "release", "wait", "poll", "other"]
URGENT = ("renewal", "first renewal", "release")

MIN_BACKOFF, MAX_BACKOFF = 0.025, 1.0
HEDGE = 0.5  # how long an attempt may take before another one starts
MAX_OPEN = 16  # attempts per request
CROWD, MAX_OPEN_IN_CROWD = 16, 4  # with more requests than this, each has fewer attempts, to save file descriptors
MAX_ACTIVE = 32  # requests per lane, except for renewals
WAIT_SLOT = 0.2  # how long a wait counts as active, which spreads out a burst of them
MAX_WAIT_ATTEMPT = 75.0  # longer than a node holds a waiting request
MAX_LINGERING = 128  # attempts that outlast their granted waits, at a node that does not respond

# These refusals reflect every earlier attempt. Others can precede the lookup of the idempotency key.
DECIDED = {"lease-held", "lease-lost", "not-held", "sequence-frozen", "idempotency-mismatch"}


class Sender(Protocol):
    """A Cluster, or its replacement in highwater.testing."""

    warnings: deque[str]  # for a caller's thread to log

    async def send(self, request: Request[T], timeout: float, lane: Lane = "other") -> T: ...

    async def close(self) -> None: ...


class Cluster:
    """The endpoints, and the state that requests share."""

    def __init__(self, endpoints: list[Pool], api_key: Key) -> None:
        self.endpoints = endpoints
        self.api_key = api_key
        self.preferred = 0
        self.calls = 0
        self.waits = 0
        self.warnings: deque[str] = deque()
        self._prepared = False
        self._lanes: defaultdict[Lane, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(MAX_ACTIVE))
        self._lingering: dict[Attempt[Any], asyncio.TimerHandle] = {}
        self._ids: dict[int, bytes] = {}  # of the cluster that each endpoint last named
        self._conflicts: set[frozenset[bytes]] = set()

    async def send(self, request: Request[T], timeout: float, lane: Lane = "other") -> T:
        """Retry until the cluster decides, or for the request's wait plus timeout."""
        if not self._prepared:
            self._prepared = True
            for pool in self.endpoints:
                pool.prepare()
        call = _Call(self, request, timeout, urgent=lane in URGENT)
        slot = ExitStack()  # can be closed twice
        timer = None
        self.calls += 1
        self.waits += bool(request.wait)
        try:
            if lane != "renewal":
                await self._lanes[lane].acquire()
                slot.callback(self._lanes[lane].release)
            if request.wait:
                timer = asyncio.get_running_loop().call_later(WAIT_SLOT, slot.close)
            return await call.run()
        finally:
            slot.close()
            if timer:
                timer.cancel()
            self.calls -= 1
            self.waits -= bool(request.wait)

    async def close(self) -> None:
        """Close all connections that no call is using. Later calls work, and leave none open."""
        for attempt in list(self._lingering):
            self.drop(attempt)
        await asyncio.gather(*(pool.close() for pool in self.endpoints))

    def linger(self, attempt: Attempt[Any]) -> None:
        """Leave an attempt of a granted wait open, because a node abandons the grant of a waiter that disconnects."""
        self._lingering[attempt] = asyncio.get_running_loop().call_later(MAX_WAIT_ATTEMPT, self.drop, attempt)
        if len(self._lingering) > MAX_LINGERING:
            self.drop(next(iter(self._lingering)))

    def drop(self, attempt: Attempt[Any]) -> None:
        if timer := self._lingering.pop(attempt, None):
            timer.cancel()
            attempt.cancel()

    def identify(self, endpoint: int, cluster: bytes) -> None:
        """Warn once about each pair of clusters. A recovery or rebuild also changes the ID, so it is no error."""
        if not cluster or self._ids.get(endpoint) == cluster:
            return
        self._ids[endpoint] = cluster
        for other, theirs in self._ids.items():
            if theirs != cluster and (pair := frozenset((theirs, cluster))) not in self._conflicts:
                self._conflicts.add(pair)
                self.warnings.append(
                    f"endpoints {self.endpoints[other].base} and {self.endpoints[endpoint].base} belong to different "
                    f"clusters ({repr(theirs)[2:-1]}, {repr(cluster)[2:-1]}); unless the cluster was just recovered "
                    "or rebuilt, a resource can have a holder in each"
                )


class _Call(Generic[T]):
    """The attempts of one request. A slow attempt stays open while the next goes to another endpoint."""

    def __init__(self, cluster: Cluster, request: Request[T], timeout: float, urgent: bool) -> None:
        self.cluster = cluster
        self.urgent = urgent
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
        self.refusals = 0  # of a key that came from a file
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
                    self.cluster.identify(endpoint, attempt.cluster)
                    if isinstance(result, HighwaterError):
                        self.failed(result, newest=attempt is self.newest)
                        continue
                    if self.failovers:
                        self.cluster.preferred = endpoint
                    linger = bool(self.request.wait)
                    return result
            raise self.failure()
        finally:
            for attempt in self.open:
                if linger and attempt not in self.done:
                    self.cluster.linger(attempt)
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
        self.cluster.drop(attempt)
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
                for pool in cluster.endpoints:
                    pool.doubt_idle()  # behind a TCP balancer they may all lead to the failed node
        while len(self.open) >= (MAX_OPEN if self.urgent or cluster.calls <= CROWD else MAX_OPEN_IN_CROWD):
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
        self.newest = Attempt(cluster.endpoints[self.endpoint], self.request, self.urgent, self.finished)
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
        if isinstance(error, Unauthenticated) and self.cluster.api_key.path:
            # The file may have been replaced, and a token can be refused by one node alone.
            self.cluster.api_key.expire()
            self.refusals += 1
            transient = self.refusals <= len(self.cluster.endpoints)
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
        self.refusals = 0

    def refresh_interval(self, position: int = 0) -> float:
        """Each refresh is a write, so the interval grows with the number of waiters."""
        return min(max(1, 0.005 * position, 0.005 * self.cluster.waits), 30)
