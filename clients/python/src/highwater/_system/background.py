"""The one thread per process that performs all requests, so that a busy caller does not delay renewal."""

import asyncio
import contextlib
import os
from collections.abc import Coroutine
from contextvars import ContextVar
from typing import Any, cast

from . import native


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        super().__init__(native.selector())
        self.thread = 0

    def serve(self) -> None:
        self.thread = native.thread_id()
        self.run_forever()

    def time(self) -> float:
        return native.now()


_loops: dict[int, _Loop] = {}  # the background thread's event loop, by process ID: threads do not survive a fork
_tasks: set[asyncio.Task[Any]] = set()  # keeps running tasks alive, because a loop references them only weakly
_probe: ContextVar[None] = ContextVar("highwater caller")


def loop() -> _Loop:
    """Return this process's background loop, starting it on first use.

    This takes no lock, because a fork could copy the lock while it is held.
    """
    pid = os.getpid()
    if pid not in _loops:
        new = _Loop()
        if _loops.setdefault(pid, new) is new:
            native.start_thread(new.serve)
        else:
            new.close()
    return _loops[pid]


def is_current_thread() -> bool:
    return native.thread_id() == loop().thread


class Caller:
    """Identifies the task, thread, greenlet or pool job that creates this object, by its contextvars context.

    Context variables cannot identify a caller, because copies of a context inherit them. But the token of a ContextVar
    can be reset only in the context that created it.
    """

    def __init__(self) -> None:
        self._token = _probe.set(None)

    def is_current(self) -> bool:
        try:
            _probe.reset(self._token)
        except (ValueError, RuntimeError):
            # The caller runs in a different contextvars context than the one that created this object. That normally
            # raises ValueError. It raises RuntimeError if the creating context has just reset the ContextVar token, and
            # has not stored a new one yet.
            return False
        self._token = _probe.set(None)
        return True


def complete[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that blocks instead of suspending, so that blocking and asyncio callers can share it."""
    try:
        work.send(None)
    except StopIteration as done:
        return cast(T, done.value)
    raise AssertionError("a blocking call suspended")


def spawn[T](work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Run a coroutine as a task of the background loop, and return the task. Call this on the background thread."""
    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


class Job[T]:
    """A coroutine that runs on the background thread, and that any thread can start and wait for.

    Unlike a concurrent.futures.Future, it shares no lock with the caller, whose locks gevent or eventlet may patch.
    """

    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        self._done = native.Event()
        loop().call_soon_threadsafe(self._start, work)

    def _start(self, work: Coroutine[Any, Any, T]) -> None:
        self._task = spawn(work)
        self._task.add_done_callback(self._finish)

    def _finish(self, task: asyncio.Task[T]) -> None:
        if not task.cancelled():
            task.exception()  # retrieve the exception, which asyncio would log if the caller has stopped waiting
        self._done.set()

    def result(self) -> T:
        self._done.wait()
        return self._task.result()

    async def wait(self) -> T:
        """Wait for the result. A cancellation also cancels the work."""
        try:
            await self._until_done()
        except asyncio.CancelledError:
            loop().call_soon_threadsafe(lambda: self._task.cancel())
            raise
        return self._task.result()

    async def complete(self) -> T:
        """Wait for the result, and postpone cancellations until then.

        One asyncio.shield is not enough, because anyio repeats its cancellations.
        """
        cancellation = None
        while not self._done.is_set():
            try:
                await self._until_done()
            except asyncio.CancelledError as error:
                cancellation = cancellation or error
        if cancellation:
            raise cancellation
        return self._task.result()

    async def _until_done(self) -> None:
        caller, done = asyncio.get_running_loop(), asyncio.Event()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # raised if the caller's event loop is closed
                caller.call_soon_threadsafe(done.set)

        with self._done.calling(wake):
            await done.wait()
