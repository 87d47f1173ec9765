"""Acquires a lease and seals it. Sealing commits a token at a guard, which rejects older tokens from then on."""

import asyncio
import inspect
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from functools import partial
from typing import Any

from . import dbapi
from ._errors import BadRequest, GuardBusy
from ._holding import proxy
from ._holding.hold import Hold
from ._holding.lease import BaseLease
from ._holding.seal_attempt import Attempt
from ._scope import AsyncScope, Scope
from .dbapi import _connection

Sealer = Callable[[BaseLease], Any]


def sealers(seal: object, asynchronous: bool) -> list[Sealer]:
    """Return a function that seals a lease for each target in `seal`. Call this before acquiring, to validate them."""
    return [_sealer(target, asynchronous) for target in _targets(seal)]


def connections(seal: object) -> list[object]:
    """Return the connections and sessions that a seal goes through. Engines, pools and functions are omitted."""
    found: list[object] = []
    for target in _targets(seal):
        if "sqlalchemy" in (packages := _packages(target)):
            from . import sqlalchemy
            found += sqlalchemy._connections(target)
        elif hasattr(target, "cursor") and "django" not in packages:
            found.append(target)
    return found


def _targets(seal: object) -> Sequence[object]:
    return seal if isinstance(seal, (list, tuple)) else [] if seal is None else [seal]


def _packages(target: object) -> set[str]:
    # Read __class__, because type() would give the class of a proxy instead of the object behind it.
    return {kind.__module__.partition(".")[0] for kind in target.__class__.__mro__}


async def acquire[L: BaseLease](hold: Hold[L], sealers: list[Sealer], task: asyncio.Task[Any] | None) -> L:
    """Acquire a lease, seal it with each sealer, and return it while it is still held.

    `task` is the caller's asyncio task. If it is None, this coroutine blocks instead of suspending.
    """
    failure, attempt = None, None
    while True:
        job, pending = hold.acquire(failure), sealers.copy()
        lease: Any = await job.wait() if task else job.result()
        try:
            lease.check()
            while pending:
                try:
                    with (attempt := hold.seal_attempt(task)).running():
                        async with attempt.cancelling():
                            await run(pending[0](lease), attempt, bool(task))
                    del pending[0]
                except GuardBusy as busy:
                    if attempt and attempt.is_final:
                        raise
                    await asyncio.sleep(hold.pause_for(busy)) if task else lease.lost.wait(hold.pause_for(busy))
                lease.check()
            lease._received = True
            return job.result()
        except Exception as error:
            if attempt and attempt.is_final:
                raise
            failure = error


async def run(result: Any, attempt: Attempt, asynchronous: bool) -> None:
    """Enter or await a seal function's result if necessary. A fenced block, for example, does nothing until entered."""
    attempt.is_empty_block = isinstance(result, (Scope, AsyncScope))
    if asynchronous and isinstance(result, AbstractAsyncContextManager):
        async with result:
            pass
    elif asynchronous and inspect.isawaitable(result):
        await result
    elif isinstance(result, AbstractContextManager):
        with result:
            pass
    elif inspect.isawaitable(result) or isinstance(result, AbstractAsyncContextManager):
        if inspect.iscoroutine(result):
            result.close()
        raise BadRequest("seal must be blocking for Client.hold; use AsyncClient for an asynchronous function")


def _sealer(target: Any, asynchronous: bool) -> Sealer:
    packages = _packages(target)
    if isinstance(target, str) and target.lower().startswith(("http://", "https://")):
        request = partial(proxy.seal, proxy.seal_url(target))
        return lambda lease: asyncio.to_thread(request, lease) if asynchronous else request(lease)
    if "sqlalchemy" in packages:
        from . import sqlalchemy
        sqlalchemy._check_seal(target)
        return partial(sqlalchemy._seal_async if asynchronous else sqlalchemy._seal, target)
    alias = getattr(target, "alias", None) if "django" in packages else target
    if isinstance(alias, str) and "django.db" in sys.modules:
        from . import django
        return django._sealer(alias, asynchronous)
    if "asyncpg" in packages or packages & {"psycopg", "psycopg_pool"} and hasattr(target.__class__, "__aenter__"):
        if not asynchronous:
            raise BadRequest(f"seal must be blocking for Client.hold, not {type(target).__name__}; use AsyncClient")
        return partial(dbapi._seal_async, target)
    if "psycopg_pool" in packages:
        return partial(dbapi._seal_pool, target)
    if hasattr(target, "cursor") and hasattr(target, "commit"):
        _connection.database_of(target)
        return partial(dbapi._seal, target)
    if not callable(target):
        raise BadRequest(
            "seal must be a driver's connection, a psycopg or asyncpg pool, a SQLAlchemy engine or session, a Django "
            "database alias, the URL of an HTTP guard, a function of the lease, or a list of those, "
            f"not {type(target).__name__}"
        )
    function: Sealer = target
    return function
