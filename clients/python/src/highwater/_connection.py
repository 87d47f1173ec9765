"""HTTP/1.1 connections on the background thread's loop."""

import asyncio
import ssl
from collections import deque
from collections.abc import Callable
from typing import cast
from urllib.parse import quote, urlsplit

from ._native import now
from ._response import Response, parse

MAX_IDLE = 32  # connections per endpoint
IDLE_TIMEOUT = 5.0  # an older connection may have been dropped silently on the way
CONNECT_TIMEOUT = 5.0
NEXT_ADDRESS_DELAY = 0.25  # before another of a name's addresses is tried concurrently

# One thread reads, and copies the data at once. Without a buffer, asyncio allocates 256 KiB for every read.
_buffer = memoryview(bytearray(65536))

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
        self._headers = "".join(f"{name}: {value}\r\n" for name, value in {"Host": authority, **headers}.items())
        self._idle: deque[tuple[Connection, float]] = deque()  # oldest first, each with its time of last use

    def encode(self, method: str, path: str, key: str, body: bytes) -> bytes:
        """Return a whole request. `path` is already percent-encoded, and `key` is the Idempotency-Key, if any."""
        head = f"{method} {self._prefix}{path} HTTP/1.1\r\n{self._headers}"
        if key:
            head += f"Idempotency-Key: {key}\r\n"
        if body:
            head += f"Content-Length: {len(body)}\r\n"
        return f"{head}\r\n".encode() + body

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
        self._received = b""
        self._receiver: Receiver | None = None

    def send(self, request: bytes, receiver: Receiver) -> None:
        """The receiver gets the response or an error, unless close is called first."""
        self._receiver = receiver
        self._transport.write(request)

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
        if not self._receiver:  # such as a proxy's 408 on an idle connection
            return self.close()
        self._received += _buffer[:nbytes]
        if outcome := self._parse():
            self._finish(outcome)

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed = True
        self._finish(exc or self._parse() or ConnectionError("the connection was closed"))

    def _parse(self) -> Response | ValueError | None:
        try:
            return parse(self._received, self.closed)
        except ValueError as error:
            return error

    def _finish(self, outcome: Response | Exception) -> None:
        receiver, self._receiver, self._received = self._receiver, None, b""
        if isinstance(outcome, Response) and outcome.reusable:
            self._pool.put(self)
        else:
            self.close()
        if receiver:
            receiver(outcome)
