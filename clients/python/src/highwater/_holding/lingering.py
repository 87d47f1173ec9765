"""Keeps a lease after its block has ended, until the transactions that presented it have ended too.

Otherwise the next holder would evict such a transaction, after the application has taken its writes for done.
"""

import asyncio
import atexit
import logging
import os
from collections.abc import Awaitable, Callable, Hashable
from functools import partial

from .._errors import HighwaterError, LeaseLost
from .._system.background import Job, spawn
from .._system.native import now
from .lease import BaseLease, Lease
from .runtime import Runtime
from .transaction import Transaction

LIMIT = 60.0  # seconds
MAX_POLL = 0.05


class Lingering:
    """It lives on the background thread. A hold whose `key` is equal can continue the lease, if there is a key."""

    def __init__(
        self, runtime: Runtime, ended: BaseLease, name: str, key: Hashable, caller: object,
        release: Callable[[], Awaitable[HighwaterError | None]],
    ) -> None:
        self._runtime, self._key, self._caller, self._release = runtime, key, caller, release
        self.lease = Lease(ended._grant)
        self.lease._claims, self.lease._received = ended._claims, True
        self._names, self._pid, self._continued = {name, ended.resource}, os.getpid(), False
        self._why, self._deadline = f"{LIMIT:.0f} s after the end of its hold", now() + LIMIT
        self._woken = asyncio.Event()
        runtime.renewer.add(self.lease)
        for name in self._names:
            _by_name.setdefault((self._pid, name), {})[self] = None
        self._task = spawn(self._run())

    async def _run(self) -> None:
        lease, delay, events, loop = self.lease, 0.001, self._runtime.events, asyncio.get_running_loop()
        while not self._continued and lease._claims.open() and now() < self._deadline:
            timer = loop.call_later(delay := min(1.5 * delay, MAX_POLL), self._woken.set)
            await self._woken.wait()
            self._woken.clear()
            timer.cancel()
        if not self._continued and lease._claims.open():
            message = (
                f"the lease on {lease.resource!r} is released although a transaction that presented it is still open "
                f"{self._why}. Its fenced writes are not committed, and the next holder can evict it"
            )
            lease._lose(LeaseLost(message))
            events.report(logging.ERROR, message)
        lease._release()
        if not self._continued and (error := await self._release()):
            events.report(logging.WARNING, f"cannot release {lease.resource!r}, so it will expire: {error}")
        for name in self._names:
            del _by_name[self._pid, name][self]
            if not _by_name[self._pid, name]:
                del _by_name[self._pid, name]

    def is_held_for(self, runtime: Runtime) -> bool:
        """Another client is a competitor, unless it replaces this one, as when each call creates its own."""
        lease, own = self.lease, self._runtime
        is_held = not lease._released and not lease._has_run_out() and (not lease._cause or own.closed)
        return is_held and (runtime is own or own.closed or own.is_abandoned)

    async def finish(self, why: str = "") -> None:
        """Wait for the release. With a reason, do not wait for the transactions."""
        if why:
            self._why, self._deadline = why, 0
        self._woken.set()
        await asyncio.shield(self._task)


_by_name: dict[tuple[int, str], dict[Lingering, None]] = {}  # by process, and by the name of the resource or its pool


def report_losses(runtime: Runtime, lease: BaseLease, transactions: list[Transaction]) -> None:
    """Report each transaction that ends without its fenced writes, now or later."""
    def report(transaction: Transaction) -> None:
        if loss := transaction.loss(lease.resource):
            runtime.events.report(*loss)

    for transaction in transactions:
        transaction.on_end[lease._grant.token] = partial(report, transaction)
        if not transaction.is_open():
            transaction.end()


async def settle(name: str, runtime: Runtime, key: Hashable = None, caller: object = None) -> BaseLease | None:
    """Release the name's leases whose transactions have just ended. Hand one over if the caller may continue it."""
    for each in list(_by_name.get((os.getpid(), name), ())):
        if each._continued:
            continue
        if not (transactions := each.lease._claims.open()):
            await each.finish()
        elif key and key == each._key and each.is_held_for(runtime):
            if caller == each._caller or all(transaction.shared for transaction in transactions):
                each._continued, each.lease._claims.inherited = True, transactions
                return each.lease
    return None


@atexit.register
def _exit() -> None:
    async def finish() -> None:
        await asyncio.gather(*(each.finish("at the exit of the process") for each in remaining))

    if remaining := {each for (pid, _), group in _by_name.copy().items() if pid == os.getpid() for each in list(group)}:
        Job(finish()).result()
        for each in remaining:
            each._runtime.events.log_reports()
