"""Notes which attributes of a Session's objects are read, and what the database held when they were loaded.

SQLAlchemy keeps neither: it has no event for a read, and forgets the old value after a change in place. Only the
sessions that are used under a lease are tracked.
"""

import copy
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cached_property
from typing import Any
from weakref import WeakSet

from sqlalchemy import event, inspect
from sqlalchemy.orm.util import LoaderCriteriaOption

from .._system.native import tick


class Loads:
    """What is known of one Session."""

    user = 0  # identifies the task or thread of its last query
    refusal = ""  # why its queries cannot be recorded
    is_watched = False
    compared_at = 0  # the tick at which its last fenced block ended
    queries: list[tuple[Any, Any]] = []  # the latest with loader options, and their parameters
    on_read: Callable[[Any, str], None] | None = None  # during a fenced block

    @cached_property
    def lazy(self) -> WeakSet[Any]:
        """The states that have loaded a relationship lazily since the last of those queries."""
        return WeakSet()


class Tracked(dict[str, Any]):
    """Replaces an object's __dict__, through which SQLAlchemy reads and sets each attribute."""

    def __init__(self, state: Any, record: Loads, is_exact: bool) -> None:
        super().__init__(state.dict)
        self.state, self.loads, self.since = state, record, tick()
        self.is_exact = is_exact  # otherwise a value may have been changed in place before it was remembered
        self.compared_at = 0
        self.reads: dict[str, int] = {}  # the last tick of each
        self.stored: dict[str, Any] = {}
        self.remember(state.unmodified)

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (), None, None, iter(self.items())

    def __getitem__(self, key: str) -> Any:
        was_loaded = key in self
        self._read(key)  # which expires the object if its row is gone
        return getattr(self.state.obj(), key) if was_loaded and key not in self else super().__getitem__(key)

    def get(self, key: str, default: Any = None) -> Any:
        self._read(key)  # an assignment reads the old value in this way
        return super().get(key, default)

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(key, value)
        if key not in self.state.committed_state:  # it is loaded, not assigned
            self.reads.pop(key, None)
            self.remember([key])

    def _read(self, key: str) -> None:
        if key in self and key in self.state.manager:
            self.reads[key] = tick()
            if self.loads.on_read:
                self.loads.on_read(self.state, key)

    def remember(self, keys: Iterable[str]) -> None:
        """Take the current values for those of the database."""
        for key in keys:
            self.stored.pop(key, None)
            if key in self and key in self.state.mapper.column_attrs:
                with suppress(Exception):  # a value that cannot be copied stays unknown
                    value = super().__getitem__(key)
                    self.stored[key] = copy.deepcopy(value) if is_mutable(value) else value


def loads(session: Any) -> Loads:
    if "_highwater" not in session.__dict__:
        session._highwater = Loads()
    record: Loads = session._highwater
    return record


def track(session: Any) -> list[Tracked]:
    """Track all objects. SQLAlchemy must not be at work on them, because it would keep using the old dictionaries."""
    watch(session)
    return [_track(instance, loads(session), is_exact=False) for instance in session.identity_map.values()]


def watch(session: Any) -> None:
    """Track the objects with mutable values that the session loads from now on."""
    if not loads(session).is_watched:
        loads(session).is_watched = True
        event.listen(session, "loaded_as_persistent", _loaded)
        event.listen(session, "after_flush", _flushed)


def attached(state: Any, record: Loads) -> Tracked:
    """Remember the values of an object that is being attached. SQLAlchemy may hold its dictionary, so that stays."""
    if not state.expired and state.dict.keys().isdisjoint(state.manager):  # merge has yet to fetch and fill it
        return _track(state.obj(), record, is_exact=False)
    return Tracked(state, record, is_exact=False)


def _track(instance: Any, record: Loads, is_exact: bool) -> Tracked:
    if not isinstance(tracked := vars(instance), Tracked):
        state = inspect(instance)
        object.__setattr__(instance, "__dict__", tracked := Tracked(state, record, is_exact or state.expired))
    tracked.loads = record
    return tracked


def _loaded(session: Any, instance: Any) -> None:
    values, columns = vars(instance), inspect(instance).mapper.column_attrs
    if any(is_mutable(values.get(key)) for key in columns.keys()):
        _track(instance, loads(session), is_exact=True)


def _flushed(session: Any, _flush: object) -> None:
    for instance in session.dirty:
        if isinstance(tracked := vars(instance), Tracked):
            tracked.remember(tracked.state.committed_state)


def is_mutable(value: object) -> bool:
    """By convention, only an immutable type hashes its value."""
    method: object = type(value).__hash__
    return value is not None and method in (None, object.__hash__)


def only_criteria(options: Any) -> bool:
    """Report whether none of the loader options chooses how a relationship is filled."""
    return all(isinstance(option, LoaderCriteriaOption) for option in options)
