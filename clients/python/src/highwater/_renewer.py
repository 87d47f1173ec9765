"""Renewal of all of a client's leases, in batches."""

import asyncio
import json
from collections.abc import Iterator

from . import _api
from ._background import spawn
from ._errors import HighwaterError, LeaseLost
from ._failover import Sender
from ._lease import BaseLease

TICK = 0.05  # the clock is polled because a sleep does not count system suspend
DUE = 3 / 4  # a lease is renewed when this much of its TTL is left
NEARLY_DUE = 7 / 8  # or this much, if it can share a request
MAX_BATCH_BYTES = 16_000  # a node that is short of memory can refuse a batch above 16 KiB
OPERATION_BYTES = 72  # the most that a renewal adds to its quoted resource name


def batches(leases: list[BaseLease]) -> Iterator[list[BaseLease]]:
    """Split leases, of which there is at least one, into requests of at most MAX_BATCH_BYTES."""
    start = total = 0
    for index, lease in enumerate(leases):
        size = OPERATION_BYTES + len(json.dumps(lease.resource, ensure_ascii=False).encode())
        if total + size > MAX_BATCH_BYTES:
            yield leases[start:index]
            start, total = index, 0
        total += size
    yield leases[start:]


class Renewer:
    def __init__(self, cluster: Sender) -> None:
        self.cluster = cluster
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
        """Report a loss without waiting for the next renewal."""
        for lease in self._leases:
            if lease.token == token:
                lease._lose(cause)

    async def close(self) -> None:
        """Stop renewing, and tell the holders."""
        while self._leases:
            lease = self._leases.pop()
            lease._lose(LeaseLost(f"the lease on {lease.resource!r} is no longer renewed: the client is closed"))
        if self._timer:
            self._timer.cancel()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _tick(self) -> None:
        self._leases = {lease for lease in self._leases if not lease._has_ended()}
        ready = [lease for lease in self._leases - self._renewing if lease._grant.left() <= NEARLY_DUE]
        if any(lease._grant.left() <= DUE for lease in ready):
            self._renewing.update(ready)
            for batch in batches(ready):
                task = spawn(self._renew(batch))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
        if self._leases:
            self._timer = asyncio.get_running_loop().call_later(TICK, self._tick)

    async def _renew(self, leases: list[BaseLease]) -> None:
        grants = [lease._grant for lease in leases]
        timeout = min(min(grant.ttl for grant in grants) / 2, 10)
        try:
            results = await self.cluster.send(_api.renew(grants), timeout, "renewal")
        except HighwaterError as error:
            results = [error for _ in leases]
        for lease, result in zip(leases, results):
            lease._renewed(result)
        if any(isinstance(result, HighwaterError) for result in results):
            await asyncio.sleep(timeout / 16)
        self._renewing.difference_update(leases)
