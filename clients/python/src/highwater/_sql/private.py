"""Every use of a library's private attributes. No read has a default: a missing attribute raises Refusal."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from operator import attrgetter
from typing import Any

from .._errors import Refusal


def _reader(*paths: str) -> Callable[[Any], Any]:
    get = attrgetter(*paths)

    def read(owner: Any) -> Any:
        try:
            return get(owner)
        except AttributeError as error:
            raise Refusal(
                f"this version of the database library is not supported: {error}. Upgrade highwater, or install a "
                "version that docs/reference/tested.md lists"
            ) from None

    return read


# Private attributes of psycopg 3, asyncpg and PyMySQL
open_managers = _reader("_num_transactions")
asyncpg_transaction, asyncpg_state, asyncpg_managed = map(_reader, ("_top_xact", "_state.name", "_managed"))
asyncpg_transport, pymysql_socket = _reader("_transport"), _reader("_sock")
pymysql_was_closed = _reader("_closed")
# Private attributes of MariaDB's connector. Its public `socket` is not used, because that object closes the
# connection's descriptor when it is garbage collected.
mariadb_was_closed, mariadb_get_descriptor = _reader("_closed"), _reader("_get_socket")
# Private attributes of MySQL's connector
connector_pooled, connector_socket = _reader("_cnx"), _reader("_socket.sock")
# A private attribute of Django
test_state = _reader("_TestState")
# Private attributes of SQLAlchemy
entered_transaction = _reader("_trans_context_manager")  # the transaction that a `with` statement will end
# A session transaction's connections, each with its transaction and whether the session commits that transaction.
joined_connections = _reader("_connections")
is_flushing, mapper_registries = _reader("_flushing"), _reader("_all_registries")


def wrap_asyncpg_ends(transaction: Any, wrap: Callable[[Any], Any]) -> None:
    """Wrap the two methods through which an asyncpg transaction ends.

    The transaction has no __dict__, so it gets a subclass of its own.
    """
    kind, names = type(transaction), ("_Transaction__commit", "_Transaction__rollback")
    methods = {name: wrap(_reader(name)(kind)) for name in names}
    transaction.__class__ = type(kind.__name__, (kind,), {"__slots__": (), **methods})


def is_in_test_case(connection: Any) -> bool:
    """Report whether Django's connection is in the transaction of a TestCase."""
    return any(map(_reader("_from_testcase"), connection.atomic_blocks))


def is_unittest_running() -> bool:
    """Report whether a unittest runner has registered its result.

    An imported unittest module proves nothing, because libraries import it too.
    """
    return bool((signals := sys.modules.get("unittest.signals")) and _reader("_results")(signals))


def ending_methods(connection: Any) -> list[str]:
    """Return the names of the methods through which SQLAlchemy ends a Connection's transaction.

    SQLAlchemy's events cannot be used instead, because they fire before the transaction has ended.
    """
    names = ["_commit_impl", "_rollback_impl", "_commit_twophase_impl", "_rollback_twophase_impl"]
    _reader(*names)(connection)
    return names


def on_checkin(pooled: Any, callback: Callable[[Any], None]) -> None:
    """Call `callback` once with the DB-API connection, when SQLAlchemy's pool takes the connection back.

    The call comes after the pool's rollback, and before the connection is reused. SQLAlchemy uses the same private hook
    to reset an isolation level. A public event listener would have to be added to the application's whole pool.
    """
    # A connection that was detached from its pool has no pool record, and never returns to the pool.
    if record := _reader("_connection_record")(pooled):
        callbacks = _reader("finalize_callback")(record)
        if callback not in callbacks:
            callbacks.append(callback)


def sessions() -> list[Any]:
    references = _reader("_sessions")(sys.modules["sqlalchemy.orm.session"]).valuerefs()
    return [session for reference in references if (session := reference()) is not None]


def table_binds(session: Any) -> list[Any]:
    return list((session.binds if "binds" in vars(session) else _reader("_Session__binds")(session)).values())


@contextmanager
def as_if_flushing(session: Any) -> Iterator[None]:
    # Set the flag that SQLAlchemy's documented get_bind recipe tests to route a statement to the primary.
    flushing, session._flushing = is_flushing(session), True
    try:
        yield
    finally:
        session._flushing = flushing
