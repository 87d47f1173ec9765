"""Fenced transactions on a DB-API connection."""

import inspect
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Any

from ._block import Block, exclusive
from ._drivers import is_closed
from ._errors import BadRequest
from ._guard import Origin, guard_for
from ._lease import BaseLease
from ._scope import scope

__all__ = ["fenced"]

_DRIVERS = {"psycopg": "postgresql", "psycopg2": "postgresql", "pymysql": "mysql", "sqlite3": "sqlite"}


@scope
def fenced(connection: Any, *leases: BaseLease) -> Iterator[Any]:
    """Run the block in a transaction that presents the leases' tokens, and yield a cursor.

    Commits at the end or rolls back on an exception, including any work already pending on the connection. Inside
    psycopg's connection.transaction(), it uses a savepoint and leaves the commit to that block.
    Raises StaleToken if the guard rejects a token, and otherwise LeaseLost if a lease has ended.
    """
    database, block = _database(connection), Block(leases)

    def query(sql: str, parameters: tuple[Any, ...] = ()) -> Sequence[Any]:
        with closing(connection.cursor()) as cursor:
            if hasattr(connection, "row_factory"):  # the application's may suit only its own queries
                cursor.row_factory = None if database == "sqlite" else lambda _: tuple
            cursor.execute(sql.replace("%s", "?") if database == "sqlite" else sql, parameters)
            row = cursor.fetchone() if cursor.description or sql.startswith("SELECT") else None
            return list(row.values()) if isinstance(row, dict) else row or ()

    joins = _is_in_outer_block(connection)
    fresh = database == "mysql" and connection.get_autocommit()
    guard = guard_for(database, query, Origin(connection, connection, fresh=fresh, joined=joins))
    with exclusive(connection), block.explained(lambda _: is_closed(connection)):
        guard.configure(getattr(connection, "in_transaction", False))
        transaction = connection.transaction() if joins else _transaction(connection, database, query)
        with transaction, block.presented(guard, commits=not joins):
            try:
                with closing(connection.cursor()) as cursor:
                    yield cursor
            except Exception:  # anything else may have interrupted a statement, which leaves the connection unusable
                with suppress(Exception):  # must not hide the block's error
                    if not joins and guard.was_committed():
                        block.committed_inside()
                raise


def _seal(connection: Any, lease: BaseLease) -> None:
    if _is_in_outer_block(connection):
        raise BadRequest("seal cannot commit inside connection.transaction(); acquire the lease outside that block")
    with fenced(connection, lease):
        pass


def _is_in_outer_block(connection: Any) -> bool:
    return bool(getattr(connection, "_num_transactions", 0))


@contextmanager
def _transaction(connection: Any, database: str, execute: Callable[[str], object]) -> Iterator[None]:
    autocommit = connection.get_autocommit() if database == "mysql" else getattr(connection, "autocommit", 0) is True

    def end(verb: str) -> None:
        if autocommit:  # some drivers then ignore commit() and rollback()
            execute(verb)
        else:
            getattr(connection, verb)()

    needs_begin = not connection.in_transaction if database == "sqlite" else autocommit
    if needs_begin:
        execute("BEGIN")
    try:
        yield
        end("commit")
    except BaseException:
        with suppress(Exception):  # a broken connection must not hide the first error
            end("rollback")
        raise


def _database(connection: Any) -> str:
    if hasattr(connection, "commit") and not inspect.iscoroutinefunction(connection.commit):
        for kind in connection.__class__.__mro__:
            if database := _DRIVERS.get(kind.__module__.partition(".")[0]):
                return database
    raise BadRequest(
        f"connection must be a blocking connection of {', '.join(_DRIVERS)}, not {type(connection).__name__}"
    )
