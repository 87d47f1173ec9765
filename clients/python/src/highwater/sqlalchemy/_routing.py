"""Chooses the database of a fenced block for a Session that has several."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any
from weakref import WeakSet

from sqlalchemy import MetaData, Table, inspect
from sqlalchemy.orm import Session, mapperlib

from .._errors import Refusal
from .._sql import private

_ANY_WRITE = Table("fenced", MetaData()).update()
_REMEDY = "open a Session on the engine of the guarded table for this block"
_guarded: WeakSet[Any] = WeakSet()  # the engines that are known to have a guard


def writer(session: Any, has_guard: Callable[[Any], bool]) -> Any:
    """Return the bind to present tokens on: the default bind, unless only another bind has a guard."""
    if type(session).get_bind is Session.get_bind and not private.table_binds(session) and session.bind:
        return session.bind
    default, binds = [], private.table_binds(session)
    with suppress(Exception):  # raised if the session has no default bind; `default` then stays empty
        default.append(_route(session, session.get_bind, None))
    if default and default[0].engine in _guarded:
        return default[0]
    for mapper in (mapper for registry in private.mapper_registries(mapperlib)() for mapper in registry.mappers):
        with suppress(Exception):  # skip a mapper for which the session has no bind
            binds.append(_route(session, session.get_bind, mapper))
    binds = list(dict.fromkeys(default + binds))
    if len(binds) > 1:
        found = []
        for bind in binds:
            if bind.engine in _guarded or _probe(session, bind, has_guard):
                _guarded.add(bind.engine)
                found.append(bind)
                if [bind] == default:
                    break
        binds = found or default
    if len(binds) != 1:
        raise Refusal(
            f"the session must have a default bind or one database with a guard, not {len(binds)}; {_REMEDY}",
        )
    return binds[0]


def _probe(session: Any, bind: Any, has_guard: Callable[[Any], bool]) -> bool:
    """Report whether the bind's database has a guard.

    A two-phase session asks on a separate connection. The query can take a snapshot before the tokens are presented,
    and MariaDB and MySQL cannot restart a two-phase transaction to drop that snapshot.
    """
    if session.twophase and bind is bind.engine and not has_joined(session, bind):
        with bind.connect() as connection:
            return has_guard(connection)
    return has_guard(session.connection(bind_arguments={"bind": bind}))


def has_joined(session: Any, bind: Any) -> bool:
    """Report whether the session's transaction has begun on the given engine or connection."""
    return bool(outer := session.get_transaction()) and bind in private.joined_connections(outer)


def _route(session: Any, get_bind: Any, mapper: Any, **options: Any) -> Any:
    """Return where the session would write."""
    table = mapper and inspect(mapper).local_table
    with private.as_if_flushing(session):
        return get_bind(mapper, clause=table.update() if hasattr(table, "update") else _ANY_WRITE, **options)


@contextmanager
def reading_from(session: Any, engine: Any) -> Iterator[None]:
    """Send a session's reads to `engine`, instead of a replica, for each table whose writes go to `engine`.

    This applies only to a session that routes its statements by overriding `get_bind`.
    """
    def get_bind(mapper: Any = None, clause: Any = None, **options: Any) -> Any:
        bind = None if getattr(clause, "is_dml", False) else _route(session, route, mapper, **options)
        return bind if bind and bind.engine is engine else route(mapper, clause=clause, **options)

    route = session.get_bind
    if is_routing := type(session).get_bind is not Session.get_bind and "get_bind" not in vars(session):
        session.get_bind = get_bind
    try:
        yield
    except Exception as error:
        if "fence unclaimed" in str(error) and (is_routing or private.table_binds(session)):
            error.add_note(f"The tokens were presented to {engine}. If the table is in another database, {_REMEDY}.")
        raise
    finally:
        if is_routing:
            del session.get_bind
