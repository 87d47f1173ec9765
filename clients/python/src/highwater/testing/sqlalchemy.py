"""Test data for guarded tables, for the fixtures and teardown of tests that use SQLAlchemy."""

import re
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack, suppress
from pathlib import Path
from typing import Any

from sqlalchemy import event
from sqlalchemy.engine import Connection, Engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from .._errors import BadRequest
from .._scope import async_scope, scope
from .._sql.suspension import Run, Suspension
from ..sqlalchemy import _entry, _has_guard, _is_async, _routing, _through_run_sync

__all__ = ["unguarded", "unguarded_async"]

_NAMES = {"postgresql": "SELECT current_database()", "sqlite": "SELECT file FROM pragma_database_list WHERE seq = 0"}


@scope
def unguarded(target: Any, *, forget_marks: bool = False) -> Iterator[Any]:
    """Run the block in a transaction that needs no token, and yield its Session or Connection.

    It commits at the end, or is a savepoint in a transaction that you began. Do not commit inside it.

    Args:
        target: A `Session` or `Connection`, or a `sessionmaker` or `Engine` to open one from.
        forget_marks: Also remove the guard's marks, except on MariaDB and MySQL, so that a later test can reuse an ID.

    Raises:
        BadRequest: Neither pytest nor unittest is running, or the database's name does not have the word "test".
    """
    with ExitStack() as stack:
        if isinstance(target, (Engine, sessionmaker)):
            target = stack.enter_context(target.connect() if isinstance(target, Engine) else target())
        target = target() if isinstance(target, scoped_session) else target
        if not isinstance(target, (Session, Connection)):
            raise BadRequest(f"target must be a blocking session, connection or engine, not {type(target).__name__}")

        def connect() -> Any:
            if not isinstance(target, Session):
                return target
            return target.connection(bind_arguments={"bind": _routing.writer(target, _has_guard)})

        def run(sql: str) -> list[Any]:
            result = connect().exec_driver_sql(sql, execution_options={"no_parameters": True})
            return list(result) if result.returns_rows else []

        explicit = _entry.is_explicit(target)
        transaction: Any = target.get_transaction() or target.begin()
        database = connect().dialect.name
        _require_test_database(database, run)
        if database == "sqlite" and not getattr(connect().connection.driver_connection, "in_transaction", True):
            run("BEGIN")  # outside a transaction, sqlite3 would commit the removal of the triggers at once
        transaction = target.begin_nested() if explicit else transaction

        def end() -> None:
            suspension.end()
            # Commit the current transaction, which differs from `transaction` if the block has itself committed.
            if not explicit and (current := target.get_transaction()):
                current.commit()

        stack.callback(lambda: _roll_back(transaction if transaction.is_active else None))
        suspension = Suspension(database, run, forget_marks)
        hook = connect(), "after_cursor_execute", lambda _connection, _cursor, sql, *_: suspension.ran(sql)
        event.listen(*hook)
        stack.callback(event.remove, *hook)
        try:
            yield target
            if isinstance(target, Session):
                target.flush()
        except BaseException:
            _roll_back(transaction if explicit else target.get_transaction())
            with suppress(Exception):  # must not hide the block's error
                end()
            raise
        end()
        if explicit and transaction.is_active:
            transaction.commit()


@async_scope
async def unguarded_async(target: Any, *, forget_marks: bool = False) -> AsyncIterator[Any]:
    """Like `unguarded`, for an `AsyncSession`, an `AsyncConnection`, an `async_sessionmaker` or an `AsyncEngine`."""
    if not _is_async(target):
        raise BadRequest(f"target must be asynchronous, not {type(target).__name__}; use unguarded")
    # Get the current session of an async_scoped_session.
    target = target() if hasattr(target, "registry") else target
    async with AsyncExitStack() as stack:
        if not hasattr(target, "run_sync"):
            target = await stack.enter_async_context(target() if callable(target) else target.connect())
        async with _through_run_sync(target, lambda blocking: unguarded(blocking, forget_marks=forget_marks)):
            yield target


def _roll_back(transaction: Any) -> None:
    if transaction:
        with suppress(Exception):  # a broken connection must not hide the first error
            transaction.rollback()


def _require_test_database(database: str, run: Run) -> None:
    if sys.modules.keys().isdisjoint(("pytest", "unittest")):
        raise BadRequest("unguarded must run under pytest or unittest")
    name = run(_NAMES.get(database, "SELECT DATABASE()"))[0][0] or ""
    if database == "sqlite" and (not name or Path(name).is_relative_to(Path(tempfile.gettempdir()).resolve())):
        return
    if not re.search(r"(?<![a-z])test(s|ing|db)?(?![a-z])", Path(name).name.lower()):
        raise BadRequest(f'target must be a database with the word "test" in its name, such as test_shop, not {name!r}')
