"""Sends one attempt at a request, and works out from a failure whether the request may have been applied."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from email.utils import mktime_tz, parsedate_tz
from typing import Any

from .._errors import HighwaterError, OutcomeUnknown, Unavailable, from_problem
from .._system.background import spawn
from .._system.native import now, unix_ns
from .connection import Connection, Response
from .policy import Kind, Outcome, Verdict
from .pool import Pool

# The longest wait that the API accepts, in seconds. An acquire can wait longer without losing its queue position,
# because the node restarts the wait at each attempt.
MAX_WAIT = 86400
MAX_RETRY_AFTER = 86400

# The error codes that are final, because a node sends them only after consulting the cluster's state, which includes
# the effects of earlier attempts. Other refusals can be sent before the idempotency key is looked up, and say nothing
# about earlier attempts.
DECIDED = {
    "lease-held", "lease-lost", "not-held", "session-lost", "sequence-exists", "sequence-frozen",
    "idempotency-mismatch",
}

_encoder = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


@dataclass(frozen=True)
class Request[T]:
    kind: Kind
    method: str
    path: str
    body: dict[str, Any] | None
    decode: Callable[[Any, float], T]  # takes the response and the start of the attempt that received it
    key: str = ""  # the Idempotency-Key
    wait: float = 0
    name: str = ""  # the name of the resource or sequence, for messages
    began: float = field(default_factory=now)
    queues: bool = False  # whether the node is asked to wait; otherwise `wait` only prolongs the client's retries

    def content(self, max_wait: float = MAX_WAIT) -> bytes:
        """Encode the body. For an acquire that queues, set `wait_ms` to the time left to wait, at most `max_wait`."""
        if self.body is None:
            return b""
        wait_ms = int(min(self.wait - (now() - self.began), max_wait) * 1000)
        body = self.body | {"wait_ms": wait_ms} if self.queues and wait_ms > 0 else self.body
        return _encoder.encode(body).encode()


@dataclass
class Failure(Verdict):
    error: HighwaterError = field(kw_only=True)


class Attempt[T]:
    """One attempt at a request. It starts at once, and calls `on_done` with itself when done, unless it is cancelled.

    An attempt needs a task only to connect. A task per attempt would add three turns of the event loop to every
    request.
    """

    def __init__(
        self, pool: Pool, request: Request[T], max_wait: float, on_done: Callable[[Attempt[T]], None],
    ) -> None:
        self.cluster = b""  # the cluster ID in the response, if any
        self.sent = False  # whether any of the request may have left this process
        self.pool = pool
        self._max_wait = max_wait
        self._request = request
        self._on_done = on_done
        self._began = now()
        self._stop: Callable[[], object] | None = None
        urgent = request.kind in ("renewal", "release")
        if connection := pool.take(urgent):
            self._send(connection)
        else:
            self._stop = spawn(self._connect(pool, urgent)).cancel

    def cancel(self) -> None:
        if self._stop:
            self._stop()
            self._stop = None

    def time_out(self) -> None:
        """Fail now, unless there is a result already."""
        if self._stop:
            self._stop()
            self._finish(TimeoutError())

    def result(self) -> T | Failure:
        response = self._outcome
        if isinstance(response, Exception):
            if self.sent:
                return Failure("unknown", error=OutcomeUnknown(f"no response from {self.pool.base}: {response!r}"))
            reason = str(response) or type(response).__name__
            return Failure("unavailable", error=Unavailable(f"cannot connect to {self.pool.base}: {reason}"))
        status, self.cluster = response.head.status_code, response.header(b"highwater-cluster")
        try:
            body = json.loads(response.decoded())
            if status < 300:
                return self._request.decode(body, self._began)
            if refusal := from_problem(body, self._request.name):
                return self._classify(refusal, response)
        except (ValueError, LookupError, TypeError, OverflowError):
            pass
        message = f"HTTP {status} response from {self.pool.base} is not from a Highwater node"
        if 300 <= status < 500:
            return Failure("unavailable", retry_after(response), error=Unavailable(message))
        # Except after a 3xx or 4xx, the outcome is unknown: a proxy may have forwarded the request before it failed.
        return Failure("unknown", retry_after(response), error=OutcomeUnknown(message))

    def _classify(self, error: HighwaterError, response: Response) -> Failure:
        code, problem, unavailable = error.code, error.problem, response.head.status_code == 503
        if problem.get("reason") == "wait-again":
            return Failure("queued", 0, int(problem.get("queue_position", 0)), error=error)
        if code in DECIDED:
            return Failure("decided", error=error)
        if code == "unauthenticated" and self.pool.api_key.path:
            self.pool.api_key.expire()  # read the key's file again, because it may have been replaced
            return Failure("key-refused", error=error)
        if code == "unauthenticated":
            return Failure("key-unknown", error=error)
        if code == "forbidden":
            return Failure("denied", error=error)
        if code == "outcome-unknown" or unavailable and problem.get("applied") != "no":
            # Ignore Retry-After: the node has lost its leader, and itself delays the next attempt until a leader is
            # elected.
            return Failure("unknown", error=error)
        outcome: Outcome = "busy" if code == "too-busy" else "unavailable" if unavailable else "rejected"
        return Failure(outcome, _bounded(problem.get("retry_after_ms", 0) / 1000) or retry_after(response), error=error)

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
        connection.send(request.method, request.path, request.key, request.content(self._max_wait), self._finish)

    def _finish(self, outcome: Response | Exception) -> None:
        self._outcome, self._stop = outcome, None
        self._on_done(self)


def retry_after(response: Response) -> float:
    """Read a Retry-After header, or return 0. A date counts from the response's Date, if it has one."""
    text = response.header(b"retry-after")
    if text.isdigit():
        return _bounded(float(text))
    moment = _unix_time(text)
    return moment and _bounded(moment - (_unix_time(response.header(b"date")) or unix_ns() / 1e9))


def _unix_time(date: bytes) -> float:
    """Return an HTTP date as Unix time, or 0 if the date is invalid."""
    try:
        fields = parsedate_tz(date.decode())
        return float(mktime_tz(fields)) if fields else 0
    except (ValueError, LookupError, OverflowError):
        return 0


def _bounded(seconds: float) -> float:
    return min(seconds, MAX_RETRY_AFTER) if seconds > 0 else 0
