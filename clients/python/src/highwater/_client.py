"""The blocking and asyncio interfaces."""

import asyncio
import logging
import os
import sys
import weakref
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from typing import Any

from . import _api, _arguments, _background, _settings
from ._api import LeaseInfo
from ._arguments import Duration
from ._background import Job
from ._connection import Pool
from ._errors import HighwaterError
from ._failover import Cluster, Sender
from ._hold import Hold
from ._http import Request
from ._lease import AsyncLease, Lease
from ._renewer import Renewer
from ._scope import async_scope, scope
from ._settings import File

log = logging.getLogger("highwater")


class _BaseClient:
    def __init__(
        self, endpoints: str | Iterable[str] | None = None, *, api_key: str | None = None,
        tls_ca: File | None = None, tls_cert: File | None = None, tls_key: File | None = None, timeout: Duration = 10,
    ) -> None:
        """Validate the settings without connecting.

        `endpoints` are base URLs, as a list or separated by commas. `timeout` limits each request with its retries,
        not counting a wait. The other arguments default to HIGHWATER_ENDPOINTS, HIGHWATER_API_KEY and so on.
        """
        self._endpoints = _settings.endpoints(endpoints)
        self._headers = _settings.headers(api_key)
        self._tls = _settings.TLS(self._endpoints, tls_ca, tls_cert, tls_key)
        self._timeout = _arguments.seconds("timeout", timeout, 0.1)
        self._renewers = _Renewers()

    def _connect(self) -> Sender:
        return Cluster([Pool(base, self._headers, self._tls.context) for base in self._endpoints])

    def _renewer(self) -> Renewer:
        renewers, pid = self._renewers.by_process, os.getpid()
        if pid not in renewers:
            renewers.setdefault(pid, Renewer(self._connect()))
        return renewers[pid]

    def _allocate(self, sequence: str, count: int) -> Job[range]:
        request = _api.allocate(_arguments.name("sequence", sequence), _arguments.count("count", count, 100_000))
        return Job(self._renewer().cluster.send(request, self._timeout))

    def _get(self, resource: str) -> Job[LeaseInfo | None]:
        request, cluster = _api.get(_arguments.name("resource", resource)), self._renewer().cluster

        async def get() -> LeaseInfo | None:
            try:
                return await cluster.send(request, self._timeout)
            except HighwaterError as error:
                if error.code != "not-held":
                    raise
                return None

        return Job(get())


class Client(_BaseClient):
    """A blocking client. It is safe to share between threads, greenlets and processes, and needs no closing."""

    @scope
    def hold(
        self, resource: str, *, ttl: Duration = 15, wait: Duration = 0, holder: str | None = None,
        metadata: Mapping[str, Any] | None = None, limit: int | None = None, min_hold: Duration = 0,
    ) -> Iterator[Lease]:
        """Acquire a lease, renew it during the block, and release it afterwards.

        Raises LeaseHeld if the resource is still taken after `wait` seconds; math.inf waits without a limit. A loss
        does not interrupt the block: call lease.check() between steps. A block that finishes after a loss raises
        LeaseLost.

        With `limit`, `resource` names a pool of that many slots, and the lease is on the lowest free one: see
        lease.resource and lease.slot. `min_hold` keeps the resource unavailable until that long after the grant, even
        if the block ends sooner.
        """
        request = _request(resource, wait, _arguments.acquire_body(ttl, holder, metadata, limit, min_hold))
        hold = Hold(self._renewer(), request, self._timeout, Lease)
        try:
            lease = Job(hold.acquire()).result()
            lease.check()
            yield lease
            if not hold.inherited:
                lease.check()
        finally:
            if not hold.inherited and not sys.is_finalizing():
                closing = hold.close()
                # The garbage collector can end an abandoned block on the background thread, which must not wait.
                if not _background.is_current_thread():
                    _warn(hold.resource, closing.result())

    def get(self, resource: str) -> LeaseInfo | None:
        """Return the resource's current lease, or None if nobody holds it."""
        return self._get(resource).result()

    def next(self, sequence: str) -> int:
        """Return the next value of a sequence, creating it on first use."""
        return self.next_range(sequence, 1)[0]

    def next_range(self, sequence: str, count: int) -> range:
        """Return 1 to 100,000 consecutive values of a sequence."""
        return self._allocate(sequence, count).result()


class AsyncClient(_BaseClient):
    """An asyncio client. It is safe to share between event loops, and needs no closing."""

    @async_scope
    async def hold(
        self, resource: str, *, ttl: Duration = 15, wait: Duration = 0, holder: str | None = None,
        metadata: Mapping[str, Any] | None = None, limit: int | None = None, min_hold: Duration = 0,
    ) -> AsyncIterator[AsyncLease]:
        """Like Client.hold, but a loss cancels the block, and the `async with` then raises LeaseLost."""
        loop, block, inside = asyncio.get_running_loop(), asyncio.timeout(None), False

        def cancel_block() -> None:
            # Expiring a timeout keeps this cancellation distinct from any that comes from outside.
            if inside and not block.expired():
                block.reschedule(0)

        request = _request(resource, wait, _arguments.acquire_body(ttl, holder, metadata, limit, min_hold))
        hold = Hold(self._renewer(), request, self._timeout, lambda grant: AsyncLease(grant, loop, cancel_block))
        try:
            lease = await Job(hold.acquire()).wait()
            lease.check()
            try:
                async with block:
                    inside = True
                    yield lease
            except TimeoutError:
                if not block.expired():
                    raise
            if not hold.inherited:
                lease.check()
        finally:
            inside = False
            if not hold.inherited:
                _warn(hold.resource, await hold.close().complete())

    async def get(self, resource: str) -> LeaseInfo | None:
        """Return the resource's current lease, or None if nobody holds it."""
        return await self._get(resource).wait()

    async def next(self, sequence: str) -> int:
        """Return the next value of a sequence, creating it on first use."""
        return (await self.next_range(sequence, 1))[0]

    async def next_range(self, sequence: str, count: int) -> range:
        """Return 1 to 100,000 consecutive values of a sequence."""
        return await self._allocate(sequence, count).wait()


class _Renewers:
    """A client's state in each process. A child needs its own connections, whether forked or sent a pickle."""

    def __init__(self) -> None:
        self.by_process: dict[int, Renewer] = {}
        weakref.finalize(self, _disconnect, self.by_process).atexit = False

    def __reduce__(self) -> tuple[Any, ...]:
        return _Renewers, ()


def _request(resource: str, wait: Duration, body: dict[str, Any]) -> Request[_api.Grant]:
    longest = _arguments.MAX_POOL_NAME if "limit" in body else _arguments.MAX_NAME
    return _api.acquire(_arguments.name("resource", resource, longest), body, _arguments.wait(wait))


def _warn(resource: str, error: HighwaterError | None) -> None:
    """Log a failed release. Handlers' locks may be patched, so the background thread never logs."""
    if error:
        log.warning("cannot release %r, so it will expire: %s", resource, error)


def _disconnect(renewers: dict[int, Renewer]) -> None:
    if renewer := renewers.get(os.getpid()):
        _background.loop().call_soon_threadsafe(renewer.cluster.close_idle)
