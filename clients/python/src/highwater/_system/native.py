"""Clocks, threads and polling that monkey-patching cannot reach.

gevent and eventlet replace threads with greenlets, and tests replace the clock. Renewal needs the real ones.
"""

import importlib.util
import selectors
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from . import greenlets


def _unpatched(name: str) -> Any:
    """Return a new instance of a C module. Patches apply only to the instance in sys.modules."""
    spec = importlib.util.find_spec(name)
    assert spec and spec.loader
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


_select, _thread, _time = map(_unpatched, ("select", "_thread", "time"))

unix_ns: Callable[[], int] = _time.time_ns
thread_id: Callable[[], int] = _thread.get_ident
new_lock: Callable[[], threading.Lock] = _thread.allocate_lock


def now() -> float:
    """Return monotonic seconds. On Linux they include system suspend, during which leases still expire."""
    seconds: float = _time.clock_gettime(_time.CLOCK_BOOTTIME) if sys.platform == "linux" else _time.monotonic()
    return seconds


def start_thread(function: Callable[[], object]) -> None:
    """Run a function on an operating system thread, which does not delay the process's exit."""
    _thread.start_new_thread(function, ())


def selector() -> selectors.BaseSelector:
    """Return a selector that uses poll instead of epoll.

    A forked child shares its parent's epoll instance, so its cleanup would unregister the parent's sockets.
    """
    if not hasattr(_select, "poll"):
        return selectors.SelectSelector()

    class Poll(selectors._PollLikeSelector):  # defined here, because eventlet deletes PollSelector
        _selector_cls, _EVENT_READ, _EVENT_WRITE = _select.poll, _select.POLLIN, _select.POLLOUT

    return Poll()


class Event(threading.Event):
    """An event that any thread can set, and that a greenlet can wait for without blocking the others."""

    def __init__(self) -> None:
        self._set = False
        self._lock = _thread.RLock()  # reentrant for signal handlers
        self._callbacks: set[Callable[[], object]] = set()

    def is_set(self) -> bool:
        return self._set

    def set(self) -> None:
        with self._lock:
            self._set = True
            while self._callbacks:
                self._callbacks.pop()()

    def clear(self) -> None:
        self._set = False

    @contextmanager
    def calling(self, callback: Callable[[], object]) -> Iterator[None]:
        """Call back once if the event is set before the block ends, and never afterwards."""
        try:
            with self._lock:
                self._callbacks.add(callback)
                if self._set:
                    self.set()
            yield
        finally:
            with self._lock:
                self._callbacks.discard(callback)

    def wait(self, timeout: float | None = None) -> bool:
        if not self.is_set() and (timeout is None or timeout > 0):
            if library := greenlets.library():
                with greenlets.waiter(library, thread_id()) as (semaphore, wake), self.calling(wake):
                    semaphore.acquire(timeout=timeout)
            else:
                self._wait_on_lock(timeout)
        return self._set or self.is_set()

    def _wait_on_lock(self, timeout: float | None) -> None:
        lock = new_lock()
        lock.acquire()
        with self.calling(lock.release):
            lock.acquire(timeout=-1 if timeout is None else timeout)
