"""Keeps a lease after its block has ended, until the transactions that presented it have ended too.

Otherwise the next holder would evict such a transaction, whose writes the application believes to be complete.
"""

import asyncio
import atexit
import logging
import os
from collections.abc import Awaitable, Callable, Collection, Hashable
from functools import partial

from .._errors import HighwaterError, LeaseLost
from .._system.background import Caller, Job, spawn
from .lease import BaseLease, Lease
from .runtime import Runtime
from .transaction import Transaction

LIMIT = 60.0  # the most seconds for which a lease is kept after its block has ended
POLL = 0.01


class Lingering:
    """A lease that is still renewed after its block has ended, because a transaction that presented it is open.

    Use it on the background thread. `key` describes the hold's cluster, name and pool size. A later hold with an equal
    key can reuse the lease instead of acquiring, unless the key is None.
    """

    def __init__(
        self, runtime: Runtime, ended: BaseLease, name: str, key: Hashable, caller: Caller,
        release: Callable[[], Awaitable[HighwaterError | None]],
    ) -> None:
        self._runtime, self._key, self._caller, self._release = runtime, key, caller, release
        self.lease = Lease(ended._grant)
        self.lease._claims, self.lease._received = ended._claims, True
        self.lease._max_hold, self.lease._limit = ended._max_hold, ended._limit
        self._names, self._pid = {name, ended.resource}, os.getpid()
        self._transactions: set[Transaction] = set()
        self._task: asyncio.Task[None] | None = None
        self._timer = asyncio.get_running_loop().call_later(LIMIT, self.end, f"{LIMIT:.0f} s after the end of its hold")
        runtime.renewer.add(self.lease)
        for name in self._names:
            _by_name.setdefault((self._pid, name), set()).add(self)
        self.review()

    def review(self) -> asyncio.Task[None] | None:
        """Start the release if no transaction is open, and return its task, or None if it has not started.

        The end of each open transaction calls this method again.
        """
        if not self._task:
            self._transactions.update(self.lease._claims.transactions)
            for each in self._transactions:
                each.kept.add(self.review)
                if each.needs_timer:
                    _poll_until_end(each)
        return self._task if self.lease._claims.open() else self.end()

    def end(self, why: str = "") -> asyncio.Task[None]:
        self._task = self._task or spawn(self._run(why))
        return self._task

    async def _run(self, why: str) -> None:
        lease, events = self.lease, self._runtime.events
        if why and lease._claims.open():
            message = (
                f"the lease on {lease.resource!r} is released although a transaction that presented it is still open "
                f"{why}. Its fenced writes are not committed, and the next holder can evict it"
            )
            lease._lose(LeaseLost(message))
            events.report(logging.ERROR, message)
        lease._release()
        if error := await self._release():
            events.report(logging.WARNING, f"cannot release {lease.resource!r}, so it will expire: {error}")
        self.forget()

    def forget(self) -> None:
        self.lease._release()
        self._timer.cancel()
        for each in self._transactions:
            each.kept.discard(self.review)
        for name in self._names:
            _by_name[self._pid, name].remove(self)
            if not _by_name[self._pid, name]:
                del _by_name[self._pid, name]

    def is_held_for(self, runtime: Runtime) -> bool:
        """Report whether this lease is still held, and a new hold by the client of `runtime` may reuse it.

        A different client may reuse the lease only if the lease's own client is closed or garbage collected, as when
        the application creates a client for each call. Otherwise it must compete for the resource.
        """
        lease, own = self.lease, self._runtime
        is_held = not self._task and not lease._has_run_out() and (not lease._cause or own.closed)
        return is_held and (runtime is own or own.closed or own.is_abandoned)

    def encloses(self, holder: str, targets: Callable[[], list[object]]) -> bool:
        """Report whether the calling thread is inside an open transaction that has presented this lease.

        Except in a test's transaction, `holder` must also be the lease's holder. See `around_caller` for `targets`.
        """
        def is_inside(transaction: Transaction) -> bool:
            if (known := transaction.is_current()) is not None:
                return known
            if given := targets():
                return any(each in transaction.targets for each in given)
            return self._caller.is_current()

        is_same = holder == self.lease.holder
        return any(each.is_shared or is_same and is_inside(each) for each in self.lease._claims.open())


# The leases that are kept after their blocks, by process ID and by the name of the resource or its pool.
_by_name: dict[tuple[int, str], set[Lingering]] = {}
_polled: dict[int, set[Transaction]] = {}  # the transactions whose end is detected by polling, by process ID


def _poll_until_end(transaction: Transaction) -> None:
    """Poll a transaction whose driver can end it unnoticed. One timer serves all such transactions."""
    def poll() -> None:
        polled.difference_update([each for each in polled if not each.is_open() or not each.kept])
        if polled:
            loop.call_later(POLL, poll)

    polled, loop = _polled.setdefault(os.getpid(), set()), asyncio.get_running_loop()
    if not polled:
        loop.call_later(POLL, poll)
    polled.add(transaction)


def report_losses(runtime: Runtime, lease: BaseLease, transactions: list[Transaction]) -> None:
    """Report each of `transactions` whose fenced writes may be lost, because its connection or session was closed.

    A transaction that has already ended is checked at once, and an open transaction when it ends.
    """
    def report(transaction: Transaction) -> None:
        if loss := transaction.loss(lease.resource):
            runtime.events.report(*loss)

    for transaction in transactions:
        transaction.on_end[lease._grant.token] = partial(report, transaction)
        if not transaction.is_open():
            transaction.end()


def around_caller(name: str, holder: str, targets: Callable[[], list[object]]) -> list[Lingering]:
    """Return the leases on `name` that outlive their blocks because the caller's own transaction is still open.

    Call this on the caller's thread. A transaction counts as the caller's by the first rule that applies:

    - With Django, the framework says whether it is the current transaction.
    - If `targets` returns connections or sessions (those passed as `seal`), the transaction must be on one of them.
    - Otherwise the caller must be the task or thread that held the lease. A fenced block later checks that it runs in
      that transaction.
    """
    return [each for each in list(_by_name.get((os.getpid(), name), ())) if each.encloses(holder, targets)]


async def settle(name: str, runtime: Runtime, key: Hashable = None, own: Collection[Lingering] = ()) -> Lease | None:
    """Before a new hold on `name`, release or reuse the leases that earlier holds have kept for open transactions.

    Release the leases whose transactions have ended. `own` has the leases that the caller's own transaction keeps.
    Return one of those for the new hold to reuse, if it is still held and was acquired with an equal `key`, which
    describes a hold's cluster, name and pool size.
    """
    for each in list(_by_name.get((os.getpid(), name), ())):
        # Skip a lease that was removed while this loop awaited another lease's release.
        if each not in _by_name.get((os.getpid(), name), ()):
            continue
        if release := each.review():
            await asyncio.shield(release)
        elif each in own and key and key == each._key and each.is_held_for(runtime):
            each.forget()
            each.lease._claims.inherited = each.lease._claims.open()
            return each.lease
    return None


async def end_shared(own: Collection[Lingering]) -> None:
    """Release the leases in `own` that are kept only because a test's enclosing transaction is still open.

    `own` has the leases that the caller's transaction keeps after their blocks. Call this before acquiring a
    reservation, which cannot reuse a kept lease, and would find the resource held.
    """
    for each in own:
        is_kept = each in _by_name.get((os.getpid(), each.lease.resource), ())
        if is_kept and all(transaction.is_shared for transaction in each.lease._claims.open()):
            await asyncio.shield(each.end())


@atexit.register
def _exit() -> None:
    async def finish() -> None:
        await asyncio.gather(*(each.end("at the exit of the process") for each in remaining()))

    def remaining() -> set[Lingering]:
        return {each for (pid, _), group in _by_name.copy().items() if pid == os.getpid() for each in list(group)}

    if kept := remaining():
        Job(finish()).result()
        for each in kept:
            each._runtime.events.log_reports()
