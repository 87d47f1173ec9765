"""Reads what the database holds for a Session's objects, bypassing the session's cache and hooks."""

import json
import pickle
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, suppress
from datetime import datetime
from decimal import ROUND_HALF_UP, Decimal
from typing import Any

from sqlalchemy import inspect, select, tuple_
from sqlalchemy.orm import Session, aliased, lazyload, selectinload

from .._sql import private
from .._sql.history import can_repeat
from ._recording import loads, only_criteria

BATCH = 250  # objects per query
_NEVER_LOADED = "dynamic", "write_only", "noload", None


def columns(session: Any, states: list[Any]) -> dict[Any, dict[str, Any] | None]:
    """Return the stored value of each loaded column, by state, or None if the row is gone."""
    found: dict[Any, dict[str, Any] | None] = {}
    for mapper in {state.mapper for state in states}:
        alike = [state for state in states if state.mapper is mapper]
        keys = [
            prop.key for prop in mapper.column_attrs
            if ("query_expression", True) not in prop.strategy_key and any(prop.key in state.dict for state in alike)
        ]
        alike = [state for state in alike if not state.dict.keys().isdisjoint(keys)]
        query = select(*_key(mapper, mapper.class_), *(getattr(mapper.class_, key).label(None) for key in keys))
        rows = dict(_rows(session, mapper, alike, query))
        for state in alike:
            # The database can return a key in another form than the application gave it, such as 7 for "7".
            row = rows.get(state.identity) or next((row for _, row in _rows(session, mapper, [state], query)), None)
            found[state] = {key: value for key, value in zip(keys, row) if key in state.dict} if row else None
    return found


def members(session: Any, prop: Any, states: list[Any]) -> dict[Any, set[Any]]:
    """Return the identity keys in a relationship, by the identity of each state. They must have the same criteria."""
    mapper, target, found = states[0].mapper, prop.entity.entity, defaultdict(set)
    if prop.mapper.common_parent(mapper) and not prop.entity.is_aliased_class:
        target = aliased(prop.mapper, flat=True)
    query = select(*_key(mapper, mapper.class_), *_key(prop.mapper, target)).select_from(mapper)
    query = query.join(target, getattr(mapper.class_, prop.key)).options(*criteria(states[0]))
    for parent, member in _rows(session, mapper, states, query):
        found[parent].add(prop.mapper.identity_key_from_primary_key(member))
    return found


def filtered_members(session: Any) -> dict[Any, list[set[Any]]]:
    """Repeat the queries that had loader options, and return the members that they give each collection now."""
    found = defaultdict(list)
    for statement, parameters, schemas in loads(session).queries:
        if can_repeat(str(statement.compile(bind=session.get_bind(clause=statement)))):
            with closing(Session()) as scratch:
                private.borrow_connections(scratch, session)
                options = {"schema_translate_map": schemas} if schemas else {}
                result = scratch.execute(statement, parameters, execution_options=options)
                rows = list(result if private.yield_per(result) else result.unique(id))
                for state in scratch.identity_map.all_states() if rows else ():
                    for prop in relationships(state):
                        found[state.key, prop.key].append(set(loaded_members(state, prop)))
    return found


def reload(session: Any, state: Any, prop: Any) -> None:
    """A query fills in the expired attributes of the object that it finds, which asyncio could not do later."""
    session.expire(state.obj(), [prop.key])
    options = [
        (selectinload if each is prop else lazyload)(each.class_attribute) for each in state.mapper.relationships
        if each.lazy not in _NEVER_LOADED
    ]
    session.query(state.mapper).options(*criteria(state), *options).filter(_among(state.mapper, [state])).all()


def criteria(state: Any) -> tuple[Any, ...]:
    return tuple(option for option in state.load_options if only_criteria([option]))


def relationships(state: Any) -> list[Any]:
    return [prop for prop in state.mapper.relationships if prop.key in state.dict and prop.lazy not in _NEVER_LOADED]


def loaded_members(state: Any, prop: Any) -> dict[Any, Any]:
    """Return the states that a relationship had before its pending changes, by identity key."""
    states = [inspect(member) for member in state.attrs[prop.key].history.non_added() if member is not None]
    return {member.key: member for member in states if member.persistent or member.deleted}


def same(kind: Any, loaded: Any, stored: Any) -> bool:
    """Equality fails for NaN, for arrays, and for objects that do not define it."""
    for test in (
        lambda: kind.compare_values(loaded, stored), lambda: _as_stored(kind, loaded, stored) == stored,
        lambda: pickle.dumps(loaded) == pickle.dumps(stored),
    ):
        with suppress(Exception):
            if test():
                return True
    return False


def _as_stored(kind: Any, value: Any, stored: Any) -> Any:
    """Convert a value as its column does. After a flush, an object still has what the application assigned."""
    if isinstance(stored, (dict, list)):
        return json.loads(json.dumps(value))
    if isinstance(stored, Decimal):
        exact = Decimal(str(value))
        return exact if kind.scale is None else exact.quantize(Decimal(10) ** -kind.scale, ROUND_HALF_UP)
    if isinstance(stored, datetime):
        zone = stored.tzinfo and (value.tzinfo or stored.tzinfo)
        return value.replace(tzinfo=zone, microsecond=stored.microsecond and value.microsecond)
    return type(stored)(value) if isinstance(value, str) and type(stored) is not bool else value


def _rows(session: Any, mapper: Any, states: list[Any], query: Any) -> Iterator[tuple[Any, tuple[Any, ...]]]:
    """Yield the identity and the other values of each row."""
    for start in range(0, len(states), BATCH):
        connection, width = session.connection(bind_arguments={"mapper": mapper}), len(mapper.primary_key)
        for row in connection.execute(query.where(_among(mapper, states[start:start + BATCH]))):
            yield tuple(row[:width]), tuple(row[width:])


def _key(mapper: Any, entity: Any) -> list[Any]:
    return [getattr(entity, mapper.get_property_by_column(column).key) for column in mapper.primary_key]


def _among(mapper: Any, states: list[Any]) -> Any:
    if len(key := _key(mapper, mapper.class_)) == 1:
        return key[0].in_([state.identity[0] for state in states])
    return tuple_(*key).in_([state.identity for state in states])
