"""Fenced transactions in SQLAlchemy."""

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, closing, contextmanager, suppress
from functools import partial
from typing import Any

from sqlalchemy import event, text
from sqlalchemy.engine import Connection, Engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from . import _drivers, _identity_map, _statements
from ._block import Block, ended_inside, exclusive
from ._errors import BadRequest
from ._guard import Guard, Origin, guard_for
from ._lease import BaseLease
from ._scope import async_scope, scope

__all__ = ["fenced", "fenced_async"]


@scope
def fenced(target: Any, *leases: BaseLease) -> Iterator[None]:
    """Run the block in a transaction of a Session or Connection, presenting the leases' tokens first.

    Commits at the end or rolls back on an exception, including any work already pending on the target. A Session's
    objects are reloaded, and keep the changes that are not flushed yet.
    Raises StaleToken if the guard rejects a token, and otherwise LeaseLost if a lease has ended.
    """
    with _fenced(target, leases, asynchronous=False):
        yield


@async_scope
async def fenced_async(target: Any, *leases: BaseLease) -> AsyncIterator[None]:
    """Like fenced, for an AsyncSession or AsyncConnection."""
    if not hasattr(target, "run_sync"):
        raise BadRequest(f"target must be an AsyncSession or AsyncConnection, not {type(target).__name__}")
    stack = ExitStack()
    await target.run_sync(lambda blocking: stack.enter_context(_fenced(blocking, leases, asynchronous=True)))
    try:
        yield
    except BaseException as error:
        await target.run_sync(lambda _, cause: stack.__exit__(type(cause), cause, cause.__traceback__), error)
        raise
    await target.run_sync(lambda _: stack.close())


def _seal(target: Any, lease: BaseLease, asynchronous: bool = False) -> None:
    with ExitStack() as stack:
        if isinstance(target, (Engine, sessionmaker)):
            target = stack.enter_context(target.connect() if isinstance(target, Engine) else target())
        if _is_async(target):
            raise BadRequest(f"seal must be blocking for Client.hold, not {type(target).__name__}; use AsyncClient")
        if _is_in_outer_transaction(target):
            raise BadRequest("seal cannot commit in a transaction that the session did not begin; pass the engine")
        stack.enter_context(_fenced(target, [lease], asynchronous))


async def _seal_async(target: Any, lease: BaseLease) -> None:
    if not _is_async(target):
        return _seal(target, lease)
    if hasattr(target, "registry"):  # async_scoped_session
        target = target()
    async with AsyncExitStack() as stack:
        if not hasattr(target, "run_sync"):
            target = await stack.enter_async_context(target() if callable(target) else target.connect())
        await target.run_sync(_seal, lease, True)


def _is_async(target: Any) -> bool:
    """Importing SQLAlchemy's asyncio classes would require greenlet."""
    kind = target.class_ if isinstance(target, sessionmaker) else type(target)
    return any(base.__module__.startswith("sqlalchemy.ext.asyncio") for base in kind.__mro__)


@contextmanager
def _fenced(target: Any, leases: Sequence[BaseLease], asynchronous: bool) -> Iterator[None]:
    if isinstance(target, scoped_session):
        target = target()
    if not isinstance(target, (Session, Connection)):
        raise BadRequest(f"target must be a Session or Connection, not {type(target).__name__}")
    block, orm = Block(leases), isinstance(target, Session)
    with exclusive(target), block.explained(_disconnected), _transaction(target) as transaction, ExitStack() as stack:
        connection = target.connection() if orm else target
        commits = not _is_in_outer_transaction(target)
        stack.enter_context(block.presented(_guard(target, connection), commits=commits))
        stack.enter_context(_watching_commits(connection, block))
        if orm:
            stack.enter_context(_identity_map.reading_from(target, connection.engine))
            _identity_map.refresh(target, eagerly=asynchronous or not target.expire_on_commit)
        yield
        if not transaction.is_active:
            raise ended_inside()
        if orm:
            target.flush()


@contextmanager
def _transaction(target: Any) -> Iterator[Any]:
    transaction = target.get_transaction() or target.begin()
    try:
        yield transaction
        transaction.commit()
    except BaseException:
        if unfinished := target.get_transaction():
            with suppress(Exception):  # a broken connection must not hide the first error
                unfinished.rollback()
        raise


@contextmanager
def _watching_commits(connection: Any, block: Block) -> Iterator[None]:
    """A Session gives up its connection when it commits, so the guard cannot be asked afterwards."""
    def committing(_: object) -> None:
        if connection.dialect.name != "sqlite":  # its guard makes that commit fail
            block.committed_inside()

    event.listen(connection, "commit", committing)
    try:
        yield
    finally:
        event.remove(connection, "commit", committing)


def _guard(target: Any, connection: Any) -> Guard:
    def query(sql: str, parameters: tuple[Any, ...]) -> Sequence[Any]:
        named = {f"p{i}": value for i, value in enumerate(parameters)}
        result = connection.execute(text(sql % tuple(f":{name}" for name in named)), named)
        return result.returns_rows and result.first() or ()

    joined = connection.in_nested_transaction() or _is_in_outer_transaction(target)
    flushed = isinstance(target, Session) and _identity_map.has_flushed(target)
    origin = Origin(
        target, getattr(connection.connection, "driver_connection", None), joined=joined,
        has_work=flushed or _statements.has_work(connection), connect=partial(_second_connection, connection),
    )
    guard = guard_for(connection.dialect.name, query, origin)
    if connection.dialect.name == "postgresql" and getattr(connection.connection, "autocommit", False):
        raise BadRequest("target must not use the isolation level AUTOCOMMIT: a fenced block is one transaction")
    guard.configure(getattr(connection.connection, "in_transaction", False))  # sqlite3 begins at the first write
    return guard


@contextmanager
def _second_connection(connection: Any) -> Iterator[Any]:
    """Connect through a new pool, because the application's may be exhausted."""
    pool = connection.engine.pool.recreate()
    with ExitStack() as stack:
        stack.callback(pool.dispose)
        other = stack.enter_context(closing(pool.connect()))
        if other.driver_connection is connection.connection.driver_connection:
            raise BadRequest("the engine's creator must return a new connection; or commit before the fenced block")
        yield other


def _is_in_outer_transaction(target: Any) -> bool:
    """Report whether a Session is bound to a connection whose transaction it did not begin, and will not commit."""
    bind = getattr(target, "bind", None)
    if not isinstance(bind, Connection) or not bind.in_transaction():
        return False
    joined = getattr(target.get_transaction(), "_connections", {}).get(bind)
    return not joined or not joined[2] or joined[1] is not bind.get_transaction()


def _disconnected(error: BaseException) -> bool:
    return getattr(error, "connection_invalidated", False) or _drivers.is_ending_asyncpg_session(error)
