"""Wakes greenlets from another thread. A socket is the one way to do so that both gevent and eventlet support."""

import contextlib
import importlib
import os
import socket
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

_SEMAPHORES = {"gevent": "gevent.lock", "eventlet": "eventlet.semaphore"}


def library() -> str | None:
    """Return "gevent" or "eventlet" if that library has monkey-patched the socket module, or else None."""
    name = socket.socket.__module__.partition(".")[0]
    return name if name in _SEMAPHORES else None


class _Dispatcher:
    """A greenlet that wakes the other greenlets of its thread, so that together they need only two file descriptors."""

    def __init__(self, package: Any) -> None:
        self.waiters = 0
        self._pid = os.getpid()
        self._reader, self._writer = socket.socketpair()
        # Time out in case a wake-up is lost. A forked child shares this socket, and its copy of this greenlet can read
        # the parent's wake-up byte before it notices the fork and exits.
        self._reader.settimeout(1)
        self._writer.setblocking(False)
        self._ready: deque[Any] = deque()
        self._greenlet = package.spawn(self._run)

    def wake(self, semaphore: Any) -> None:
        self._ready.append(semaphore)
        with contextlib.suppress(BlockingIOError):
            self._writer.send(b"\0")

    def close(self) -> None:
        with self._reader, self._writer:
            self._greenlet.kill()

    def _run(self) -> None:
        while os.getpid() == self._pid:
            with contextlib.suppress(socket.timeout):
                self._reader.recv(4096)
            while self._ready:
                self._ready.popleft().release()


_dispatchers: dict[tuple[int, int], _Dispatcher] = {}  # by process and thread


@contextlib.contextmanager
def waiter(name: str, thread: int) -> Iterator[tuple[Any, Callable[[], None]]]:
    """Yield a semaphore for this greenlet to acquire, and a function with which any thread can release it."""
    key, semaphore = (os.getpid(), thread), importlib.import_module(_SEMAPHORES[name]).Semaphore(0)
    dispatcher = _dispatchers[key] = _dispatchers.get(key) or _Dispatcher(importlib.import_module(name))
    dispatcher.waiters += 1
    try:
        yield semaphore, partial(dispatcher.wake, semaphore)
    finally:
        dispatcher.waiters -= 1
        if not dispatcher.waiters:
            _dispatchers.pop(key).close()
