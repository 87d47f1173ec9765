"""The connections to one address of an endpoint.

Renewals and releases are urgent. They have idle connections and file descriptors that other requests cannot take.
"""

import _socket
import asyncio
import contextlib
import errno
import functools
import socket
from collections import deque
from urllib.parse import quote, urlsplit

import h11

from .._system import background
from .._system.files import share_of_files
from .._system.native import now
from . import resolver
from .connection import Connection
from .dial import dial
from .key import Key
from .settings import ascii_host
from .tls import TLS

MAX_IDLE = 128  # the most idle connections per address, counted separately for urgent and other requests
IDLE_TIMEOUT = 5.0  # the seconds for which an idle connection is trusted; the network may drop it silently later
CONNECT_TIMEOUT = 5.0
MAX_HEADS = 128  # cached request heads per endpoint
FALLBACK_DELAY = 0.1  # the seconds to wait for a new connection before an old idle connection is used instead
RESERVE = 2  # the file descriptors per endpoint that are kept for urgent requests


class Pool:
    def __init__(self, base: str, api_key: Key, tls: TLS | None, slot: int = 0) -> None:
        url = urlsplit(base)
        self.base = base
        self._slot = slot
        # The pools for the host name's other IP addresses. Only the pool of the first address (slot 0) has them.
        self._siblings: list[Pool] = []
        self._tls = tls if url.scheme == "https" else None
        self._host = ascii_host(url.hostname or "")
        self._port = url.port or (443 if self._tls else 80)
        authority = (f"[{self._host}]" if ":" in self._host else self._host) + (f":{url.port}" if url.port else "")
        self._prefix = quote(url.path, safe="/%!$&'()*+,;=:")
        self.api_key = api_key
        self._headers = [(b"Host", authority.encode()), (b"Content-Type", b"application/json")]
        # h11 validates every header of a new head. The heads of renewals and releases have no idempotency key, so they
        # repeat, and can be cached.
        self._cached_head = functools.lru_cache(MAX_HEADS)(self._new_head)
        # The idle connections by urgency, oldest first, each with its time of last use.
        self._idle: dict[bool, deque[tuple[Connection, float]]] = {False: deque(), True: deque()}
        self._max_idle = min(MAX_IDLE, share_of_files(32))
        self._doubted = 0.0
        self._old_will_do_until = 0.0
        self._reserve: list[_socket.socket] = []
        self._opening: set[asyncio.Task[Connection]] = set()
        self._closed = False

    def head(self, method: str, path: str, key: str, length: int) -> h11.Request:
        """Return a request's head. `path` is already percent-encoded, and `key` is the Idempotency-Key, if any."""
        if key:
            return self._new_head(method, path, key, length, self.api_key.current())
        return self._cached_head(method, path, key, length, self.api_key.current())

    def _new_head(self, method: str, path: str, key: str, length: int, api_key: str) -> h11.Request:
        headers = self._headers.copy()
        if api_key:
            headers.append((b"Authorization", b"Bearer " + api_key.encode()))
        if key:
            headers.append((b"Idempotency-Key", key.encode()))
        if length:
            headers.append((b"Content-Length", b"%d" % length))
        return h11.Request(method=method, target=self._prefix + path, headers=headers)

    def prepare(self) -> None:
        """Reserve file descriptors and resolve the name now, because either may fail at the time of a failover."""
        self._fill_reserve()
        resolver.name(self._host, self._port).refresh()

    def per_address(self) -> list[Pool]:
        """Return a pool for each known address of the endpoint's name, beginning with this one."""
        slots = resolver.name(self._host, self._port).slots
        for slot in range(len(self._siblings) + 1, slots):
            sibling = Pool(self.base, self.api_key, self._tls, slot)
            sibling._reserve, sibling._closed = self._reserve, self._closed
            self._siblings.append(sibling)
        return [self, *self._siblings[:slots - 1]]

    def take(self, urgent: bool, doubtful: bool = False) -> Connection | None:
        """Return an idle connection, if there is one."""
        since = 0 if doubtful or now() < self._old_will_do_until else max(now() - IDLE_TIMEOUT, self._doubted)
        for idle in (self._idle[True], self._idle[False]) if urgent else (self._idle[False],):
            while idle and idle[-1][1] > since:
                connection, _ = idle.pop()
                if not connection.closed:
                    connection.urgent = urgent
                    return connection
        return None

    def put(self, connection: Connection) -> None:
        if self._closed:
            return connection.close()
        idle = self._idle[connection.urgent]
        idle.append((connection, now()))
        if len(idle) > self._max_idle:
            idle.popleft()[0].close()

    def doubt_idle(self) -> None:
        """Prefer new connections from now on. The idle connections are kept until a new connection has been opened."""
        self._doubted = now()

    def tried(self, connection: Connection, works: bool) -> None:
        """Note whether a new connection got a response. In TLS 1.3, only a response proves our certificate valid."""
        if self._tls and works:
            self._close_doubtful(connection.urgent)
        elif self._tls:
            self._old_will_do_until = now() + IDLE_TIMEOUT

    async def connect(self, urgent: bool) -> Connection:
        """Open a connection. If opening fails or is slow, return an idle connection instead, however old."""
        opening, connection = background.spawn(self._open(urgent)), None
        self._opening.add(opening)
        opening.add_done_callback(self._opening.discard)
        try:
            await asyncio.wait([opening], timeout=FALLBACK_DELAY)
            if not opening.done() or opening.exception():
                connection = self.take(urgent, doubtful=True)
            if not connection:
                return await opening
            opening.add_done_callback(self._keep)
            return connection
        except asyncio.CancelledError:
            opening.cancel()
            opening.add_done_callback(self._keep)
            raise

    async def close(self) -> None:
        """Close everything but the connections that carry a request. Those are closed when they finish."""
        self._closed = True
        while self._reserve:
            self._reserve.pop().close()
        for idle in self._idle.values():
            while idle:
                idle.pop()[0].close()
        for opening in self._opening:
            opening.cancel()
        await asyncio.gather(*self._opening, *(sibling.close() for sibling in self._siblings), return_exceptions=True)

    def _keep(self, opening: asyncio.Task[Connection]) -> None:
        if not opening.cancelled() and not opening.exception():
            self.put(opening.result())

    async def _open(self, urgent: bool) -> Connection:
        self._fill_reserve()
        async with asyncio.timeout(CONNECT_TIMEOUT):
            addresses = await resolver.name(self._host, self._port).addresses(self._slot)
            context = self._tls.current() if self._tls else None
            _, connection = await asyncio.get_running_loop().create_connection(
                lambda: Connection(self, urgent), sock=await dial(addresses, lambda kind: self._socket(kind, urgent)),
                ssl=context, server_hostname=self._host if self._tls else None,
            )
        if not self._tls:
            self._close_doubtful(urgent)
        return connection

    def _close_doubtful(self, urgent: bool) -> None:
        idle, since = self._idle[urgent], max(now() - IDLE_TIMEOUT, self._doubted)
        while idle and idle[0][1] <= since:
            idle.popleft()[0].close()

    def _socket(self, family: int, urgent: bool) -> socket.socket:
        while True:
            try:
                # Pass IPPROTO_TCP explicitly, because asyncio enables TCP_NODELAY only on sockets that name the
                # protocol.
                return socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
            except OSError as error:
                if not (urgent and self._reserve and error.errno in (errno.EMFILE, errno.ENFILE)):
                    raise
                self._reserve.pop().close()

    def _fill_reserve(self) -> None:
        with contextlib.suppress(OSError):
            while len(self._reserve) < RESERVE and not self._closed:
                self._reserve.append(_socket.socket())
