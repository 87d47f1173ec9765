"""The blocking and asyncio interfaces."""

import asyncio
import copy
import os
import sys
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Self

from . import _arguments, _once, _seal, _sequences
from ._arguments import Duration
from ._errors import HighwaterError, LeaseLost
from ._holding.hold import Hold, finish
from ._holding.lease import AsyncLease, BaseLease, Lease
from ._holding.lingering import settle
from ._holding.runtime import Runtime
from ._scope import async_scope, scope
from ._system import background, events
from ._system.background import Job
from ._system.events import Events, Listener, log
from ._transport import api, settings
from ._transport.api import LeaseInfo
from ._transport.failover import Cluster, Sender
from ._transport.http import Request
from ._transport.key import Key
from ._transport.pool import Pool
from ._transport.settings import File
from ._transport.tls import TLS


class _BaseClient:
    def __init__(
        self, endpoints: str | Iterable[str] | None = None, *, api_key: str | None = None,
        tls_ca: File | None = None, tls_cert: File | None = None, tls_key: File | None = None, timeout: Duration = 10,
        api_key_file: File | None = None, listener: Listener | None = None,
    ) -> None:
        """Validate the settings without connecting.

        Args:
            endpoints: The base URLs of the nodes or of a load balancer, as a list or separated by commas. The default
                is `HIGHWATER_ENDPOINTS`, or else `http://127.0.0.1:8400`.
            api_key: The API key that authenticates each request. The default is `HIGHWATER_API_KEY`.
            tls_ca: The PEM file of the CAs that verify the nodes. The default is `HIGHWATER_TLS_CA`, or else the
                system's CAs.
            tls_cert: The PEM file of a client certificate. The default is `HIGHWATER_TLS_CERT`.
            tls_key: The PEM file of the client certificate's private key. The default is `HIGHWATER_TLS_KEY`.
            timeout: The limit for each request with its retries, in seconds or as a timedelta. Time in a resource's
                queue does not count.
            api_key_file: A file that holds an API key or a workload's token, and is read again when it changes. The
                default is `HIGHWATER_API_KEY_FILE`.
            listener: A function that is called with each `ClientEvent`, in order, on a separate thread.

        Raises:
            BadRequest: A setting is invalid.
        """
        self._endpoints = settings.endpoints(endpoints)
        self._key = Key(api_key, api_key_file)
        self._tls = TLS(self._endpoints, tls_ca, tls_cert, tls_key)
        self._timeout = _arguments.seconds("timeout", timeout, 0.1)
        self._listener = events.checked(listener)
        self._runtimes = _Runtimes()
        self._cluster_id: Hashable = frozenset(self._endpoints)

    @property
    def timeout(self) -> float:
        """The limit for each request with its retries, in seconds."""
        return self._timeout

    def with_timeout(self, timeout: Duration) -> Self:
        """Return a client with another timeout. The two share their connections, so closing either closes both."""
        client = copy.copy(self)
        client._timeout = _arguments.seconds("timeout", timeout, 0.1)
        return client

    def _connect(self, events: Events) -> Sender:
        return Cluster([Pool(base, self._key, self._tls) for base in self._endpoints], events)

    def _runtime(self) -> Runtime:
        runtimes, pid = self._runtimes.by_process, os.getpid()
        if pid not in runtimes:
            events = Events(self._listener)
            runtimes.setdefault(pid, Runtime(self._connect(events), events))
        return runtimes[pid]

    def _hold[L: BaseLease](
        self, resource: str, wait: Duration, body: dict[str, Any], seal: object, lease: Callable[[api.Grant], L],
        replacing: int | None, max_hold: Duration | None,
    ) -> Hold[L]:
        longest = _arguments.MAX_POOL_NAME if "limit" in body else _arguments.MAX_NAME
        request = api.acquire(_arguments.name("resource", resource, longest), body, _arguments.wait(wait))
        return Hold(
            self._runtime(), request, self._timeout, lease, self._cluster_id, lambda: _seal.connections(seal),
            _arguments.replacing(replacing, body.get("limit")), _arguments.max_hold(max_hold),
        )

    def _reservation(
        self, resource: str, ttl: Duration, holder: str | None, metadata: Mapping[str, Any] | None,
    ) -> Hold[Lease]:
        body = _arguments.acquire_body(ttl, holder, metadata, None, 0)
        request = api.acquire(_arguments.name("resource", resource), body, 0)
        return Hold(self._runtime(), request, self._timeout, Lease, None, list)

    def _release(self, resource: str, token: int) -> Job[None]:
        token = _arguments.count("token", token, _arguments.MAX_TOKEN)
        request = api.release_one(_arguments.name("resource", resource), token)

        async def release() -> None:
            try:
                await self._send(request)
            except LeaseLost as error:
                if error.problem["type"].endswith(":token-unknown"):
                    raise

        return Job(release())

    async def _acquire[L: BaseLease](self, hold: Hold[L], seal: object, task: asyncio.Task[Any] | None) -> L:
        sealers = _seal.sealers(seal, asynchronous=bool(task))
        return self._logged(await _seal.acquire(hold, sealers, task))

    async def _send[T](self, request: Request[T]) -> T:
        with self._runtime().call():
            return await self._runtime().cluster.send(request, self._timeout)

    def _allocate(self, sequence: str, count: int) -> Job[range]:
        request = api.allocate(_arguments.name("sequence", sequence), _arguments.count("count", count, 100_000))
        return Job(self._send(request))

    def _ensure_sequence(self, name: str, above: int) -> Job[None]:
        above = _arguments.count("above", above, _sequences.MAX_ABOVE, least=0)
        return Job(_sequences.ensure(self._send, _arguments.name("sequence", name), above))

    def _get(self, resource: str) -> Job[LeaseInfo | None]:
        request = api.get(_arguments.name("resource", resource))

        async def get() -> LeaseInfo | None:
            try:
                await settle(resource, self._runtime())
                return await self._send(request)
            except HighwaterError as error:
                if error.code != "not-held":
                    raise
                return None

        return Job(get())

    def _logged[T](self, result: T) -> T:
        self._runtime().events.log_reports()
        return result

    def _log_release(self, resource: str, error: HighwaterError | None) -> None:
        if self._logged(error):
            log.warning("cannot release %r, so it will expire: %s", resource, error)


class Client(_BaseClient):
    """A blocking client. It is safe to share between threads, greenlets and processes. Closing it is optional."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """End this process's waits, renewals and connections. Calls in progress and later ones raise ClientClosed.

        Held leases are reported lost. Each is still released when its block ends, because work may be running.
        """
        Job(self._runtime().close()).result()

    @scope
    def hold(
        self, resource: str, *, ttl: Duration = 15, wait: Duration = 0, holder: str | None = None,
        metadata: Mapping[str, Any] | None = None, limit: int | None = None, min_hold: Duration = 0,
        seal: object = None, replacing: int | None = None, max_hold: Duration | None = None,
    ) -> Iterator[Lease]:
        """Acquire a lease, renew it during the block, and release it afterwards. It also works as a decorator.

        Durations are seconds or timedeltas. Losing the lease does not interrupt the block, so call `lease.check()`
        between steps. If a transaction that presented the lease is still open after the block, the lease is kept until
        that transaction ends, for up to 60 s.

        Args:
            resource: The name to lease, such as `invoices/B-1042`.
            ttl: How long the lease lasts after its last renewal, from 1 s to 24 h.
            wait: How long to queue if the resource is taken, up to 24 h. `math.inf` waits without a limit.
            holder: A label that `get` shows to others. The default is `HIGHWATER_HOLDER`, or else the host name and
                the process ID.
            metadata: A JSON object of up to 4 KiB, which `get` also shows.
            limit: Makes `resource` a pool of that many slots, from 1 to 1,024. The lease is on the lowest free slot,
                which `lease.resource` and `lease.slot` name.
            min_hold: Keeps the resource unavailable until this long after the grant, even if the block ends sooner.
            seal: The guards that must have accepted the token before the block starts, so that no earlier holder can
                write after the block has read. It takes a driver's connection or pool, a SQLAlchemy engine, session
                or connection, a Django database alias, the URL of an HTTP guard, a function of the lease, or a list
                of those. A seal that fails or runs out of time releases the lease.
            replacing: The token that `reserve` returned. The reservation ends, and this lease begins under a new
                token, in one step. If it has already ended, the resource is acquired as usual. A job can be delivered
                again after it has finished, so check in the block whether the work is done. Not with `limit`.
            max_hold: This long after the grant, renewals stop and the lease is lost, so that a job that hangs cannot
                keep it. `lease.progress()` restarts that time. By default, and with 0, there is no limit.

        Raises:
            LeaseHeld: The resource was still taken after `wait`.
            Forbidden: The API key lacks the permission, or the reservation belongs to an API key of another name.
            LeaseLost: The lease was lost before the block finished.
            Unavailable: No node served the request in time, or a seal ran out of time.
            BadRequest: An argument is invalid, or a transaction that presented the lease was closed without a commit.
        """
        body = _arguments.acquire_body(ttl, holder, metadata, limit, min_hold)
        hold = self._hold(resource, wait, body, seal, Lease, replacing, max_hold)
        try:
            lease = background.complete(self._acquire(hold, seal, None))
            yield lease
            if not hold.inherited:
                finish(self._runtime(), lease)
        finally:
            if not hold.inherited and not sys.is_finalizing():
                closing = hold.close()
                # Wait for the release, except on the client's background thread, which would be waiting for itself.
                # This code runs there if the garbage collector finalizes an abandoned block on that thread.
                if not background.is_current_thread():
                    self._log_release(hold.resource, closing.result())

    def run_once(
        self, resource: str, run: str, work: Callable[[Lease], object], *, wait: Duration, ttl: Duration = 15,
        holder: str | None = None, metadata: Mapping[str, Any] | None = None, seal: object = None,
        max_hold: Duration | None = None,
    ) -> bool:
        """Call `work` with a lease, unless the run has already succeeded. Return whether it was called.

        Every host calls this with the same `run`, such as today's date. The hosts hold the lease one after another, for
        up to `wait`, until `work` returns on one of them. `work` must therefore raise unless it has completed and
        committed. The success is recorded for 24 hours as the lease `RESOURCE/.done/RUN`, as `highwater lock --once`
        does. If the success cannot be recorded, a warning is logged, and another host may repeat the run. The other
        arguments and errors are those of `hold`.

        Raises:
            LeaseHeld: The wait ran out, and no host has succeeded yet.
            LeaseLost: The lease was lost before `work` returned.
        """
        hold = partial(self.hold, resource, ttl=ttl, holder=holder, metadata=metadata, seal=seal, max_hold=max_hold)
        turn = _once.Run(resource, run, wait, self._runtime(), self._send, None)
        return self._logged(background.complete(turn.complete(hold, work)))

    def reserve(
        self, resource: str, *, ttl: Duration, holder: str | None = None, metadata: Mapping[str, Any] | None = None,
    ) -> int:
        """Take a resource for a job that has yet to start, and return the token for its `hold(replacing=)`.

        Nobody renews a reservation, so `ttl` must cover the job's time in its queue. Never write with this token.
        The arguments are those of `hold`.

        Raises:
            LeaseHeld: The resource is reserved or held.
        """
        hold = self._reservation(resource, ttl, holder, metadata)
        try:
            return hold.detach(self._logged(hold.acquire().result()))
        except BaseException:
            self._log_release(resource, hold.close().result())
            raise

    def release(self, resource: str, token: int) -> None:
        """Give up a reservation. A reservation that was already released or replaced, or has expired, is not an error.

        Raises:
            LeaseLost: The token was never issued for this resource.
        """
        self._logged(self._release(resource, token).result())

    def get(self, resource: str) -> LeaseInfo | None:
        """Return the resource's current lease, or None if nobody holds it."""
        return self._logged(self._get(resource).result())

    def next(self, sequence: str) -> int:
        """Return the next value of a sequence, creating it on first use. Values increase, but can have gaps."""
        return self.next_range(sequence, 1)[0]

    def next_range(self, sequence: str, count: int) -> range:
        """Return `count` consecutive values of a sequence, from 1 to 100,000. No other call gets any of them."""
        return self._logged(self._allocate(sequence, count).result())

    def ensure_sequence(self, name: str, above: int) -> None:
        """Make a sequence's next value exceed `above`, which is the highest value in your own data, or 0.

        It starts a sequence that is missing or frozen, and never changes a live one. Many processes can call it at
        once.

        Raises:
            HighwaterError: With the code `sequence-exists`, if a live sequence would next issue `above` or less.
        """
        self._logged(self._ensure_sequence(name, above).result())


class AsyncClient(_BaseClient):
    """An asyncio client. It is safe to share between event loops. Closing it is optional."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End this process's waits, renewals and connections. Calls in progress and later ones raise ClientClosed.

        Held leases are reported lost, which cancels their blocks. Each lease is released when its block has ended.
        """
        await Job(self._runtime().close()).complete()

    @async_scope
    async def hold(
        self, resource: str, *, ttl: Duration = 15, wait: Duration = 0, holder: str | None = None,
        metadata: Mapping[str, Any] | None = None, limit: int | None = None, min_hold: Duration = 0,
        seal: object = None, replacing: int | None = None, max_hold: Duration | None = None,
    ) -> AsyncIterator[AsyncLease]:
        """Acquire a lease, renew it during the `async with` block, and release it afterwards.

        The arguments and errors are those of `Client.hold`, and `seal` also takes asynchronous connections, pools and
        functions. Losing the lease cancels the block, and the `async with` statement then raises `LeaseLost`.
        """
        loop, block, inside = asyncio.get_running_loop(), asyncio.timeout(None), False

        def cancel_block() -> None:
            # Cancel the block by making its asyncio.timeout expire, so that this cancellation can be told from one by
            # the application. First check that the block's own lease is lost. This hold may have lost an earlier lease
            # before the block started, and that loss calls this function too.
            if inside and lease._cause and not block.expired():
                block.reschedule(0)

        body = _arguments.acquire_body(ttl, holder, metadata, limit, min_hold)
        hold = self._hold(
            resource, wait, body, seal, lambda grant: AsyncLease(grant, loop, cancel_block), replacing, max_hold,
        )
        try:
            lease = await self._acquire(hold, seal, asyncio.current_task())
            try:
                async with block:
                    inside = True
                    yield lease
            except TimeoutError:
                if not block.expired():
                    raise
            if not hold.inherited:
                finish(self._runtime(), lease)
        finally:
            inside = False
            if not hold.inherited:
                self._log_release(hold.resource, await hold.close().complete())

    async def run_once(
        self, resource: str, run: str, work: Callable[[AsyncLease], Awaitable[object]], *, wait: Duration,
        ttl: Duration = 15, holder: str | None = None, metadata: Mapping[str, Any] | None = None, seal: object = None,
        max_hold: Duration | None = None,
    ) -> bool:
        """Await `work` under a lease, unless the run has already succeeded, with the rules of `Client.run_once`.

        Work that was cancelled has not succeeded, even if it returns.
        """
        hold = partial(self.hold, resource, ttl=ttl, holder=holder, metadata=metadata, seal=seal, max_hold=max_hold)
        turn = _once.Run(resource, run, wait, self._runtime(), self._send, asyncio.current_task())
        return self._logged(await turn.complete(hold, work))

    async def reserve(
        self, resource: str, *, ttl: Duration, holder: str | None = None, metadata: Mapping[str, Any] | None = None,
    ) -> int:
        """Take a resource for a job that has yet to start. The rules and errors are those of `Client.reserve`."""
        hold = self._reservation(resource, ttl, holder, metadata)
        try:
            return hold.detach(self._logged(await hold.acquire().wait()))
        except BaseException:
            self._log_release(resource, await hold.close().complete())
            raise

    async def release(self, resource: str, token: int) -> None:
        """Give up a reservation. The rules and errors are those of `Client.release`."""
        await self._release(resource, token).wait()
        self._logged(None)

    async def get(self, resource: str) -> LeaseInfo | None:
        """Return the resource's current lease, or None if nobody holds it."""
        return self._logged(await self._get(resource).wait())

    async def next(self, sequence: str) -> int:
        """Return the next value of a sequence, creating it on first use. Values increase, but can have gaps."""
        return (await self.next_range(sequence, 1))[0]

    async def next_range(self, sequence: str, count: int) -> range:
        """Return `count` consecutive values of a sequence, from 1 to 100,000. No other call gets any of them."""
        return self._logged(await self._allocate(sequence, count).wait())

    async def ensure_sequence(self, name: str, above: int) -> None:
        """Make a sequence's next value exceed `above`. The rules and errors are those of `Client.ensure_sequence`."""
        await self._ensure_sequence(name, above).wait()
        self._logged(None)


class _Runtimes:
    """A client's state in each process.

    A child process needs its own connections, whether it inherits the client through a fork or a pickle.
    """

    def __init__(self) -> None:
        self.by_process: dict[int, Runtime] = {}
        weakref.finalize(self, _disconnect, self.by_process).atexit = False

    def __reduce__(self) -> tuple[Any, ...]:
        return _Runtimes, ()


def _disconnect(runtimes: dict[int, Runtime]) -> None:
    """Close the connections of a client that has been garbage collected.

    No block is running then, because a running block keeps its client alive. A lease that is still kept for an open
    transaction continues to work, and opens a new connection for each request.
    """
    if runtime := runtimes.get(os.getpid()):
        runtime.is_abandoned = True
        background.loop().call_soon_threadsafe(lambda cluster: background.spawn(cluster.close()), runtime.cluster)
