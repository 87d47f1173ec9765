"""HTTP/1.1 connections on the background thread's loop. h11 encodes and parses the messages."""

import asyncio
import functools
import ssl
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import cast
from urllib.parse import quote, urlsplit

import h11

from ._native import now

MAX_IDLE = 32  # connections per endpoint
IDLE_TIMEOUT = 5.0  # an older connection may have been dropped silently on the way
CONNECT_TIMEOUT = 5.0
MAX_HEADS = 128  # cached request heads per endpoint
NEXT_ADDRESS_DELAY = 0.25  # before another of a name's addresses is tried concurrently

# One thread reads, and h11 copies the data. Without a buffer, asyncio allocates 256 KiB for every read.
_buffer = memoryview(bytearray(65536))
_END = h11.EndOfMessage()  # events are immutable, so one serves all requests


@dataclass
class Response:
    head: h11.Response
    body: bytearray


Receiver = Callable[[Response | Exception], None]


class Pool:
    """The connections to one endpoint."""

    def __init__(self, base: str, headers: dict[str, str], tls: ssl.SSLContext) -> None:
        url = urlsplit(base)
        self.base = base
        self._tls = tls if url.scheme == "https" else None
        self._host = (url.hostname or "").encode("idna").decode()
        self._port = url.port or (443 if self._tls else 80)
        authority = (f"[{self._host}]" if ":" in self._host else self._host) + (f":{url.port}" if url.port else "")
        self._prefix = quote(url.path, safe="/%!$&'()*+,;=:")
        self._headers = [(name.encode(), value.encode()) for name, value in {"Host": authority, **headers}.items()]
        # h11 validates every header of a new head. Those of renewals and releases have no key, so they repeat.
        self._cached_head = functools.lru_cache(MAX_HEADS)(self._new_head)
        self._idle: deque[tuple[Connection, float]] = deque()  # oldest first, each with its time of last use

    def head(self, method: str, path: str, key: str, length: int) -> h11.Request:
        """`path` is already percent-encoded, and `key` is the Idempotency-Key, if any."""
        if key:
            return self._new_head(method, path, key, length)
        return self._cached_head(method, path, key, length)

    def _new_head(self, method: str, path: str, key: str, length: int) -> h11.Request:
        headers = self._headers.copy()
        if key:
            headers.append((b"Idempotency-Key", key.encode()))
        if length:
            headers.append((b"Content-Length", b"%d" % length))
        return h11.Request(method=method, target=self._prefix + path, headers=headers)

    async def connect(self) -> "Connection":
        async with asyncio.timeout(CONNECT_TIMEOUT):
            _, connection = await asyncio.get_running_loop().create_connection(
                lambda: Connection(self), self._host, self._port, ssl=self._tls,
                happy_eyeballs_delay=NEXT_ADDRESS_DELAY,
            )
        return connection

    def take(self) -> "Connection | None":
        """Return an idle connection, if there is one."""
        while self._idle:
            connection, used = self._idle.pop()
            if not connection.closed and now() - used < IDLE_TIMEOUT:
                return connection
            connection.close()
        return None

    def put(self, connection: "Connection") -> None:
        self._idle.append((connection, now()))
        if len(self._idle) > MAX_IDLE:
            self._idle.popleft()[0].close()

    def close_idle(self) -> None:
        while self._idle:
            self._idle.pop()[0].close()


class Connection(asyncio.BufferedProtocol):
    """Carries one request at a time, and returns to its pool after each response."""

    def __init__(self, pool: Pool) -> None:
        self.closed = False
        self._pool = pool
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=len(_buffer))
        self._receiver: Receiver | None = None

    def send(self, method: str, path: str, key: str, body: bytes, receiver: Receiver) -> None:
        """Write a request in one piece. The receiver gets the response or an error, unless close is called first."""
        http = self._http
        data = http.send(self._pool.head(method, path, key, len(body))) or b""
        if body:
            data += http.send(h11.Data(data=body)) or b""
        http.send(_END)
        self._receiver = receiver
        self._transport.write(data)

    def close(self) -> None:
        self._receiver = None
        if not self.closed:
            self.closed = True
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return _buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._parse(bytes(_buffer[:nbytes]))

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed = True
        if not exc and self._http.their_state is h11.SEND_BODY:
            self._parse(b"")  # which ends a body that has no length
        self._finish(exc or ConnectionError("the connection was closed"))

    def _parse(self, data: bytes) -> None:
        if not self._receiver:  # such as a proxy's 408 on an idle connection
            return self.close()
        self._http.receive_data(data)
        try:
            while (event := self._http.next_event()) is not h11.NEED_DATA:
                if type(event) is h11.Response:
                    self._response = Response(event, bytearray())
                elif type(event) is h11.Data:
                    self._response.body += event.data
                elif type(event) is h11.EndOfMessage:
                    return self._finish(self._response)
        except h11.RemoteProtocolError as error:
            self._finish(error)

    def _finish(self, outcome: Response | Exception) -> None:
        http, receiver, self._receiver = self._http, self._receiver, None
        if not self.closed and http.our_state is http.their_state is h11.DONE and not http.trailing_data[0]:
            http.start_next_cycle()
            self._pool.put(self)
        else:
            self.close()
        if receiver:
            receiver(outcome)
