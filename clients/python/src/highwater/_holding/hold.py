"""The life of one hold, from its request to its release."""

import asyncio
import contextlib
import logging
import math
import os
from collections.abc import Callable, Hashable
from dataclasses import replace
from functools import partial
from random import SystemRandom
from typing import Literal

from .._errors import BadRequest, GuardBusy, HighwaterError, LeaseHeld, LeaseLost, OutcomeUnknown, TooBusy, Unavailable
from .._system.background import Caller, Job, spawn
from .._system.native import now
from .._transport import api
from .._transport.http import Request
from .._transport.idempotency import new_key
from .._transport.policy import next_backoff
from .lease import BaseLease
from .lingering import Lingering, around_caller, end_shared, report_losses, settle
from .places import Ticket
from .renewer import DUE
from .runtime import Runtime
from .seal_attempt import LONGEST, SHORTEST, Attempt

# The timeout of a release after a cancellation or a loss, when the cluster may be unreachable.
CLEANUP_TIMEOUT = 3.0
CLOSED_TIMEOUT = 1.0  # the timeout of a release once the client is closed
PAUSE = 0.05  # the delay before queueing again, and between attempts at a busy guard


def finish(runtime: Runtime, lease: BaseLease) -> None:
    """Raise if a hold's block has ended normally, but its lease or its fenced writes have been lost."""
    try:
        lease.check()
    except LeaseLost as error:
        # Add a note that says whether a fenced block has committed. Use a new list instead of add_note, because the
        # error is a shallow copy that shares its notes with other copies.
        if lease._commit_note:
            error.__notes__ = [*getattr(error, "__notes__", ()), lease._commit_note]
        raise
    transactions, lease._claims.transactions = lease._claims.transactions, lease._claims.open()
    for each in transactions:
        if (loss := each.loss(lease.resource)) and loss[0] == logging.ERROR:
            raise BadRequest(loss[1])
    report_losses(runtime, lease, transactions)


class Hold[L: BaseLease]:
    """Acquires and releases the lease of one hold. Its coroutines run on the background thread.

    Call close after acquire, whatever the outcome. Calling close also cancels an acquire in progress.

    A grant that ends before the holder's code has run is no loss: the hold queues again for the time that is left.
    """

    def __init__(
        self, runtime: Runtime, request: Request[api.Grant], timeout: float, new_lease: Callable[[api.Grant], L],
        cluster: Hashable, targets: Callable[[], list[object]], replacing: int | None = None,
        max_hold: float = math.inf,
    ) -> None:
        """Prepare to acquire a lease or, if `cluster` is None, a reservation.

        An earlier hold's lease is kept after that hold has ended, while a transaction that presented it is still open.
        A new hold can reuse such a lease, but a reservation never does.
        """
        body = request.body or {}
        self._caller, self._own = Caller(), around_caller(request.name, body["holder"], targets)
        self._reserves = cluster is None
        self._has_min_hold = "min_hold_ms" in body
        # An earlier hold's lease is kept while a transaction that presented it is still open. This hold can reuse such
        # a lease if both holds have equal _terms: the same cluster, name and pool size. With min_hold, _terms is None
        # and no lease is reused, because a minimum hold must also keep the same holder out.
        self._terms = None if self._has_min_hold or cluster is None else (cluster, request.name, body.get("limit"))
        self._replacing = replacing  # the token of the reservation that the current request ends
        self._reservation, self._max_hold = replacing, max_hold
        self._runtime = runtime
        self._send = runtime.cluster.send
        self._request = request
        self._deadline = request.began + request.wait
        self._timeout = timeout
        self._new_lease = new_lease
        self._pid = os.getpid()
        self._task: asyncio.Task[L] | None = None
        self._ending, self._ended = asyncio.Lock(), False
        # Whether a request has been sent with the current idempotency key, and whether its outcome is known.
        self._key: Literal["unused", "unanswered", "answered"] = "unused"
        self._last_try = False  # whether the latest acquire began after the wait had run out, and so is the last
        self._granted_at = 0.0
        self._grant: api.Grant | None = None
        self._lease: L | None = None

    @property
    def inherited(self) -> bool:
        """Whether this process is a forked child, which must leave the lease to its parent."""
        return os.getpid() != self._pid

    @property
    def resource(self) -> str:
        """The granted resource, which for a pool is a slot. Before the grant, it is the requested name."""
        return self._grant.resource if self._grant else self._request.name

    def acquire(self, failure: Exception | None = None) -> Job[L]:
        """Start acquiring a lease on the background thread, and return the job to wait for.

        To try again after a granted lease has failed before the block began, as in a failed seal, pass that error as
        `failure`. If that lease had ended, the job acquires a new lease. Otherwise it raises `failure`.
        """
        return Job(self._acquire_or_explain(failure) if self._reservation else self._acquire(failure))

    def seal_attempt(self, task: asyncio.Task[object] | None = None) -> Attempt:
        """Return one attempt at a seal.

        Its time limit is what is left of the acquire's wait, up to LONGEST seconds. The limit is never below SHORTEST
        seconds or this hold's request timeout.
        """
        limit = max(min(self._left(), LONGEST), self._timeout, SHORTEST)
        return Attempt(self.resource, limit, self.close, lambda: self._runtime.closed, task)

    def pause_for(self, busy: GuardBusy) -> float:
        """Return the delay before a seal is tried again, or raise `busy` if no time is left for a retry."""
        pause: float = max(busy.problem.get("retry_after_ms", 0) / 1000, PAUSE)
        if now() + pause > max(self._deadline, self._granted_at + self._timeout):
            raise busy
        return pause

    def detach(self, lease: L) -> int:
        """Stop renewing the lease, and return its token. Call this instead of close, which would release it."""
        lease._release()
        return lease.token

    def close(self) -> Job[HighwaterError | None]:
        """End the lease for its holder, and release it now, or later if a transaction that presented it is open.

        The job's result is the release's error, if any.
        """
        healthy = self._lease is not None and not self._lease._is_lost()
        if self._lease:
            self._lease._release()
        return Job(self._end(self._timeout if healthy else CLEANUP_TIMEOUT))

    async def _acquire_or_explain(self, failure: Exception | None) -> L:
        """Acquire a lease that replaces a reservation.

        If the reservation's own minimum hold blocks the resource, raise BadRequest. LeaseHeld would wrongly tell the
        caller that another worker has the job.
        """
        try:
            return await self._acquire(failure)
        except LeaseHeld as refusal:
            if refusal.problem.get("reason") == "min-hold" and await self._is_kept_out_by_reservation():
                raise BadRequest(
                    f"replacing: the reservation of {self._request.name!r} has a minimum hold, which keeps its own job "
                    "out; give the minimum hold to the job instead"
                ) from refusal
            raise

    async def _is_kept_out_by_reservation(self) -> bool:
        try:
            await self._send(api.get(self._request.name), self._timeout)
        except HighwaterError as error:
            if error.code != "not-held":
                raise
            return (error.problem.get("reason"), error.problem.get("current_token")) == ("min-hold", self._reservation)
        return False

    async def _acquire(self, failure: Exception | None) -> L:
        self._task = asyncio.current_task()
        with self._runtime.call(cleanup=lambda: self._end(CLOSED_TIMEOUT)):
            if failure:
                unused = self._lease
                limit = unused._loss() if unused and unused._is_at_limit() else None
                if unused and unused._claims.open() or not (await self._discard() or limit):
                    raise failure
                # Do not acquire again if max_hold ran out before the block began: it would run out again.
                self._last_try |= bool(limit)
                failure = limit or failure
                await self._start_over(failure)
            elif earlier := await settle(self._request.name, self._runtime, self._terms, self._own):
                lease = self._receive(earlier._grant)
                lease._claims = earlier._claims
                return lease
            elif self._reserves:
                await end_shared(self._own)
            if not self._request.wait:
                return await self._obtain()
            # An acquire that replaces a reservation bypasses the client's limit on waiting acquires, because acquires
            # that wait for that very reservation may have filled the limit.
            if self._replacing and not failure:
                with contextlib.suppress(LeaseHeld, LeaseLost):
                    return await self._try(self._left())
            name = self._runtime, self._request.name, (self._request.body or {}).get("limit")
            with self._runtime.places.ticket(name) as ticket:
                return await self._wait_in_process(ticket) or await self._obtain()

    async def _wait_in_process(self, ticket: Ticket) -> L | None:
        """Wait until the process's limit on waiting acquires lets this acquire join the cluster's queue.

        Return None then, or when the time is up. `ticket` is the acquire's position in the process's own queue. While
        `ticket.polls` is true, also try the acquire at intervals without queueing, and return the lease if it is
        granted.
        """
        while not ticket.placed and self._left():
            if not ticket.polls:
                await ticket.changed(self._left())
            elif lease := await self._poll():
                return lease
            elif not ticket.placed:
                await ticket.changed(min(self._left(), self._runtime.places.poll_interval()))
        return None

    def _left(self) -> float:
        return max(self._deadline - now(), 0)

    async def _obtain(self) -> L:
        dropped, backoff = False, PAUSE
        while True:
            self._last_try = not self._left()
            try:
                return await self._try(self._left())
            except (LeaseHeld, TooBusy) as error:
                # LeaseHeld with time left means that a node has dropped the waiter because it was not resent in time,
                # so queue again. After a drop, also retry TooBusy: an overload that refused the resends can refuse the
                # new acquire too.
                dropped |= isinstance(error, LeaseHeld)
                if not dropped or self._left() < PAUSE:
                    raise
                await asyncio.sleep(min(backoff * SystemRandom().uniform(0.5, 1.5), self._left()))
                backoff = next_backoff(backoff)
            except LeaseLost as error:
                await self._start_over(error)

    async def _poll(self) -> L | None:
        with contextlib.suppress(LeaseHeld, LeaseLost, TooBusy, Unavailable):
            return await self._try(0, polling=True)
        return None

    async def _start_over(self, cause: Exception) -> None:
        if self._last_try:
            raise Unavailable(f"{self._request.name!r}: the lease ended before it could be used: {cause}") from cause
        await asyncio.sleep(min(PAUSE, self._left()))

    async def _try(self, wait: float, polling: bool = False) -> L:
        """Send one acquire request, and return its lease. Raise LeaseLost if the grant cannot be used."""
        if self._key == "answered":  # use a new idempotency key, or the cluster would replay its earlier response
            self._request, self._key = replace(self._request, key=new_key()), "unused"
            self._replacing = None
        request = self._request
        if request.wait:
            request = replace(request, kind="wait" if wait else "write", wait=wait, began=now())
        try:
            grant = await self._ask(request, self._timeout, polling, self._use_key)
        except (LeaseHeld, LeaseLost):
            self._key = "answered"
            raise
        self._key, self._grant = "answered", grant
        try:
            await self._extend(grant)
        except (LeaseLost, TooBusy, Unavailable) as error:
            await self._discard()
            raise LeaseLost(str(error)) from error
        return self._receive(grant)

    async def _ask(
        self, request: Request[api.Grant], timeout: float, polling: bool = False,
        on_start: Callable[[], None] | None = None,
    ) -> api.Grant:
        if not self._replacing:
            return await self._send(request, timeout, polling, on_start)
        result = await self._send(api.replace(request, self._replacing), timeout, polling, on_start)
        if isinstance(result, HighwaterError):
            raise result
        return result

    def _receive(self, grant: api.Grant) -> L:
        self._grant, self._lease, self._granted_at = grant, self._new_lease(grant), now()
        self._lease._max_hold, self._lease._limit = self._max_hold, self._granted_at + self._max_hold
        self._runtime.renewer.add(self._lease)
        return self._lease

    def _use_key(self) -> None:
        self._key = "unanswered"

    async def _extend(self, grant: api.Grant) -> None:
        """Renew a grant before the holder gets it, if a renewal is already due.

        The client counts the TTL from the start of the acquire's attempt, so a long wait uses the TTL up.
        """
        for _ in range(3):
            if grant.left() > DUE:
                break
            grant.expiry = await self._runtime.first_renewals.send(grant, self._timeout)

    async def _discard(self) -> bool:
        """Release an unused grant, and report whether it had already ended."""
        assert self._grant
        grant, ended = self._grant, self._lease is not None and self._lease._has_run_out()
        if self._lease:
            self._lease._release()
        try:
            await self._runtime.releases.send(grant, CLEANUP_TIMEOUT)
        except HighwaterError as error:
            ended |= isinstance(error, LeaseLost)
        self._grant = self._lease = None
        return ended

    async def _end(self, timeout: float) -> HighwaterError | None:
        """End the hold, only once. Both the holder and a closing client can call this."""
        async with self._ending:
            if self._ended:
                return None
            self._ended = True
            return await self._release(CLOSED_TIMEOUT if self._runtime.closed else timeout)

    async def _release(self, timeout: float) -> HighwaterError | None:
        if self._task is None:
            return None
        if self._task.cancel():
            await asyncio.wait([self._task])
        # Withdraw an interrupted acquire by repeating it and releasing any grant. With min_hold, the repeat could
        # itself be granted, and start a minimum hold that a release does not end. So such an acquire is withdrawn only
        # if it may be queued, where it would be granted later and start the minimum hold anyway.
        if self._key == "unanswered" and (self._task.cancelled() or self._runtime.closed):
            if self._has_min_hold and (self._replacing or not self._request.wait):
                return None
            return await self._withdraw(min(timeout, CLEANUP_TIMEOUT))
        if self._key == "unanswered" and isinstance(self._task.exception(), OutcomeUnknown) and not self._has_min_hold:
            # The acquire may have been granted, so withdraw it. Wait only briefly: after this timeout, the withdrawal
            # continues in the background.
            await asyncio.wait([spawn(self._withdraw(self._timeout))], timeout=CLOSED_TIMEOUT)
            return None
        # Mark the lease as released here too, because the acquire may have created it after `close` was called.
        if lease := self._lease:
            lease._release()
            if not lease._cause and not lease._has_run_out() and lease._claims.open():
                release = partial(self._release_grant, self._timeout)
                Lingering(self._runtime, lease, self._request.name, self._terms, self._caller, release)
                return None
        return await self._release_grant(timeout)

    async def _withdraw(self, timeout: float) -> HighwaterError | None:
        """Undo the acquire by repeating it without a wait.

        If the acquire is queued, that removes it from the queue. If it was granted, the response has the grant, which
        is then released.
        """
        with contextlib.suppress(HighwaterError):
            self._grant = await self._ask(replace(self._request, kind="release", wait=0), timeout)
        return await self._release_grant(timeout)

    async def _release_grant(self, timeout: float) -> HighwaterError | None:
        try:
            if self._grant:
                await self._runtime.releases.send(self._grant, timeout)
        except HighwaterError as error:
            return None if isinstance(error, LeaseLost) else error
        return None
