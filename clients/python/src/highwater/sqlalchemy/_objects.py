"""Keeps a fenced block from working with the outdated objects of a Session.

What equals the database is never touched. What differs is reloaded, unless that could undo the application's own
doing. Only an attribute that the block goes on to use can make it fail.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import cache, cached_property, partial
from typing import Any

from sqlalchemy import event, inspect
from sqlalchemy.orm.interfaces import MANYTOONE

from .._errors import Refusal
from .._holding.lease import BaseLease
from .._sql import private
from .._sql.guard import Guard
from .._system.background import complete
from .._system.events import log
from .._system.native import tick
from . import _stored
from ._tracking import Tracked, attached, is_mutable, loads, only_criteria, track

FEW = 32  # with more objects, a session's later blocks compare only those that are used
_EAGER = "joined", "selectin", "subquery", "immediate", False
_CONFLICT = "has a pending change, but has also changed in the database"
_PAST_SEAL = "predates the seal, and may have been read since although it was outdated"
_REPLACED = "%s.%s differed from the database and was reloaded, which drops a change in place from before the lease"
_DETACHED = "was outdated when the object was attached to the session"
_IN_PLACE = "may have been changed in place since it was loaded, and may also have changed in the database"


class Objects:
    """The objects of a Session that were loaded before one fenced block. The block must have claimed its leases."""

    def __init__(self, session: Any, connection: Any, guard: Guard, leases: Sequence[BaseLease], sealing: bool) -> None:
        self._session, self._connection, self._loads = session, connection, loads(session)
        self._is_guarded = cache(lambda mapper: any(complete(guard.guards(t.name)) is not False for t in mapper.tables))
        self._sealing, self._sealed_at = sealing, max(lease._sealed_at for lease in leases)
        self._old: dict[Any, Tracked] = {}
        self._attached: set[Any] = set()  # those that were detached until the block added or merged them
        self._compared: set[tuple[Any, str]] = set()  # each collection; "" stands for all other attributes
        self._outdated: defaultdict[Any, set[str]] = defaultdict(set)
        self._unreadable: dict[tuple[Any, str], Refusal] = {}
        self._unwritable: dict[tuple[Any, str], Refusal] = {}
        self._hidden: dict[tuple[Any, str], tuple[Any, Any]] = {}  # the application's value, and the one shown instead
        self._unchecked: defaultdict[Any, set[str]] = defaultdict(set)  # read under asyncio, which cannot query then
        self._written: defaultdict[Any, set[str]] = defaultdict(set)
        self._repairs: list[Callable[[], object]] = []
        self._is_busy = False

    def enter(self) -> None:
        """Reload what is outdated, or raise Refusal and change nothing."""
        if self._loads.refusal:
            raise Refusal(self._loads.refusal)
        old = self._old = {each.state: each for each in track(self._session) if not each.state.expired or each.stored}
        since = self._loads.compared_at
        self._compare({
            state: list(each) for state, each in old.items()
            if len(old) <= FEW or not since or state.modified or max(each.reads.values(), default=0) > since
        })

    @contextmanager
    def watching(self) -> Iterator[None]:
        with ExitStack() as stack:
            hooks: list[tuple[Any, str, Callable[..., None]]] = [
                (self._session, "before_flush", lambda *_: self._flushing()),
                (self._session, "detached_to_persistent", lambda _, instance: self._attach(inspect(instance))),
            ]
            if self._old:
                hooks.append((self._connection, "before_execute", lambda *_: self._check()))
            for hook in hooks:
                event.listen(*hook)
                stack.callback(event.remove, *hook)
            self._loads.on_read = self._read
            try:
                yield
            finally:
                self._loads.on_read, self._loads.compared_at = None, tick()
                for (state, key), (own, shown) in self._hidden.items():
                    if dict.get(state.dict, key) is shown and key not in state.committed_state:
                        dict.__setitem__(state.dict, key, own)

    def finish(self, outlive: bool) -> None:
        """Call this after the last flush. A database can store another value than it was given, so read that back."""
        self._check()
        self._loads.on_read = None
        written = [state for state in self._written if outlive and state.persistent]
        for state, row in _stored.columns(self._session, written).items():
            self._old[state].stored.update({key: row[key] for key in self._written[state] if row and key in row})

    def _attach(self, state: Any) -> None:
        """The reads of such an object are unknown, so it is compared when it is written."""
        if state not in self._old:
            self._old[state] = attached(state, self._loads)
            self._attached.add(state)

    def _read(self, state: Any, key: str) -> None:
        if self._is_busy or state not in self._old or state in self._attached or private.is_flushing(self._session):
            return
        if self._connection.dialect.is_async and (state, _part(state, key)) not in self._compared:
            self._unchecked[state].add(key)
        elif (state, _part(state, key)) not in self._compared:
            self._compare({state: [key]})
        if (state, key) in self._unreadable:
            raise self._unreadable[state, key]

    def _check(self) -> None:
        if self._unchecked and not self._is_busy:
            used, self._unchecked = self._unchecked, defaultdict(set)
            self._compare(used)
            for state, key in ((state, key) for state in used for key in used[state]):
                if key in self._outdated[state] or (state, key) in self._unreadable:
                    raise _unsure(state, key, "was outdated when the fenced block read it")

    def _flushing(self) -> None:
        self._check()
        changes = {state: set(state.committed_state) for state in map(inspect, self._session.dirty)}
        self._compare(changes := {state: keys for state, keys in changes.items() if state in self._old})
        for state, key in ((state, key) for state in changes for key in changes[state]):
            self._written[state].add(key)
            if (state, key) in self._unwritable:
                raise self._unwritable[state, key]
            if state in self._attached and self._outdated[state] and not _part(state, key):
                if state.mapper.version_id_col is None and self._is_guarded(state.mapper):
                    raise _unsure(state, min(self._outdated[state]), _DETACHED)
            if (state, key) in self._hidden and not state.attrs[key].history.deleted:  # flagged, not assigned
                raise _unsure(state, key, _IN_PLACE)
            if self._hidden.pop((state, key), None):
                log.warning(_REPLACED, state.class_.__name__, key)

    def _compare(self, used: dict[Any, Any]) -> None:
        """Compare the columns of these states, and the collections among the attributes that are given for each."""
        record, self._is_busy, self._repairs = self._loads, True, []
        queries, lazy, collections = record.queries, set(record.lazy), defaultdict(list)
        states = {state: state.obj() for state in used}  # the session references its objects only weakly
        used = {state: keys for state, keys in used.items() if state.persistent}
        try:
            with self._session.no_autoflush:
                for state, prop in ((state, prop) for state in used for prop in _stored.relationships(state)):
                    if _part(state, prop.key) and prop.key in used[state] and self._is_new(state, prop.key):
                        collections[state.mapper, prop, _stored.criteria(state)].append(state)
                        states.update(dict.fromkeys(_stored.loaded_members(state, prop).values()))
                new = [each for each in states if each.persistent and each in self._old and self._is_new(each, "")]
                for state, row in _stored.columns(self._session, new).items():
                    self._compare_row(self._old[state], row)
                for (_, prop, _), parents in collections.items():
                    stored = _stored.members(self._session, prop, parents)
                    for state in parents:
                        self._compare_collection(state, prop, stored[state.identity], state in lazy)
                for repair in self._repairs:
                    repair()
        finally:
            self._is_busy, record.queries = False, queries
            record.lazy |= lazy

    def _is_new(self, state: Any, part: str) -> bool:
        is_new = (state, part) not in self._compared
        self._compared.add((state, part))
        return is_new

    def _compare_row(self, tracked: Tracked, row: dict[str, Any] | None) -> None:
        state, mapper, reads = tracked.state, tracked.state.mapper, tracked.reads.copy()
        if row is None:
            self._outdated[state].update(tracked)
            if not state.modified:
                self._repairs.append(partial(self._session.expire, state.obj()))
            return
        if stale := {key for key in row if self._needs_reload(tracked, key, row[key], reads.get(key, 0))}:
            self._repairs.append(partial(self._session.refresh, state.obj(), stale))
        tracked.reads, tracked.compared_at = reads, tick()  # without the comparison's own reads
        tracked.is_exact |= not self._outdated[state]
        for prop in _stored.relationships(state):
            keys = {each.key for each in mapper.column_attrs if not prop.local_columns.isdisjoint(each.columns)}
            if prop.direction is MANYTOONE and keys & self._outdated[state]:
                self._reload(state, prop)

    def _needs_reload(self, tracked: Tracked, key: str, stored: Any, read_at: int) -> bool:
        """Compare one column. If it differs but cannot be reloaded, refuse or arrange for what the block may do."""
        state, mapper = tracked.state, tracked.state.mapper
        prop, history, is_pending = mapper.column_attrs[key], state.attrs[key].history, key in state.committed_state
        same = partial(_stored.same, prop.columns[0].type)
        original, known = [*history.deleted, *history.unchanged], [tracked.stored[key]] if key in tracked.stored else []
        is_blind = not original and (key in state.expired_attributes or prop.deferred and not known)  # never loaded
        if is_blind or prop.columns[0].primary_key or any(same(value, stored) for value in original + known):
            return False
        version = mapper.version_id_col is not None and mapper.get_property_by_column(mapper.version_id_col).key
        if is_pending and not version and (original or known or self._is_guarded(mapper)):
            raise _unsure(state, key, _CONFLICT if original or known else _IN_PLACE)
        self._outdated[state].add(key)
        # A seal promises that reads are current, but not from an object that was loaded before it.
        if tracked.compared_at < self._sealed_at < read_at and not self._loads.on_read and self._is_guarded(mapper):
            raise _unsure(state, key, _PAST_SEAL)
        if self._loads.compared_at < self._sealed_at < tracked.since and not tracked.is_exact and not is_pending:
            self._unwritable[state, key] = _unsure(state, key, _PAST_SEAL)  # its reads since the seal are unknown
        if is_pending or key == version:  # the old version stays, so that a write of a copied value fails
            return False
        value = original[0]
        if not is_mutable(value) or hasattr(value, "changed") or tracked.is_exact and known and same(value, known[0]):
            return True
        # SQLAlchemy does not notice changes in place to this value, so the difference may be the application's own.
        if self._sealing and self._is_guarded(mapper):
            log.warning(_REPLACED, state.class_.__name__, key)
            return True
        self._hidden[state, key] = value, stored
        self._repairs.append(partial(dict.__setitem__, tracked, key, stored))
        return False

    def _compare_collection(self, state: Any, prop: Any, stored: set[Any], was_lazy: bool) -> None:
        members = _stored.loaded_members(state, prop)
        # SQLAlchemy leaves a loaded collection as it is when the session itself adds or deletes a row.
        flushed = {each.key for each in private.flushed_states(self._session.get_transaction())}
        loaded, whole = {*members} - flushed, stored - flushed
        if loaded == whole and not any(self._outdated[member] for member in members.values()):
            return
        again = [keys - flushed for keys in self._filtered.get((state.key, prop.key), [])]
        if loaded != whole and loaded in again:
            return  # the application's filter still gives these members
        if again:
            is_whole = all(keys == whole for keys in again)
        elif was_lazy or state.runid is None:  # the latter if the session inserted it
            is_whole = only_criteria(state.load_options)
        else:
            is_whole = not self._loads.queries and (loaded == whole or prop.lazy in _EAGER)
        if not is_whole:
            refusal = _unsure(state, prop.key, "differs from the database, and may have been loaded with a filter")
            self._unreadable[state, prop.key] = self._unwritable[state, prop.key] = refusal
        elif loaded != whole or prop.order_by and prop.key in state.unmodified:
            self._reload(state, prop)

    def _reload(self, state: Any, prop: Any) -> None:
        if prop.key not in state.unmodified:
            raise _unsure(state, prop.key, _CONFLICT)
        self._outdated[state].add(prop.key)
        self._repairs.append(partial(_stored.reload, self._session, state, prop))

    @cached_property
    def _filtered(self) -> dict[Any, list[set[Any]]]:
        return _stored.filtered_members(self._session)


def _part(state: Any, key: str) -> str:
    """A collection is compared on its own, and all other attributes together."""
    relationships = state.mapper.relationships
    return key if key in relationships and relationships[key].direction is not MANYTOONE else ""


def _unsure(state: Any, key: str, why: str) -> Refusal:
    return Refusal(
        f"{state.class_.__name__}.{key} {why}, so a write could undo another holder's. Roll back, and then load and "
        "change the object inside the fenced block"
    )
