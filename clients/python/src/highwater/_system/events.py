"""Tells the application about trouble, without running its code on the thread that renews."""

import contextlib
import inspect
import logging
import traceback
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Literal

from .._errors import BadRequest, HighwaterError
from . import background, greenlets, native

MAX_QUEUED = 4096

log = logging.getLogger("highwater")


@dataclass(frozen=True)
class ClientEvent:
    """A sign of trouble, which the client passes to its `listener`. Later versions may add kinds.

    - retry: another attempt starts, because one has failed or is slow.
    - failover: a call got its final response from another endpoint than the first that it tried.
    - late-renewal: a lease has only half of its TTL left.
    - loss: a lease has expired, or was revoked or fenced, while its block ran or its transaction was open.
    """

    kind: Literal["retry", "failover", "late-renewal", "loss"]
    """The kind of event. The class's docstring describes each kind."""
    endpoint: str | None = None
    """For retry and failover: the URL of the endpoint."""
    resource: str | None = None
    """For late-renewal and loss: the lease's resource."""
    token: int | None = None
    """For late-renewal and loss: the lease's fencing token."""
    remaining: float | None = None
    """For late-renewal: the seconds until the lease expires."""
    cause: HighwaterError | None = None
    """The error behind a `loss` event, or behind a `retry` event that follows a failed attempt."""
    dropped: int = 0
    """How many events were discarded before this one, because the listener was too slow."""


Listener = Callable[[ClientEvent], object]


def checked(listener: Listener | None) -> Listener | None:
    if listener is not None and (not callable(listener) or inspect.iscoroutinefunction(listener)):
        raise BadRequest("listener must be a function, and not async: it runs on its own thread")
    return listener


class Events:
    """Delivers events in order, on a thread that exists only while some are queued."""

    def __init__(self, listener: Listener | None) -> None:
        self._reports: deque[tuple[int, str]] = deque()
        self._listener = listener
        self._failed = False
        self._lock = native.new_lock()  # guards _queue, _dropped and _delivering
        self._queue: deque[ClientEvent] = deque(maxlen=MAX_QUEUED)
        self._dropped = 0
        self._delivering = False

    def emit(self, event: ClientEvent) -> None:
        """Queue an event for the listener. Call this on the background thread."""
        if (listener := self._listener) is None:
            return
        with self._lock:
            self._dropped += len(self._queue) == MAX_QUEUED
            self._queue.append(event)
            if not self._delivering:
                with contextlib.suppress(RuntimeError):  # no thread can start now; the next event tries again
                    native.start_thread(lambda: self._deliver(listener))
                    self._delivering = True

    def close(self) -> None:
        """Deliver only what is queued, and forget the listener, which may keep its client alive."""
        self._listener = None

    def report(self, level: int, message: str) -> None:
        """Log a message from any thread.

        The background thread, which renews leases, never logs itself. A logging handler can block, and gevent or
        eventlet may have replaced its lock with one that does not work across threads.
        """
        self._reports.append((level, message))
        if not background.is_current_thread():
            self.log_reports()
        elif not greenlets.library():
            # Log on a new thread. Under gevent or eventlet that is unsafe, so the client's next call logs the message
            # instead.
            with contextlib.suppress(RuntimeError):  # raised if no thread can start now
                native.start_thread(self.log_reports)

    def log_reports(self) -> None:
        with contextlib.suppress(IndexError):  # another thread has taken the last message
            while self._reports:
                level, message = self._reports.popleft()
                log.log(level, "%s", message)

    def postpone(self, warning: str) -> None:
        """Leave a warning for the next call of the client to log."""
        self._reports.append((logging.WARNING, warning))

    def _deliver(self, listener: Listener) -> None:
        while True:
            # Allocate nothing while holding the lock. An allocation can start the garbage collector, whose finalizers
            # may wait for the background thread, which may be waiting for this lock.
            with self._lock:
                if not self._queue:
                    self._delivering = False
                    return
                event, dropped, self._dropped = self._queue.popleft(), self._dropped, 0
            try:
                listener(replace(event, dropped=dropped))
            except BaseException:
                # Catch SystemExit too: a listener that raises it would end only this thread, not the process.
                if not self._failed:
                    self._failed = True
                    self.postpone(f"the listener failed (reported once): {traceback.format_exc()}")
                    if not greenlets.library():
                        self.log_reports()
