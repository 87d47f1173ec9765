"""Renewal of all of a client's leases, in batches."""

import asyncio
import copy
import math

from .._errors import HighwaterError, LeaseLost
from .._system.background import spawn
from .._system.events import ClientEvent, Events
from .._system.native import now
from .._transport import api
from .._transport.failover import MAX_ATTEMPT, Sender
from .lease import MARGIN, BaseLease

TICK = 0.05  # seconds between readings of the clock, which is polled because a sleep does not count system suspend
DUE = 3 / 4  # a lease is renewed when this much of its TTL is left
NEARLY_DUE = 7 / 8  # a lease with this much of its TTL left is renewed early if it can share a request
LATE = 1 / 2  # the listener gets a late-renewal event when this much of the TTL is left


class Renewer:
    def __init__(self, cluster: Sender, events: Events) -> None:
        self.cluster = cluster
        self._events = events
        self._last_sent = 0.0
        self._leases: set[BaseLease] = set()
        self._renewing: set[BaseLease] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def add(self, lease: BaseLease) -> None:
        """Renew the lease until it is lost or released."""
        if not self._leases:
            self._timer = asyncio.get_running_loop().call_later(TICK, self._tick)
        self._leases.add(lease)

    def lose(self, token: int, cause: LeaseLost) -> None:
        """Mark the lease with this token as lost now, without waiting for its next renewal."""
        for lease in self._leases:
            if lease.token == token:
                lease._lose(cause)

    async def close(self) -> None:
        """Stop renewing, and mark every lease as lost."""
        self._review()
        while self._leases:
            lease = self._leases.pop()
            lease._lose(LeaseLost(f"the lease on {lease.resource!r} is no longer renewed: the client is closed"))
        if self._timer:
            self._timer.cancel()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _candidates(self) -> list[BaseLease]:
        """Return the leases that have ended or are nearly due. Skipping the other leases keeps a tick cheap."""
        moment = now()
        return [
            lease for lease in self._leases
            if lease._released or lease._cause or lease._limit <= moment
            or lease._grant.expiry - moment <= NEARLY_DUE * lease._grant.ttl
        ]

    def _review(self) -> None:
        """Forget the leases that have ended, and emit an event for each lost lease and each overdue renewal."""
        for lease in self._candidates():
            if lease._has_ended():
                self._leases.remove(lease)
                if lease._received and (cause := copy.copy(lease._cause)):
                    self._events.emit(ClientEvent("loss", resource=lease.resource, token=lease.token, cause=cause))
            elif not lease._late and (left := lease._grant.left()) <= LATE:
                lease._late = True
                self._events.emit(ClientEvent(
                    "late-renewal", resource=lease.resource, token=lease.token, remaining=left * lease._grant.ttl,
                ))

    def _tick(self) -> None:
        self._review()
        ready = [lease for lease in self._candidates() if lease not in self._renewing]
        # While earlier renewals are in progress, wait briefly before sending more. Slow responses spread the leases'
        # due times out, so without the delay, batches would become small and numerous.
        idle = now() - self._last_sent if self._renewing else math.inf
        if any(lease._grant.left() <= DUE and idle >= _usable(lease._grant) / 16 for lease in ready):
            self._last_sent = now()
            self._renewing.update(ready)
            for batch in api.batches(ready, lambda lease: lease._grant):
                task = spawn(self._renew(batch))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
        if self._leases:
            self._timer = asyncio.get_running_loop().call_later(TICK, self._tick)

    async def _renew(self, leases: list[BaseLease]) -> None:
        grants = [lease._grant for lease in leases]
        # The renewal is retried until the earlier of two limits. One is when every lease in the batch would be lost.
        # The other, pace, ends before the lease with the shortest TTL could be lost, so that a slow batch does not keep
        # that lease from its next renewal.
        pace = min((DUE - MARGIN) * min(grant.ttl for grant in grants), MAX_ATTEMPT)
        timeout = min(max(TICK, *map(_usable, grants)), pace)
        try:
            results = await self.cluster.send(api.renew(grants), timeout)
        except HighwaterError as error:
            results = [error for _ in leases]
        for lease, result in zip(leases, results):
            lease._renewed(result)
        if any(isinstance(result, HighwaterError) for result in results):
            await asyncio.sleep(pace / 16)
        self._renewing.difference_update(leases)


def _usable(grant: api.Grant) -> float:
    """Return the time until the lease counts as lost."""
    return (grant.left() - MARGIN) * grant.ttl
