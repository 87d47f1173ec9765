"""Records three facts that SQLAlchemy does not keep, and that a fenced block needs from before it starts.

They are whether the application began a transaction, which statements that has run, and which queries had loader
options. The wrappers only take notes. They add no event listener, which would change how SQLAlchemy runs.
"""

from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from functools import wraps
from typing import Any
from weakref import ref

from sqlalchemy import orm
from sqlalchemy.engine import Connection

from .._errors import Refusal
from .._holding.lease import BaseLease
from .._sql import private
from .._sql.history import History
from .._system.background import caller
from ._tracking import loads, only_criteria, track, watch

_recent: ContextVar[tuple[ref[Any], ...]] = ContextVar("highwater sessions", default=())
_held: ContextVar[tuple[BaseLease, ...]] = ContextVar("highwater leases", default=())
_SERVERS = {"postgresql": False, "mysql": True, "mariadb": True}  # whether each is MySQL


def history(connection: Any) -> History:
    """Return the history of the open transaction, which is incomplete if it began before this module's import."""
    known: History | None = connection._highwater
    if known and known.transaction and known.transaction() is connection.get_transaction() is not None:
        return known
    return History(_SERVERS.get(connection.dialect.name, False), complete=False)


def is_explicit(target: Any) -> bool:
    """Report whether the application began the open transaction of a Session or Connection."""
    if (transaction := target.get_transaction()) is None:
        return False
    if target.in_nested_transaction() or private.entered_transaction(target):
        return True
    if isinstance(target, orm.Session):
        return "_highwater_explicit" in vars(transaction)  # its origin also says BEGIN if a savepoint began it
    if not history(target).explicit:
        return hasattr(transaction, "xid")  # a two-phase transaction
    for session in private.sessions():  # one that has lent its connection may have begun the transaction
        if (outer := session.get_transaction()) and (entry := (private.joined_connections(outer) or {}).get(target)):
            return is_explicit(session) or entry[1] is not transaction or not entry[2]
    return True


def holding(lease: BaseLease) -> None:
    """From now until the release, track the objects of the sessions that the caller uses."""
    _held.set((*(each for each in _held.get() if not each._released), lease))
    for session in (reference() for reference in _recent.get()):
        if session is not None and loads(session).user == id(caller()) and not private.is_flushing(session):
            track(session)


def _wrap(kind: Any, name: str, wrapper: Callable[[Any], Any]) -> None:
    setattr(kind, name, wraps(method := getattr(kind, name))(wrapper(method)))


def _begin(method: Any) -> Any:
    def begin(self: Any) -> Any:
        known, dialect = self._highwater, self.dialect
        if not known or known.transaction:  # otherwise it is beginning, and a hook runs SQL
            if self.in_transaction():
                return method(self)
            self._highwater = known = History(_SERVERS.get(dialect.name, False))
            if dialect.name in _SERVERS:
                known.complete = not dialect.dispatch.do_execute  # such a hook can send statements itself
                if not hasattr(dialect, "_highwater"):
                    type(dialect)._highwater = True
                    for name in "do_execute", "do_execute_no_params", "do_executemany":
                        _wrap(type(dialect), name, _execute)
        if (transaction := method(self)) is not None:
            known.transaction, known.explicit = ref(transaction), True
        return transaction

    return begin


def _autobegin(method: Any) -> Any:
    def autobegin(self: Any) -> None:
        method(self)
        if self._highwater:
            self._highwater.explicit = False

    return autobegin


def _execute(method: Any) -> Any:
    def execute(self: Any, cursor: Any, statement: str, *args: Any, **options: Any) -> Any:
        context = options.get("context") if options else args[-1] if args else None
        if (connection := getattr(context, "root_connection", None)) and connection._highwater:
            connection._highwater.add(statement, args[0] if args and args[0] is not context else None)
        return method(self, cursor, statement, *args, **options)

    return execute


def _begin_session(method: Any) -> Any:
    def begin(self: Any, *args: Any, **options: Any) -> Any:
        transaction = method(self, *args, **options)
        transaction._highwater_explicit = True  # a savepoint or a flush returns an inner one
        return transaction

    return begin


def _query(method: Any) -> Any:
    def create(self: Any, *args: Any, **options: Any) -> None:
        method(self, *args, **options)
        if not isinstance(session := self.session, orm.Session):
            return
        record, recent = loads(session), _recent.get()
        record.user = id(caller())
        if not recent or recent[0]() is not session:
            _recent.set((ref(session), *recent[:3]))
        if (held := _held.get()) and not record.is_watched and not all(lease._released for lease in held):
            watch(session)
        try:
            parent, loaders = private.query_origin(self)
            if parent:
                record.lazy.add(parent)
            elif loaders and not only_criteria(loaders) and not private.outer_query_path(self):
                record.queries = [*record.queries[-99:], (self.query, self.params)]
                record.lazy.clear()
        except Refusal as refusal:  # only a fenced block may fail for it
            record.refusal = str(refusal)

    return create


setattr(Connection, "_highwater", None)
with suppress(Refusal):  # then every transaction of a Connection is unknown
    private.wrap_autobegin(Connection, _autobegin)
    _wrap(Connection, "begin", _begin)
_wrap(orm.QueryContext, "__init__", _query)
_wrap(orm.Session, "begin", _begin_session)
