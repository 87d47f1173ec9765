"""An HTTP/1.1 connection on the background thread's loop. h11 encodes and parses the messages."""

import asyncio
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol, cast

import h11

MAX_HEAD = 100 * 1024  # the limit on a response's headers, in bytes
MAX_DECODED = 16 << 20  # the limit on a response's body after decompression, in bytes

# All connections read into this buffer, which is safe because only one thread reads, and h11 copies the data. Without a
# buffer, asyncio allocates 256 KiB for every read.
_buffer = memoryview(bytearray(65536))
_END = h11.EndOfMessage()  # h11's events are immutable, so all requests share this object


@dataclass
class Response:
    head: h11.Response
    body: bytearray

    def header(self, name: bytes) -> bytes:
        return b",".join(value for key, value in self.head.headers if key == name)

    def decoded(self) -> bytes | bytearray:
        """Return the body without the compression that a proxy may apply unasked. Raises ValueError."""
        body: bytes | bytearray = self.body
        for coding in reversed(self.header(b"content-encoding").lower().replace(b",", b" ").split()):
            if coding in (b"gzip", b"x-gzip", b"deflate"):
                body = _inflate(body)
        return body


def _inflate(data: bytes | bytearray) -> bytes:
    for window in zlib.MAX_WBITS | 32, -zlib.MAX_WBITS:  # gzip or zlib, then deflate without a header
        try:
            return zlib.decompressobj(window).decompress(data, MAX_DECODED)
        except zlib.error:
            pass
    raise ValueError("the compressed body is corrupt")


Receiver = Callable[[Response | Exception], None]


class Owner(Protocol):
    """The pool of a connection."""

    def head(self, method: str, path: str, key: str, length: int) -> h11.Request: ...

    def put(self, connection: Connection) -> None: ...

    def tried(self, connection: Connection, works: bool) -> None: ...


class Connection(asyncio.BufferedProtocol):
    """Carries one request at a time, and returns to its pool after each response."""

    def __init__(self, pool: Owner, urgent: bool) -> None:
        self.closed = False
        self.urgent = urgent  # whether the latest request is a renewal or release
        self._pool = pool
        self._untried = True  # true until the server has responded, or either side has closed the connection
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=MAX_HEAD)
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
        self._receiver, self._untried = None, False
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
            self._parse(b"")  # empty data ends a body that has no length
        self._finish(exc or ConnectionError("the connection was closed"))

    def _parse(self, data: bytes) -> None:
        if not self._receiver:  # nobody expects this data, such as a proxy's 408 on an idle connection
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
        if self._untried:
            self._untried = False
            self._pool.tried(self, isinstance(outcome, Response))
        if not self.closed and http.our_state is http.their_state is h11.DONE and not http.trailing_data[0]:
            http.start_next_cycle()
            self._pool.put(self)
        else:
            self.close()
        if receiver:
            receiver(outcome)
