"""One try of a seal, which ends at a time limit even if the guard never responds.

The seal runs on the caller's thread, because a connection can belong to a thread. The background thread watches it.
"""

import _socket  # the C module, which gevent and eventlet do not patch
import asyncio
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, closing, contextmanager, nullcontext, suppress
from contextvars import ContextVar

from .._errors import ClientClosed, HighwaterError, Unavailable
from .._system import background
from .._system.native import now

# The shortest time limit of a seal, in seconds. It must outlast a guard's own delays: 2 s before it evicts a stalled
# holder, and 3 s before it reports that it is busy.
SHORTEST = 5.0
LONGEST = 60.0
# The seconds that a cancelled seal's driver gets to cancel its statement, which keeps the connection usable.
GRACE = 1.0
_POLL = 0.1

_current: ContextVar[Attempt | None] = ContextVar("highwater seal", default=None)


class Attempt:
    def __init__(
        self, resource: str, limit: float, release: Callable[[], object], is_closed: Callable[[], bool],
        task: asyncio.Task[object] | None,
    ) -> None:
        self.is_final = False  # whether a failure must reach the application instead of being retried
        # Whether the seal function has returned a fenced block, which is entered and left at once to commit the token.
        self.is_empty_block = False
        self._resource, self._limit, self._deadline = resource, limit, now() + limit
        self._release, self._is_closed = release, is_closed
        self._task, self._cancellations = task, task.cancelling() if task else 0
        # Duplicates of the seal's socket descriptors. The thread that removes a descriptor must close it.
        self._sockets: dict[object, int] = {}
        # The seal's outcome, under the key "error". The first thread to set the key decides the outcome.
        self._end: dict[str, HighwaterError | None] = {}
        self._cancel: Callable[[], object] = lambda: None

    @contextmanager
    def running(self) -> Iterator[None]:
        token = _current.set(self)
        background.loop().call_soon_threadsafe(self._watch)
        try:
            yield
        except Exception as error:
            if now() >= self._deadline:
                self._abort()
            if cause := self._end.setdefault("error", None):
                if self._task and self._task.cancelling() > self._cancellations:
                    raise asyncio.CancelledError from error  # the driver replaced the cancellation with an error
                raise cause from error
            raise
        except BaseException:
            self._disconnect()  # shut the sockets down, because the seal may still be running on another thread
            raise
        finally:
            _current.reset(token)
            cause = self._end.setdefault("error", None)
            self.is_final |= cause is not None
        if cause:
            raise cause

    def cancelling(self) -> AbstractAsyncContextManager[object]:
        """Return a context that cancels an asynchronous seal at the time limit. Enter it inside `running`."""
        def cancel() -> None:
            with suppress(RuntimeError):  # raised if the seal has just ended, and needs no cancelling
                timeout.reschedule(0)

        if not self._task:
            return nullcontext()
        loop, timeout = asyncio.get_running_loop(), asyncio.timeout(None)
        self._cancel = lambda: loop.call_soon_threadsafe(cancel)
        return timeout

    def _watch(self) -> None:
        if self._end:
            return
        if self._task and self._task.cancelling() > self._cancellations:
            self._deadline = min(self._deadline, now() + GRACE)
        if now() >= self._deadline or self._is_closed():
            self._abort()
        else:
            background.loop().call_later(_POLL, self._watch)

    def _abort(self) -> None:
        error = (
            ClientClosed("the client is closed") if self._is_closed()
            else Unavailable(f"cannot seal {self._resource!r}: the guard did not respond within {self._limit:.0f} s")
        )
        if self._end.setdefault("error", error) is error:
            self._release()
            self._disconnect()
            with suppress(RuntimeError):  # raised if the caller's event loop is closed
                self._cancel()

    def _disconnect(self) -> None:
        for key in list(self._sockets):
            if (descriptor := self._sockets.pop(key, None)) is not None:
                with suppress(OSError), closing(_socket.socket(fileno=descriptor)) as socket:
                    socket.shutdown(_socket.SHUT_RDWR)


def _running() -> Attempt | None:
    """Return the seal attempt that the calling code belongs to, or None outside a seal.

    The result is also None once the attempt has finished without being aborted. A task that the seal has started
    inherits the context variable, and can still call this afterwards.
    """
    attempt = _current.get()
    return attempt if attempt and attempt._end != {"error": None} else None


@contextmanager
def using(find_socket: Callable[[], int | None]) -> Iterator[None]:
    """During the block, shut the socket down if the running seal runs out of time. Outside a seal, do nothing."""
    attempt, key = _running(), object()
    if attempt and (error := attempt._end.get("error")):
        raise Unavailable(str(error))
    if attempt and (descriptor := find_socket()) is not None:
        # Duplicating the socket fails if the connection is broken. Ignore that: the driver will report it.
        with suppress(OSError):
            attempt._sockets[key] = _socket.dup(descriptor)
    try:
        yield
    finally:
        if attempt and (descriptor := attempt._sockets.pop(key, None)) is not None:
            _socket.close(descriptor)


def extend(limit: float) -> None:
    """Raise the time limit of the running seal, if any, to at least `limit` seconds from its start."""
    if (attempt := _running()) and limit > attempt._limit:
        attempt._deadline += limit - attempt._limit
        attempt._limit = limit


def time_left() -> float:
    attempt = _running()
    return max(attempt._deadline - now(), _POLL) if attempt else LONGEST


def is_empty_block() -> bool:
    return bool((attempt := _running()) and attempt.is_empty_block)


def dropped_work() -> None:
    """Record that the running seal has rolled back the application's transaction, and so must not be retried.

    A successful retry would hide the loss of the application's work.
    """
    if attempt := _running():
        attempt.is_final = True
