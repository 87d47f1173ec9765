"""Notes which attributes are read while the process holds a lease. It changes no object, and replaces no part of one.

Two correct programs look like a lost update by the time of their block, and only their reads tell them apart:

- One changes a JSON value in place under its lease. SQLAlchemy keeps no original to compare with the database.
- One seals on another connection, and does not read its older objects until the block has reloaded them.

A session that has had a block, or has run a query under a lease, also keeps the originals of the mutable values that it
loads or writes.
"""

import pickle
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial, wraps
from typing import Any, NamedTuple

from sqlalchemy import event
from sqlalchemy.orm import Mapper, Session, attributes
from sqlalchemy.sql import ClauseElement

from .._errors import Refusal
from .._holding.lease import BaseLease, held
from .._sql import private
from .._system.native import tick


class Original(NamedTuple):
    value: object  # the attribute's, which may have been changed in place since
    stored: Callable[[], Any]  # returns what the database held for it
    is_exact: bool  # otherwise that is only what the value was at its first read under a lease


class Notes:
    """What is known of one object."""

    compared_at = 0  # a tick
    first_run = 0  # the query that loaded it, if a later one has loaded only some attributes

    def __init__(self) -> None:
        self.read_at: dict[str, int] = {}
        self.originals: dict[str, Original] = {}
        self.refusals: dict[str, tuple[object, Refusal]] = {}  # the values that the running block must not use


def notes(state: Any) -> Notes:
    found: Notes = vars(state).get("_highwater") or vars(state).setdefault("_highwater", Notes())
    return found


def holding(lease: BaseLease) -> None:
    start()
    with suppress(Refusal):  # only a fenced block may fail for it
        lease._sealed_run = private.next_run()


def start() -> None:
    """This waits for the first lease, so that a process without one does not pay for it."""
    if hasattr(get := attributes.InstrumentedAttribute.__get__, "_highwater"):
        return

    @wraps(get)
    def read(self: Any, instance: Any, owner: Any = None) -> Any:
        value = get(self, instance, owner)
        if held and instance is not None:
            _note(instance, self.key, value)
        return value

    setattr(read, "_highwater", True)
    setattr(attributes.InstrumentedAttribute, "__get__", read)
    event.listen(Mapper, "refresh", _refreshed, raw=True)
    event.listen(Session, "loaded_as_persistent", _loaded, raw=True)
    event.listen(Session, "after_flush", _flushed)


def _note(instance: Any, key: str, value: Any) -> None:
    try:
        if not (state := attributes.instance_state(instance)).key:
            return
    except AttributeError:  # the application has filled the object's __dict__ itself
        return
    known = notes(state)
    if key in known.refusals:
        outdated, refusal = known.refusals[key]
        if value is outdated or key in state.committed_state:
            raise refusal
        del known.refusals[key]  # the block has loaded it again
    known.read_at[key] = tick()
    if not is_mutable(value) or key in known.originals and known.originals[key].value is value:
        return
    if key in state.mapper.column_attrs and key not in state.committed_state:
        known.originals[key] = _copy(value, is_exact=False)


def _copy(value: Any, is_exact: bool) -> Original:
    with suppress(Exception):
        # A Mutable refers to its object, so a copy of it could mark that object as changed.
        plain = next((kind(value) for kind in (dict, list, set) if isinstance(value, kind)), value)
        return Original(value, partial(pickle.loads, pickle.dumps(plain)), is_exact)
    return Original(value, object, False)  # equal to nothing


def watch(session: Any) -> None:
    start()  # a testing client's rival has a lease without a hold
    session._highwater_watched = True


def _loaded(session: Any, state: Any) -> None:
    if hasattr(session, "_highwater_watched"):
        _keep(state, state.dict)


def _flushed(session: Any, _flush: object) -> None:
    if hasattr(session, "_highwater_watched"):
        for state in map(attributes.instance_state, session.dirty):
            _keep(state, state.committed_state)


def _refreshed(state: Any, _context: object, keys: Iterable[str] | None) -> None:
    """An outdated original would hide a rival's write that restores it."""
    if "_highwater" in vars(state) or hasattr(state.session, "_highwater_watched"):
        _keep(state, state.dict if keys is None else keys)


def _keep(state: Any, keys: Iterable[str]) -> None:
    """Take the values of these attributes for those of the database."""
    for key in filter(state.mapper.column_attrs.__contains__, keys):
        if is_mutable(value := state.dict.get(key)) and not isinstance(value, ClauseElement):
            notes(state).originals[key] = _copy(value, is_exact=True)
        elif "_highwater" in vars(state):
            notes(state).originals.pop(key, None)


def is_mutable(value: object) -> bool:
    """By convention, only an immutable type hashes its value."""
    method: object = type(value).__hash__
    return value is not None and method in (None, object.__hash__)


if held:
    start()
