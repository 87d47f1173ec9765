"""Runs calls on the schedule of policy.py, and adds queueing, timers, cancellation, errors and events."""

import asyncio
import copy
import itertools
import math
import random
from collections.abc import Callable
from typing import Any, Protocol

from .._errors import HighwaterError, OutcomeUnknown, Unavailable
from .._system.events import ClientEvent, Events
from .._system.files import share_of_files
from .._system.native import now
from .health import Health
from .http import MAX_WAIT, Attempt, Failure, Request
from .lane import Lane
from .pacer import Pacer
from .policy import MIN_DELAY, Plan, Schedule, refresh_interval
from .pool import Pool

PLACES = 32  # the most calls of one kind, such as waiting acquires, that are in progress at once
# The limit on concurrent calls of one kind while the cluster is slow. It is higher, because a slow disk commits many
# writes in the same time as a few.
PLACES_WHILE_SLOW = 128
# The seconds for which a waiting acquire counts toward the limit on concurrent calls. It stops counting although it
# still waits, so the limit only slows down a burst of new waits.
WAIT_SLOT = 0.2
MAX_ATTEMPT = 16.0  # an attempt's time limit in seconds; longer than a node takes to report an unknown outcome
MAX_WAIT_ATTEMPT = 75.0  # the time limit of a waiting acquire's attempt; longer than a node keeps it open
MAX_OPEN_WAITING = 4  # the most attempts that one waiting acquire has open at once
# The most redundant attempts that are left open after another attempt of the same acquire was granted. They pile up at
# a node that does not respond.
MAX_LINGERING = 128
REFRESH_GRACE = 5.0


class Sender(Protocol):
    """A Cluster, or its replacement in highwater.testing."""

    async def send[T](
        self, request: Request[T], timeout: float, polling: bool = False, on_start: Callable[[], None] | None = None,
    ) -> T:
        """Send a request with retries, and return the result.

        The retries end at a success or a final refusal, or when the request's wait plus `timeout` is up. `polling`
        marks an acquire that is repeated at intervals instead of queueing, and gives it a separate limit on concurrent
        calls. `on_start` is called just before the first attempt.
        """

    async def close(self) -> None: ...


class Cluster:
    """The endpoints, and the state that calls share."""

    def __init__(self, endpoints: list[Pool], events: Events) -> None:
        self.endpoints = endpoints
        # A connection pool for each address of each endpoint; policy.py calls each of these an endpoint.
        self.routes: list[Pool] = []
        self.events = events
        # The client has its own random generator, because workers may all seed the global generator alike.
        self.health = Health(len(endpoints), random.Random().random)
        self.waits = 0
        self.max_places = share_of_files(16)
        self.pacer = Pacer()
        self._prepared = False
        self._ordinary, self._waiting, self._polls, self._withdrawals = (Lane(self._places) for _ in range(4))
        self._unpaced = Lane(lambda: math.inf)
        self._lingering: dict[Attempt[Any], asyncio.TimerHandle] = {}
        self._ids: dict[Pool, bytes] = {}  # the cluster ID last received from each endpoint address
        self._conflicts: set[frozenset[bytes]] = set()

    async def send[T](
        self, request: Request[T], timeout: float, polling: bool = False, on_start: Callable[[], None] | None = None,
    ) -> T:
        if not self._prepared:
            self._prepared = True
            for pool in self.endpoints:
                pool.prepare()
            self.update_routes()
        lane, place, timer = self._polls if polling else self._lane(request), object(), None
        self.waits += request.kind == "wait"
        try:
            queued = await lane.enter(place, request.wait + timeout)
            left = request.wait + timeout - queued
            if left <= 0 or request.kind == "write" and not self.health.admit(now(), queued, left):
                raise Unavailable("the request was not sent: the cluster is too slow to respond in time")
            if request.kind == "wait":
                timer = asyncio.get_running_loop().call_later(WAIT_SLOT, lane.leave, place)
            return await _Call(self, lane, request, left, on_start).run()
        finally:
            lane.leave(place)
            if timer:
                timer.cancel()
            self.waits -= request.kind == "wait"

    def update_routes(self) -> None:
        """Rebuild `routes`, which has a connection pool for each address of each endpoint, from the latest DNS lookups.

        The first address of every endpoint comes before the second address of any, because two addresses of one name
        are more likely than two endpoints to lead to the same node.
        """
        by_slot = itertools.zip_longest(*(pool.per_address() for pool in self.endpoints))
        self.routes = [pool for pools in by_slot for pool in pools if pool]
        self.health.resize(len(self.routes))

    def route(self, plan: Plan) -> Pool:
        return self.routes[plan.endpoint % len(self.routes)]

    def _lane(self, request: Request[Any]) -> Lane:
        """Return the Lane that limits how many requests of this kind are in progress.

        Renewals and releases need no limit, because batching keeps them few. Withdrawals of abandoned acquires have a
        limit of their own, because each must resend its acquire, and that cannot be batched.
        """
        if request.kind in ("renewal", "release"):
            return self._withdrawals if request.key else self._unpaced
        return self._waiting if request.kind == "wait" else self._ordinary

    def _places(self) -> float:
        return min(PLACES_WHILE_SLOW if self.health.current(now()).sustained else PLACES, self.max_places)

    async def close(self) -> None:
        """Close all connections that no call is using. Later calls work, and leave none open."""
        for attempt in list(self._lingering):
            self.drop(attempt)
        await asyncio.gather(*(pool.close() for pool in self.endpoints))

    def linger(self, attempt: Attempt[Any]) -> None:
        """Leave a redundant attempt open after another attempt of the same acquire was granted.

        Closing it could lose the lease, because a node releases the grant of a waiter that disconnects.
        """
        self._lingering[attempt] = asyncio.get_running_loop().call_later(MAX_WAIT_ATTEMPT, self.drop, attempt)
        if len(self._lingering) > MAX_LINGERING:
            self.drop(next(iter(self._lingering)))

    def drop(self, attempt: Attempt[Any]) -> None:
        if timer := self._lingering.pop(attempt, None):
            timer.cancel()
            attempt.cancel()

    def identify(self, endpoint: Pool, cluster: bytes) -> None:
        """Record the cluster ID that an endpoint reported, and warn once about each pair of different IDs.

        A difference is no error, because a recovery or rebuild also changes the ID.
        """
        if not cluster or self._ids.get(endpoint) == cluster:
            return
        self._ids[endpoint] = cluster
        for other, theirs in self._ids.items():
            if theirs != cluster and (pair := frozenset((theirs, cluster))) not in self._conflicts:
                self._conflicts.add(pair)
                self.events.postpone(
                    f"endpoints {other.base} and {endpoint.base} belong to different "
                    f"clusters ({repr(theirs)[2:-1]}, {repr(cluster)[2:-1]}); unless the cluster was just recovered "
                    "or rebuilt, a resource can have a holder in each"
                )


class _Call[T]:
    """The attempts of one request."""

    def __init__(
        self, cluster: Cluster, lane: Lane, request: Request[T], timeout: float, on_start: Callable[[], None] | None,
    ) -> None:
        self.on_start = on_start
        self.started = False
        self.has_turn = False  # whether the Pacer, which staggers waiting acquires, has let the next attempt start
        self.cluster = cluster
        self.lane = lane
        self.request = request
        self.schedule = Schedule(cluster.health, now(), request.kind, timeout)
        self.end = now() + timeout
        self.first_endpoint = cluster.health.preferred
        self.max_attempt = MAX_WAIT_ATTEMPT if request.kind == "wait" else MAX_ATTEMPT
        self.open: dict[Attempt[T], Plan] = {}  # oldest first
        self.done: list[Attempt[T]] = []  # open attempts whose results are ready
        self.woken: asyncio.Future[None] | None = None
        self.position = 0  # the position in the resource's queue, or 0 until a node has confirmed that it is queued
        self.latest: HighwaterError | None = None
        self.best: HighwaterError | None = None  # the error to report: a node's is preferred to a network error

    async def run(self) -> T:
        linger = False
        try:
            plan, result = await self.settle()
            linger = self.request.kind == "wait" and not isinstance(result, Failure)
        except BaseException:
            self.schedule.give_up(now())
            raise
        finally:
            self.cluster.pacer.leave(self.take_turn)
            self.lane.attempts -= len(self.open)
            for attempt in self.open:
                if linger and attempt not in self.done:
                    self.cluster.linger(attempt)
                else:
                    attempt.cancel()
        self.schedule.settled(now(), plan)
        if plan.endpoint != self.first_endpoint:
            self.cluster.events.emit(ClientEvent("failover", self.cluster.route(plan).base))
        if isinstance(result, Failure):
            raise result.error
        return result

    async def settle(self) -> tuple[Plan, T | Failure]:
        """Run attempts until one succeeds or gets a final refusal, and return that attempt and its result."""
        while not self.schedule.over and (self.done or now() < self.end):
            self.schedule.waiters = self.cluster.waits
            if self.done:
                attempt = self.done.pop(0)
                self.lane.attempts -= 1
                plan, result = self.open.pop(attempt), attempt.result()
                self.cluster.identify(attempt.pool, attempt.cluster)
                if not isinstance(result, Failure) or result.outcome == "decided":
                    return plan, result
                self.failed(plan, result)
            elif now() < self.schedule.due:
                self.cluster.pacer.leave(self.take_turn)
                self.has_turn = False
                await self.sleep(self.schedule.due)
            elif self.lacks_files():
                await self.sleep(now() + MIN_DELAY)
            elif self.lacks_turn():
                await self.sleep(math.inf)
            else:
                self.start()
        raise self.explain()

    def lacks_files(self) -> bool:
        """Report whether a further concurrent attempt must wait, to leave file descriptors for renewals.

        Renewals never wait. Neither do waiting acquires, whose descriptors are limited separately.
        """
        limited = bool(self.open) and self.request.kind not in ("renewal", "wait")
        return limited and self.lane.attempts >= 3 * self.cluster.max_places

    def lacks_turn(self) -> bool:
        if self.request.kind != "wait":
            return False
        if not self.has_turn:
            self.cluster.pacer.enter(self.take_turn, self.started)
        return not self.has_turn

    def take_turn(self) -> None:
        self.has_turn = True
        self.wake()

    def start(self) -> None:
        if self.started:
            self.cluster.update_routes()
        if not (plan := self.schedule.start(now())):
            return
        if self.on_start and not self.started:
            self.on_start()
        self.started, self.has_turn = True, False
        cluster, pool = self.cluster, self.cluster.route(plan)
        if plan.reconnect:
            for each in cluster.routes:
                each.doubt_idle()
        if plan.retry:
            cluster.events.emit(ClientEvent("retry", pool.base, cause=None if plan.hedge else copy.copy(self.latest)))
        if self.request.kind == "wait" and len(self.open) >= MAX_OPEN_WAITING:
            # At the limit of open attempts, end the second oldest. The oldest stays open, in case the cluster is only
            # slow.
            list(self.open)[1].time_out()
        self.open[Attempt(pool, self.request, self.max_wait(plan), self.finished)] = plan
        self.lane.attempts += 1

    def max_wait(self, plan: Plan) -> float:
        """Return the longest wait, in seconds, that an attempt may ask the node for.

        Each attempt resets the waiter's deadline at the node. If the client is certain to resend the acquire, the wait
        is short, and ends soon after that resend is due. The node then drops the waiter of a frozen process, which
        keeps its connection open and would otherwise be granted the lease and block the queue for a TTL.
        """
        if plan.number > 1 and not self.position:
            return MAX_WAIT
        return 2 * refresh_interval(max(self.position, self.cluster.waits)) + REFRESH_GRACE

    def failed(self, plan: Plan, failure: Failure) -> None:
        if failure.outcome == "queued":
            self.position = max(failure.position, 1)
        else:
            self.latest = failure.error
            # A node's error is more informative than a network error.
            if failure.error.problem or not (self.best and self.best.problem):
                self.best = failure.error
        self.cluster.update_routes()
        self.schedule.failed(now(), plan, failure)

    def explain(self) -> HighwaterError:
        """Return the error to raise for a call that ended without a success or a final refusal."""
        if self.schedule.refused and self.latest:
            return self.latest
        best = self.best or Unavailable(f"no response in time from {', '.join(e.base for e in self.cluster.endpoints)}")
        if self.schedule.in_doubt and (self.schedule.ended_in_doubt or any(attempt.sent for attempt in self.open)):
            return OutcomeUnknown(f"the request may have been applied: {best}")
        return Unavailable(str(best)) if isinstance(best, OutcomeUnknown) else best

    async def sleep(self, until: float) -> None:
        """Sleep until `until`, or until an attempt finishes or is so old that no node can still respond to it."""
        loop, oldest = asyncio.get_running_loop(), next(iter(self.open), None)
        expiry = self.open[oldest].sent + self.max_attempt if oldest else math.inf
        self.woken = loop.create_future()
        timer = loop.call_at(min(until, expiry, self.end), self.wake)
        try:
            await self.woken
        finally:
            timer.cancel()
        if oldest and now() >= expiry:
            oldest.time_out()

    def finished(self, attempt: Attempt[T]) -> None:
        self.cluster.drop(attempt)
        self.done.append(attempt)
        self.wake()

    def wake(self) -> None:
        if self.woken and not self.woken.done():
            self.woken.set_result(None)
