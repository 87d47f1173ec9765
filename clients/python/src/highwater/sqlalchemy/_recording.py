"""Records three facts that SQLAlchemy does not keep, and that a fenced block needs from before it starts.

They are whether the application began a transaction, which statements that has run, and which options its queries had.
The wrappers only take notes. They add no event listener, which would change how SQLAlchemy runs. In strict mode,
they are not installed.
"""

from bisect import bisect
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, wraps
from typing import Any
from weakref import WeakSet, ref

from sqlalchemy import orm
from sqlalchemy.engine import Connection
from sqlalchemy.orm import loading
from sqlalchemy.orm.util import LoaderCriteriaOption

from .. import _strict
from .._errors import Refusal
from .._holding.lease import held
from .._sql import private
from .._sql.history import History
from ._reads import notes, watch
from ._unrecorded import unknown_owner

_SERVERS = {"postgresql": False, "mysql": True, "mariadb": True}  # whether each is MySQL


class Loads:
    """What is known of one Session's queries."""

    refusal = ""  # why they cannot be recorded
    queries: list[tuple[Any, Any, Any]] = []  # the latest with loader options, with their parameters and schemas
    schemas: list[tuple[int, Any]] = [(0, None)]  # each change of the schema_translate_map, with the query's `runid`

    @cached_property
    def lazy(self) -> WeakSet[Any]:
        """The states that have loaded a relationship lazily since the last of `queries`."""
        return WeakSet()

    def schemas_of(self, state: Any) -> Any:
        """Return the schema_translate_map with which an object was loaded, if any."""
        return self.schemas[bisect(self.schemas, state.runid or 0, key=lambda change: change[0]) - 1][1]


def loads(session: Any) -> Loads:
    if "_highwater" not in session.__dict__:
        session._highwater = Loads()
    record: Loads = session._highwater
    return record


def only_criteria(options: Any) -> bool:
    """Report whether none of the loader options chooses how a relationship is filled."""
    return all(isinstance(option, LoaderCriteriaOption) for option in options)


def history(connection: Any) -> History:
    """Return the history of the open transaction, which is incomplete if it began before this module's import."""
    known: History | None = vars(connection).get("_highwater")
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
        # The origin is also BEGIN if a savepoint began the transaction.
        if _strict.ENABLED and transaction.origin is not orm.SessionTransactionOrigin.AUTOBEGIN:
            raise unknown_owner(target)
        return "_highwater_explicit" in vars(transaction)
    if not _strict.ENABLED and not history(target).explicit:
        return hasattr(transaction, "xid")  # a two-phase transaction
    for session in private.sessions():  # one that has lent its connection may have begun the transaction
        if (outer := session.get_transaction()) and (entry := (private.joined_connections(outer) or {}).get(target)):
            if entry[1] is transaction and entry[2]:
                return is_explicit(session)
            break
    if _strict.ENABLED and not hasattr(transaction, "xid"):
        raise unknown_owner(target)
    return True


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
    def instances(cursor: Any, context: Any) -> Any:
        result = method(cursor, context)  # it loads the objects only when the caller iterates
        if not isinstance(session := context.session, orm.Session):
            return result
        record = loads(session)
        if held:
            watch(session)
        if held and (state := context.refresh_state):
            notes(state).first_run = 0 if state.expired else notes(state).first_run or state.runid or -1
        options = getattr(getattr(cursor, "context", None), "execution_options", {})
        if (schemas := options.get("schema_translate_map")) != record.schemas[-1][1]:
            if len(record.schemas) == 1 or not session.identity_map:
                record.schemas = [(0, None)]
            record.schemas.append((context.runid, schemas and dict(schemas)))
        try:
            parent, loaders = private.query_origin(context)
            if parent:
                record.lazy.add(parent)
            elif loaders and not only_criteria(loaders) and not private.outer_query_path(context):
                record.queries = [*record.queries[-99:], (context.query, context.params, schemas)]
                record.lazy.clear()
        except Refusal as refusal:  # only a fenced block may fail for it
            record.refusal = str(refusal)
        return result

    return instances


if not _strict.ENABLED:
    setattr(Connection, "_highwater", None)
    with suppress(Refusal):  # then every transaction of a Connection is unknown
        private.wrap_autobegin(Connection, _autobegin)
        _wrap(Connection, "begin", _begin)
    _wrap(loading, "instances", _query)
    _wrap(orm.Session, "begin", _begin_session)
