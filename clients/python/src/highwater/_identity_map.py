"""Keeps a SQLAlchemy Session from serving a fenced block out of its cache, or from a replica."""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from sqlalchemy import inspect, tuple_
from sqlalchemy.orm import Session, lazyload, selectinload, undefer

BATCH = 250  # objects per query


def refresh(session: Any, eagerly: bool) -> None:
    """Discard the loaded attributes of all objects, except those with changes that are not flushed yet.

    An expired attribute cannot be loaded under asyncio, or after the session is closed. `eagerly` reloads them now.
    """
    reload: defaultdict[tuple[Any, frozenset[str]], list[Any]] = defaultdict(list)
    for instance in list(session.identity_map.values()):
        state = inspect(instance)
        mapper, keys = state.mapper, state.unmodified - state.unloaded
        if state.modified and mapper.version_id_col is not None:  # the change was based on that version
            keys -= {mapper.get_property_by_column(mapper.version_id_col).key}
        if keys:
            session.expire(instance, keys)
            reload[mapper, frozenset(keys)].append(state.identity)
    if eagerly:
        with session.no_autoflush:
            for (mapper, loaded), identities in reload.items():
                _load(session, mapper, loaded, identities)


def _load(session: Any, mapper: Any, keys: frozenset[str], identities: list[Any]) -> None:
    """A query fills in the expired attributes of the objects that it finds."""
    options = [undefer(each.class_attribute) for each in mapper.column_attrs if each.key in keys]
    options += [(selectinload if each.key in keys else lazyload)(each.class_attribute) for each in mapper.relationships]
    if len(mapper.primary_key) == 1:
        key, identities = mapper.primary_key[0], [value for value, in identities]
    else:
        key = tuple_(*mapper.primary_key)
    for start in range(0, len(identities), BATCH):
        session.query(mapper).options(*options).filter(key.in_(identities[start:start + BATCH])).all()


def has_flushed(session: Any) -> bool:
    """Report whether the open transaction has written any object."""
    transaction = session.get_transaction()
    return any(getattr(transaction, name, None) for name in ("_new", "_dirty", "_deleted"))


@contextmanager
def reading_from(session: Any, engine: Any) -> Iterator[None]:
    """Make a routing session read from the engine whatever it would write there."""
    route = session.get_bind
    if type(session).get_bind is Session.get_bind or "get_bind" in vars(session):
        yield
        return

    def get_bind(mapper: Any = None, clause: Any = None, **options: Any) -> Any:
        table = mapper and inspect(mapper).local_table
        write = table.update() if hasattr(table, "update") else clause
        flushing, session._flushing = session._flushing, True  # SQLAlchemy's routing recipe tests this
        try:
            writer = route(mapper, clause=write, **options)
        finally:
            session._flushing = flushing
        return writer if writer.engine is engine else route(mapper, clause=clause, **options)

    session.get_bind = get_bind
    try:
        yield
    finally:
        del session.get_bind
