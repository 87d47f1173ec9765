"""The database transactions that have presented a lease. The lease is not released while any of them is open."""

import asyncio
import inspect
import logging
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal
from weakref import WeakSet

from .._system.background import Caller, Job, is_current_thread

# A transaction's outcome: empty while it is open, "decided" if the application knows how it ended, "closed" if its
# connection was closed without a commit, and "unknown" if the driver does not show whether it committed.
Fate = Literal["", "decided", "closed", "unknown"]
Wait = Callable[[Job[None]], object]  # blocks until a job that releases leases has finished
_LOSSES = {
    "closed": "were lost: their session or connection was closed without a commit",
    "unknown": "may be lost: their connection was closed, and its driver does not show whether it had committed",
}


class Transaction:
    """A database transaction that has presented a lease.

    `poll` returns the transaction's outcome, or "" while it is open. It runs on any thread, so it must not use the
    connection's socket.
    """

    database: object = None  # the database's identity, as its guard reports it
    # Identifies the transaction, as PostgreSQL's transaction ID does. A poll can miss the moment between two
    # transactions on one connection, so a later fenced block compares IDs to see whether it is in the same one.
    id: object = None
    wrote = False  # whether a fenced block has finished in the transaction
    # Whether this is a transaction that a test wraps around the code under test. That code's own commits do not end it,
    # so several holds can share it.
    is_shared = False
    needs_timer = False  # whether the driver can end the transaction unnoticed, so that a timer must poll it
    ended_by: Caller | None = None

    def __init__(self, connection: object, poll: Callable[[], Fate] = lambda: "", wait: Wait = Job.result) -> None:
        self.connection, self._poll, self._wait = connection, poll, wait
        self.targets = [connection]  # the connections and sessions through which the transaction is used
        # Reports whether the caller is inside the transaction, or returns None if that is unknown.
        self.is_current: Callable[[], bool | None] = lambda: None
        self.on_end: dict[object, Callable[[], object]] = {}
        # A callback for each lease that is kept past its hold because this transaction is open. When the transaction
        # ends, each callback starts the release of its lease.
        self.kept: set[Callable[[], asyncio.Task[None] | None]] = set()
        # The transaction's outcome, under the key "fate". The first thread to set the key decides the outcome.
        self._fate: dict[str, Fate] = {}
        self._pid = os.getpid()

    def is_open(self) -> bool:
        if not self._fate:
            try:
                fate = self._poll()
            except Exception:
                # A driver raises if its connection is closed, and cannot then say how the transaction ended.
                fate = "unknown"
            if fate:
                self.end(fate)
        return not self._fate

    def end(self, fate: Fate = "decided") -> None:
        self._fate.setdefault("fate", fate)
        with suppress(KeyError):
            while True:
                self.on_end.popitem()[1]()
        self._release()

    def _release(self) -> Job[None] | None:
        async def release() -> None:
            if tasks := {task for start in list(self.kept) if (task := start())}:
                await asyncio.wait(tasks)

        is_due = self._fate and self.kept and self._pid == os.getpid() and not sys.is_finalizing()
        return Job(release()) if is_due else None

    def wait_for_releases(self) -> None:
        """If the transaction has ended, wait for the release of the leases whose holds had ended while it was open."""
        # The garbage collector can close a connection on the background thread, which must not wait.
        if (job := self._release()) and not is_current_thread():
            self._wait(job)

    async def await_releases(self) -> None:
        if job := self._release():
            await job.complete()

    def loss(self, resource: str) -> tuple[int, str] | None:
        """Return a log level and a message if the transaction has ended and its fenced writes may be lost unnoticed."""
        if not self.wrote or (fate := self._fate.get("fate")) not in _LOSSES:
            return None
        return logging.ERROR if fate == "closed" else logging.WARNING, (
            f"the fenced writes for {resource!r} {_LOSSES[fate]}. In a transaction that the application began, a "
            "fenced block is a savepoint, and is not committed until the application commits"
        )

    def ends_with(self, owner: Any, **fates: Fate) -> Transaction:
        """Patch the methods of `owner`, a connection or session, so that this object notices the transaction's end.

        Each keyword names a method, and gives the transaction's outcome after a call of that method. An empty outcome
        means that the method does not always end the transaction.
        """
        for name, fate in fates.items():
            attributes = vars(owner)
            self.on_end[name] = partial(_restore, attributes, name, attributes.get(name))
            attributes[name] = self.intercepted(getattr(owner, name), fate)
        return self

    def intercepted(self, method: Callable[..., Any], fate: Fate) -> Callable[..., Any]:
        """Wrap a driver's method, such as commit, that can end the transaction.

        If it does, the wrapper waits for the release of the leases that were kept for the transaction.
        """
        @contextmanager
        def ending() -> Iterator[None]:
            # Record a close without a commit now: after the method has run, it would look like a rollback.
            if fate in _LOSSES and self.is_open():
                self.end(fate)
            try:
                yield
            finally:
                if fate:
                    self.end()
                if not self.is_open():
                    self.ended_by = Caller()
                    self.wait_for_releases()

        async def call(*args: Any, **options: Any) -> Any:
            try:
                with ending():
                    return await method(*args, **options)
            finally:
                await self.await_releases()

        return call if inspect.iscoroutinefunction(method) else ending()(method)


def _restore(attributes: dict[str, Any], name: str, previous: object) -> None:
    attributes.update({name: previous}) if previous else attributes.pop(name, None)


@dataclass
class Claims:
    """The transactions, databases and connections in which one lease's token has been presented.

    A hold that reuses an earlier hold's lease shares this object with it.
    """

    # The transactions that presented the token and are still open, or whose lost writes have not been reported.
    transactions: list[Transaction] = field(default_factory=list)
    # The transactions in which an earlier hold presented the token, and that were open when this hold reused the lease.
    inherited: list[Transaction] = field(default_factory=list)
    # Has a key for each database in which the lease's token has been committed. The value is the ID of the last such
    # transaction on PostgreSQL, and 0 in other databases.
    commits: dict[object, int] = field(default_factory=dict)
    # The MySQL connections and sessions through which the token has been committed.
    sealed_through: WeakSet[object] = field(default_factory=WeakSet)

    def open(self) -> list[Transaction]:
        return [each for each in self.transactions[:] if each.is_open()]

    def add(self, transaction: Transaction) -> None:
        for each in self.transactions[:]:
            if not each.is_open() and not each.loss(""):
                with suppress(ValueError):  # another thread has already removed the transaction
                    self.transactions.remove(each)
        if transaction not in self.transactions:
            self.transactions.append(transaction)
