"""Every use of a library's private attributes. None has a default: if one is missing, the helper refuses."""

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
            raise Refusal(f"this version of the database library is not supported: {error}") from None

    return read


# psycopg 3 and asyncpg
open_managers = _reader("_num_transactions")
asyncpg_transaction, asyncpg_state, asyncpg_managed = map(_reader, ("_top_xact", "_state.name", "_managed"))
asyncpg_transport, pymysql_socket = _reader("_transport"), _reader("_sock")
pymysql_was_closed = _reader("_closed")
# Django
test_state = _reader("_TestState")
# SQLAlchemy
entered_transaction = _reader("_trans_context_manager")  # the one that a `with` statement will end
joined_connections = _reader("_connections")  # each with its transaction, and whether the session commits that
is_flushing, mapper_registries = _reader("_flushing"), _reader("_all_registries")
query_origin = _reader("load_options._lazy_loaded_from", "query._with_options")  # a lazy load's parent, and the options
outer_query_path, yield_per = _reader("compile_state.current_path.path"), _reader("_yield_per")


def wrap_asyncpg_ends(transaction: Any, wrap: Callable[[Any], Any]) -> None:
    """Wrap the two methods through which one transaction ends. It has no __dict__, so it gets its own class."""
    kind, names = type(transaction), ("_Transaction__commit", "_Transaction__rollback")
    methods = {name: wrap(_reader(name)(kind)) for name in names}
    transaction.__class__ = type(kind.__name__, (kind,), {"__slots__": (), **methods})


def is_in_test_case(connection: Any) -> bool:
    """Report whether Django's connection is in the transaction of a TestCase."""
    return any(map(_reader("_from_testcase"), connection.atomic_blocks))


def is_unittest_running() -> bool:
    """A runner registers its result. The import of unittest says nothing, because libraries import it too."""
    return bool((signals := sys.modules.get("unittest.signals")) and _reader("_results")(signals))


def ending_methods(connection: Any) -> list[str]:
    """Name the methods through which SQLAlchemy ends a Connection's transaction. Its events come before the end."""
    names = ["_commit_impl", "_rollback_impl", "_commit_twophase_impl", "_rollback_twophase_impl"]
    _reader(*names)(connection)
    return names


def on_checkin(pooled: Any, callback: Callable[[Any], None]) -> None:
    """Call back once with the DB-API connection, after its pool has rolled it back and before anybody else gets it.

    SQLAlchemy resets an isolation level in this way. A listener would change the pool, which strict mode must not.
    """
    if record := _reader("_connection_record")(pooled):  # a detached connection has none
        callbacks = _reader("finalize_callback")(record)
        if callback not in callbacks:
            callbacks.append(callback)


def flushed_states(transaction: Any) -> list[Any]:
    return [state for name in ("_new", "_dirty", "_deleted") for state in _reader(name)(transaction)]


def next_run() -> int:
    """Return a number above the `runid` of every object that has been loaded, and below those of later ones."""
    return int(_reader("_new_runid")(sys.modules["sqlalchemy.orm.loading"])())


@contextmanager
def translating(connection: Any, schemas: Any) -> Iterator[None]:
    """Set a Connection's schema_translate_map. `execution_options` could not remove it again."""
    options = _reader("_execution_options")(connection)
    connection._execution_options = options.union({"schema_translate_map": schemas})
    try:
        yield
    finally:
        connection._execution_options = options


def sessions() -> list[Any]:
    references = _reader("_sessions")(sys.modules["sqlalchemy.orm.session"]).valuerefs()
    return [session for reference in references if (session := reference()) is not None]


def table_binds(session: Any) -> list[Any]:
    return list((session.binds if "binds" in vars(session) else _reader("_Session__binds")(session)).values())


def wrap_autobegin(kind: Any, wrap: Callable[[Any], Any]) -> None:
    kind._autobegin = wrap(_reader("_autobegin")(kind))


def borrow_connections(scratch: Any, session: Any) -> None:
    """Let a second Session query on the first one's connections, without beginning or ending a transaction."""
    scratch.get_bind, scratch._connection_for_bind = session.get_bind, _reader("_connection_for_bind")(session)


@contextmanager
def as_if_flushing(session: Any) -> Iterator[None]:
    flushing, session._flushing = is_flushing(session), True  # SQLAlchemy's routing recipe tests this
    try:
        yield
    finally:
        session._flushing = flushing


def unconnected_copy(connection: Any) -> Any:
    """Copy the settings of a PyMySQL connection, but not its socket, or what a wrapper or pool has added."""
    kind = sys.modules["pymysql.connections"].Connection
    other = kind.__new__(kind)
    vars(other).update({name: value for name, value in vars(connection).items() if not hasattr(kind, name)})
    for name in "_sock", "_rfile", "_result":
        _reader(name)(connection)
        setattr(other, name, None)
    return other
