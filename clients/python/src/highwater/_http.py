"""One attempt at a request, and what its failure proves."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from ._background import spawn
from ._connection import Connection, Response
from ._errors import HighwaterError, OutcomeUnknown, Unavailable, from_problem
from ._native import now
from ._pool import Pool

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

MAX_WAIT = 86400  # the API's limit; each attempt restarts it, so an unlimited wait keeps its position

_encoder = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


@dataclass(frozen=True)
class Request(Generic[T_co]):
    method: str
    path: str
    body: dict[str, Any] | None
    decode: Callable[[Any, float], T_co]  # takes the response and the start of the attempt that received it
    key: str = ""  # the Idempotency-Key
    wait: float = 0
    name: str = ""  # of the resource or sequence, for messages
    began: float = field(default_factory=now)

    def content(self) -> bytes:
        """Encode the body, asking for what is left of the wait."""
        if self.body is None:
            return b""
        wait_ms = int(min(self.wait - (now() - self.began), MAX_WAIT) * 1000)
        body = self.body | {"wait_ms": wait_ms} if wait_ms > 0 else self.body
        return _encoder.encode(body).encode()


class StillQueued(HighwaterError):
    """A wait-again response.

    Waits on a v0.1.0 node are not refreshable: if it freezes and reads an attempt late, it ends the granted lease.
    """

    def __init__(self, position: int, refreshable: bool) -> None:
        super().__init__("the request is still queued")
        self.position = position
        self.refreshable = refreshable


class Attempt(Generic[T]):
    """Starts at once, and calls `on_done` when it has a result, unless it is cancelled first.

    It needs a task only to connect. A task per attempt would add three turns of the event loop to every request.
    """

    def __init__(self, pool: Pool, request: Request[T], urgent: bool, on_done: Callable[["Attempt[T]"], None]) -> None:
        self.cluster = b""  # the ID that the response names, if any
        self.sent = False  # whether any of the request may have left this process
        self._base = pool.base
        self._request = request
        self._on_done = on_done
        self._began = now()
        self._stop: Callable[[], object] | None = None
        if connection := pool.take(urgent):
            self._send(connection)
        else:
            self._stop = spawn(self._connect(pool, urgent)).cancel

    def cancel(self) -> None:
        if self._stop:
            self._stop()
            self._stop = None

    def result(self) -> T | HighwaterError:
        response = self._outcome
        if isinstance(response, Exception):
            if not self.sent:
                return Unavailable(f"cannot connect to {self._base}: {str(response) or type(response).__name__}")
            return OutcomeUnknown(f"no response from {self._base}: {response!r}")
        status, self.cluster = response.head.status_code, response.header(b"highwater-cluster")
        try:
            body = json.loads(response.decoded())
            if status < 300:
                return self._request.decode(body, self._began)
            if refusal := from_problem(body, self._request.name):
                if refusal.problem.get("reason") == "wait-again":
                    refreshable = bool(response.header(b"highwater-wait-refresh"))
                    return StillQueued(refusal.problem.get("queue_position", 0), refreshable)
                return refusal
        except (ValueError, LookupError, TypeError):
            pass
        # A proxy may have forwarded the request before it failed.
        kind = Unavailable if 300 <= status < 500 else OutcomeUnknown
        return kind(f"HTTP {status} response from {self._base} is not from a Highwater node")

    async def _connect(self, pool: Pool, urgent: bool) -> None:
        try:
            connection = await pool.connect(urgent)
            if connection.closed:
                raise ConnectionError("the connection was closed")
            self._send(connection)
        except Exception as error:
            self._finish(error)

    def _send(self, connection: Connection) -> None:
        request, self.sent, self._stop = self._request, True, connection.close
        connection.send(request.method, request.path, request.key, request.content(), self._finish)

    def _finish(self, outcome: Response | Exception) -> None:
        self._outcome, self._stop = outcome, None
        self._on_done(self)
