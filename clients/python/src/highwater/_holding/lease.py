"""A lease as its holder sees it."""

import asyncio
import contextlib
import copy
import math
import os
import threading
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable

from .._errors import HighwaterError, LeaseLost
from .._system import native
from .._transport.api import Grant
from .transaction import Claims

MARGIN = 1 / 8  # the fraction of the TTL that is reserved for clock drift and for stopping the work


class BaseLease(ABC):
    """The base class of `Lease` and `AsyncLease`. Use it to annotate a function that accepts either."""

    def __init__(self, grant: Grant) -> None:
        """Only the client creates leases."""
        self.resource: str = grant.resource
        """The name of the leased resource. For a lease from a pool, that is the slot's name, such as `ledger/0`."""
        self.slot: int | None = grant.slot
        """The slot's number if the lease was acquired with `limit`, and otherwise None."""
        self.holder: str = grant.holder
        """The holder's name, as sent with the request for the lease."""
        self.token: int = grant.token
        """The fencing token to present with every write."""
        self._grant = grant
        self._pid = os.getpid()
        self._received = False  # whether the hold's block has started with this lease
        self._late = False  # whether a late-renewal event has been sent since the last successful renewal
        self._released = False
        self._max_hold = self._limit = math.inf  # max_hold in seconds, and the clock time at which it runs out
        self._cause: LeaseLost | None = None
        self._renewal_error: HighwaterError | None = None
        self._claims = Claims()
        # A note for the LeaseLost error, which says that a fenced block has committed or may have.
        self._commit_note = ""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.resource!r} token={self.token}>"

    def check(self) -> None:
        """Raise LeaseLost unless the lease is still held. Reads the clock and sends no request."""
        if cause := self._loss():
            raise copy.copy(cause)
        if self._released:
            raise LeaseLost(f"the lease on {self.resource!r} was released")

    def progress(self) -> None:
        """Restart `max_hold`, which then limits the time between two calls instead of the whole job.

        Sends no request, and is safe on any thread. Does nothing without a `max_hold`, or once `max_hold` has run out.
        """
        if (moment := native.now()) < self._limit:
            self._limit = max(self._limit, moment + self._max_hold)

    def _loss(self) -> LeaseLost | None:
        """Return the cause of the loss, or None if the lease is not lost.

        This checks the deadline itself, because after the process was paused, the holder's code may run before the
        background thread has noticed the expiry.
        """
        if os.getpid() != self._pid:
            return LeaseLost(f"the lease on {self.resource!r} belongs to the parent process")
        if self._is_at_limit():
            self._lose(LeaseLost(f"the lease on {self.resource!r} has reached its max_hold of {self._max_hold:g} s"))
        elif self._has_run_out():
            why = f": {self._renewal_error}" if self._renewal_error else ""
            self._lose(LeaseLost(f"the lease on {self.resource!r} was not renewed in time{why}"))
        return self._cause

    def _is_at_limit(self) -> bool:
        return native.now() >= self._limit

    def _has_run_out(self) -> bool:
        return self._grant.left() <= MARGIN

    def _is_lost(self) -> bool:
        return self._loss() is not None

    def _has_ended(self) -> bool:
        return self._released or self._is_lost()

    def _release(self) -> None:
        self._released = True
        self._notify()

    def _lose(self, cause: LeaseLost) -> None:
        if self._cause is None and not self._released and os.getpid() == self._pid:
            self._cause = cause
            self._notify()

    def _renewed(self, result: float | HighwaterError) -> None:
        if isinstance(result, LeaseLost):
            self._lose(result)
        elif isinstance(result, HighwaterError):
            self._renewal_error = result
        elif not self._loss():
            self._grant.expiry, self._renewal_error, self._late = result, None, False

    @abstractmethod
    def _notify(self) -> None:
        """Tell the holder of a loss or release, from any thread."""


class Lease(BaseLease):
    """A lease that is held for the duration of a `Client.hold` block. It has the events `lost` and `ended`."""

    def __init__(self, grant: Grant) -> None:
        """Only the client creates leases."""
        super().__init__(grant)
        self.lost: threading.Event = _Event(self._is_lost)
        """An event that is set if the lease is lost before the `with` block ends.

        To sleep, but wake up on a loss, call `lease.lost.wait(seconds)`.
        """
        self.ended: threading.Event = _Event(self._has_ended)
        """An event that is set when the lease is lost or the `with` block ends.

        Work that can outlive the block should watch this event.
        """

    def _notify(self) -> None:
        if self._cause:
            self.lost.set()
        self.ended.set()


class AsyncLease(BaseLease):
    """A lease from AsyncClient.hold. It has the same events as a Lease, and a loss also cancels the block."""

    def __init__(self, grant: Grant, loop: asyncio.AbstractEventLoop, on_loss: Callable[[], None]) -> None:
        """Only the client creates leases."""
        super().__init__(grant)
        self.lost: asyncio.Event = _AsyncEvent(self._is_lost)
        """An event that is set if the lease is lost before the `async with` block ends."""
        self.ended: asyncio.Event = _AsyncEvent(self._has_ended)
        """An event that is set when the lease is lost or the `async with` block ends.

        A task that can outlive the block should watch this event.
        """
        self._loop = loop
        # Keep only a weak reference, so that an `async with` block that was abandoned can be garbage collected.
        self._on_loss = weakref.ref(on_loss)

    def _notify(self) -> None:
        # Ignore the error of an event loop that is closed, because no task is left there to notify.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self.ended.set)
            if self._cause:
                self._loop.call_soon_threadsafe(self.lost.set)
                self._loop.call_soon_threadsafe(self._on_loss() or self.lost.set)


class _Computed:
    """An event whose state is computed from the clock, so it is correct even before the background thread sets it."""

    def __init__(self, condition: Callable[[], bool]) -> None:
        super().__init__()
        self._condition = condition

    def is_set(self) -> bool:
        return self._condition()


class _Event(_Computed, native.Event):
    pass


class _AsyncEvent(_Computed, asyncio.Event):
    pass
