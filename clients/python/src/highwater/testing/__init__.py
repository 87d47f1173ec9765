"""Clients for tests. They need no server, and their tokens work with real guards.

    client = highwater.testing.Client()
    with client.hold("invoices/B-1042") as lease:
        rival = client.take_over("invoices/B-1042")   # lease is now lost
"""

from typing import Any, NoReturn, Self

from .. import _arguments, _client
from .._errors import LeaseLost
from .._holding.lease import Lease
from .._system import events
from .._system.background import Job
from ._memory import MemoryCluster

__all__ = ["AsyncClient", "Client"]


class _InMemory(_client._BaseClient):
    def __init__(self, *ignored: Any, listener: events.Listener | None = None, **settings: Any) -> None:
        """Create an empty cluster. The real client's other arguments are ignored, so that this can replace it."""
        self._timeout, self._runtimes = 10, _client._Runtimes()
        self._listener = events.checked(listener)
        self._cluster = MemoryCluster()
        self._rivals: dict[int, Lease] = {}  # the leases that take_over has returned, by token
        self._cluster_id = id(self._cluster)

    def __reduce__(self) -> NoReturn:
        raise TypeError("a testing client cannot be copied or pickled, because its cluster is in this object")

    def with_timeout(self, timeout: _arguments.Duration) -> Self:
        """Return this client, which ignores a timeout."""
        return self

    def _connect(self, events: events.Events) -> MemoryCluster:
        return self._cluster

    def revoke(self, resource: str) -> None:
        """End the current lease and minimum hold, and grant the resource to the first waiter.

        The holder sees the loss at once.
        """
        _arguments.name("resource", resource)

        async def revoke() -> None:
            self._end(resource)
            self._cluster.serve_waiters()

        Job(revoke()).result()

    def take_over(self, resource: str) -> Lease:
        """Revoke the current lease, if any, and return one for the holder "rival", ahead of all waiters.

        The rival's lease works with the fenced helpers, and lasts until the next revoke or take_over.
        """
        _arguments.name("resource", resource)

        async def take_over() -> Lease:
            if not self._cluster.is_free(resource):
                self._end(resource)
            rival = Lease(self._cluster.grant_forever(resource, "rival"))
            self._rivals[rival.token] = rival
            return rival

        return Job(take_over()).result()

    def _end(self, resource: str) -> None:
        token = self._cluster.revoke(resource)
        cause = LeaseLost(f"{resource!r}: the lease has ended (revoked)", reason="revoked")
        if rival := self._rivals.pop(token, None):
            rival._lose(cause)
        self._runtime().renewer.lose(token, cause)


class Client(_InMemory, _client.Client):
    """A highwater.Client with its own cluster in memory."""


class AsyncClient(_InMemory, _client.AsyncClient):
    """A highwater.AsyncClient with its own cluster in memory. revoke and take_over are not coroutines."""
