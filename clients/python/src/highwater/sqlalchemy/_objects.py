"""Keeps a fenced block from working with the outdated objects of a Session.

Every block compares all objects with the database. What is equal is never touched. What differs is reloaded, unless
that could undo the application's own doing, and then the block cannot use it. That holds for every table, with one
exception: a pending change to a row of a table without a guard is saved as SQLAlchemy would save it.

A view counts as guarded, because its tables may be. So does every table of a database with a cooperative guard, or if
the account cannot see the guard's triggers, which on MySQL takes the privilege TRIGGER.

A version counter keeps its old value, so that SQLAlchemy's own check still fails. The object of a deleted row expires
for the length of the block, except for its primary key.

In these cases, a reload would undo the application's change or come too late, so the block raises BadRequest:

- An attribute has a pending change, and has also changed in the database.
- After a seal on another connection, the application read an outdated column before the block.
- The block attaches a detached object with `add` or `merge(load=False)`, and changes it although it is outdated.
- The block uses a collection whose rows have changed, and which may have been loaded with a filter. Any earlier query
  with a loader option can cause that doubt. `session.refresh` inside the block removes it.

SQLAlchemy keeps no original of a JSON value or a MutableDict. If such a value differs from the database, either the
application or another holder may have changed it. The helper can tell which if the change was made under the lease, or
if the session loaded the value under a lease or after its first block. Otherwise:

- If a MutableDict was changed or `flag_modified` was called before the lease, a guarded table raises BadRequest.
- A block reads the stored value of plain JSON, and the object gets its own back afterwards. Saving it with
  `flag_modified` raises BadRequest. An assignment or `seal=session` drops the object's value, and logs a warning.

These rules are frozen. Each case that was added to them has traded a false refusal for a lost write.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import cache, cached_property, partial
from typing import Any

from sqlalchemy import event, inspect
from sqlalchemy.orm.interfaces import MANYTOONE
from sqlalchemy.sql.util import find_tables

from .._errors import Refusal
from .._holding.lease import BaseLease, held
from .._sql import private
from .._sql.guard import Guard
from .._system.background import complete
from .._system.events import log
from .._system.native import tick
from . import _stored
from ._reads import Original, is_mutable, notes
from ._recording import loads, only_criteria

_EAGER = "joined", "selectin", "subquery", "immediate", False
_CONFLICT = "has a pending change, but has also changed in the database"
_PAST_SEAL = "predates the seal, and may have been read since although it was outdated"
_REPLACED = "%s.%s differed from the database and was reloaded, which drops a change in place from before the lease"
_DETACHED = "was outdated when the object was attached to the session"
_FILTERED = "differs from the database, and may have been loaded with a filter"
_IN_PLACE = "may have been changed in place since it was loaded, and may also have changed in the database"


class Objects:
    """The objects of a Session that were loaded before one fenced block. The block must have claimed its leases."""

    def __init__(self, session: Any, guard: Guard, leases: Sequence[BaseLease], sealing: bool) -> None:
        self._session, self._loads = session, loads(session)
        self._guards = cache(lambda *tables: complete(guard.guards(table.name for table in tables)) is not False)
        self._sealing, self._sealed = sealing, max(leases, key=lambda lease: lease._sealed_at)
        self._attached: set[Any] = set()  # those that were detached until the block added or merged them
        self._compared: set[Any] = set()
        self._outdated: defaultdict[Any, set[str]] = defaultdict(set)
        self._pending = {(state, key) for state in map(inspect, session.dirty) for key in state.committed_state}
        self._unusable: dict[tuple[Any, str], Refusal] = {}
        self._deleted: dict[Any, dict[str, Any]] = {}  # the attributes of each object whose row is gone
        self._hidden: dict[tuple[Any, str], tuple[Any, Any]] = {}  # the application's value, and the one shown instead
        self._written: defaultdict[Any, set[str]] = defaultdict(set)
        self._repairs: list[Callable[[], object]] = []

    def enter(self) -> None:
        """Reload what is outdated, or raise Refusal."""
        if self._loads.refusal:
            raise Refusal(self._loads.refusal)
        groups = defaultdict(list)
        for instance in self._session.identity_map.values():
            groups[frozenset((self._loads.schemas_of(inspect(instance)) or {}).items())].append(instance)
        for schemas, instances in groups.items():
            with ExitStack() as stack:
                for kind in {type(instance) for instance in instances if schemas}:
                    connection = self._session.connection(bind_arguments={"mapper": inspect(kind)})
                    stack.enter_context(private.translating(connection, dict(schemas)))
                self._compare(instances)

    @contextmanager
    def watching(self) -> Iterator[None]:
        hooks: dict[str, Callable[..., None]] = {
            "before_flush": lambda *_: self._flushing(),
            "detached_to_persistent": self._attach,
        }
        with ExitStack() as stack:
            for name, hook in hooks.items():
                event.listen(self._session, name, hook)
                stack.callback(event.remove, self._session, name, hook)
            for (state, key), refusal in self._unusable.items():
                notes(state).refusals[key] = state.dict.get(key), refusal
                stack.callback(notes(state).refusals.pop, key, None)
            held.add(self)  # a testing client's rival has a lease without a hold
            try:
                yield
            finally:
                held.remove(self)
                self._restore_deleted()
                for (state, key), (own, shown) in self._hidden.items():
                    if state.dict.get(key) is shown and key not in state.committed_state:
                        state.dict[key] = own

    def finish(self, outlive: bool) -> None:
        """Call this after the last flush. A database can store another value than it was given, so read that back."""
        written = [state for state in self._written if outlive and state.persistent]
        for state, row in _stored.columns(self._session, written).items():
            for key in self._written[state].intersection(row or ()):
                _remember(state, key, (row or {})[key])
        self._restore_deleted()  # before the commit, which may expire them like all other objects

    def _attach(self, _session: object, instance: Any) -> None:
        self._attached.add(state := inspect(instance))
        self._pending.update((state, key) for key in state.committed_state)

    def _is_guarded(self, state: Any, key: str) -> bool:
        """Report whether a guard may protect the rows that a change to an attribute writes."""
        if not _is_collection(state, key):
            return self._guards(*state.mapper.tables)
        prop = state.mapper.relationships[key]
        return self._guards(*prop.mapper.tables, *(() if prop.secondary is None else find_tables(prop.secondary)))

    def _flushing(self) -> None:
        changes = {state: set(state.committed_state) for state in map(inspect, self._session.dirty)}
        # The reads of an attached object are unknown, so it is compared when it is written.
        self._compare([state.obj() for state in changes if state in self._attached and state not in self._compared])
        for state, key in ((state, key) for state in changes for key in changes[state]):
            if state in self._compared or is_mutable(state.dict.get(key)):
                self._written[state].add(key)
            was_reloaded = key not in notes(state).refusals and state not in self._attached
            refusal = None if was_reloaded else self._unusable.get((state, key))
            if state in self._attached and self._outdated[state] and not _is_collection(state, key):
                if state.mapper.version_id_col is None:
                    refusal = _unsure(state, min(self._outdated[state]), _DETACHED)
            if refusal and ((state, key) not in self._pending or self._is_guarded(state, key)):
                raise refusal
            if (state, key) in self._hidden and not state.attrs[key].history.deleted:  # flagged, not assigned
                raise _unsure(state, key, _IN_PLACE)
            if self._hidden.pop((state, key), None):
                log.warning(_REPLACED, state.class_.__name__, key)

    def _compare(self, instances: Iterable[Any]) -> None:
        """The caller keeps the objects alive, because the session references them only weakly."""
        record, self._repairs = self._loads, []
        queries, lazy, collections = record.queries, set(record.lazy), defaultdict(list)
        states = [inspect(instance) for instance in instances]
        self._compared.update(states)
        try:
            with self._session.no_autoflush:
                for state, row in _stored.columns(self._session, states).items():
                    self._compare_row(state, row)
                for state, prop in ((state, prop) for state in states for prop in _stored.relationships(state)):
                    if prop.direction is not MANYTOONE:
                        collections[state.mapper, prop, _stored.criteria(state)].append(state)
                for (_, prop, _), parents in collections.items():
                    stored = _stored.members(self._session, prop, parents)
                    for state in parents:
                        self._compare_collection(state, prop, stored[state.identity], state in lazy)
                for repair in self._repairs:
                    repair()
        finally:
            record.queries = queries
            record.lazy |= lazy

    def _compare_row(self, state: Any, row: dict[str, Any] | None) -> None:
        if row is None:
            self._outdated[state].update(state.dict)
            if not state.modified:
                self._repairs.append(partial(self._expire_deleted, state, dict(state.dict)))
            return
        if stale := {key for key in row if self._needs_reload(state, key, row[key])}:
            self._repairs.append(partial(self._session.refresh, state.obj(), stale))
        self._repairs.append(partial(setattr, notes(state), "compared_at", tick()))
        for prop in _stored.relationships(state) if self._outdated[state] else ():
            keys = {each.key for each in state.mapper.column_attrs if not prop.local_columns.isdisjoint(each.columns)}
            if prop.direction is MANYTOONE and keys & self._outdated[state]:
                self._reload(state, prop)

    def _expire_deleted(self, state: Any, values: dict[str, Any]) -> None:
        """Only the block loses the attributes, because asyncio cannot load them. The primary key is never outdated."""
        self._session.expire(state.obj(), [prop.key for prop in _stored.relationships(state)])  # stops a cascade
        self._session.expire(state.obj())
        keys = {state.mapper.get_property_by_column(column).key for column in state.mapper.primary_key}
        state.dict.update({key: values[key] for key in keys & values.keys()})
        if not self._sealing:  # what the application reads after a seal must be current
            self._deleted[state] = values

    def _restore_deleted(self) -> None:
        while self._deleted:
            state, values = self._deleted.popitem()
            state.dict.update(values | state.dict)

    def _needs_reload(self, state: Any, key: str, stored: Any) -> bool:
        """Compare one column. If it differs but cannot be reloaded, refuse or arrange for what the block may do."""
        mapper, is_pending, noted = state.mapper, key in state.committed_state, notes(state).originals.get(key)
        prop, history = mapper.column_attrs[key], state.attrs[key].history
        same, loaded = partial(_stored.same, prop.columns[0].type), [*history.deleted, *history.unchanged]
        value = loaded[0] if loaded else state.dict[key]  # SQLAlchemy forgets the former once it is flagged
        if prop.columns[0].primary_key or same(value, stored):
            if is_mutable(value) and not is_pending:
                _remember(state, key, stored)
            return False
        original = noted if noted and (noted.value is value or not loaded) else None
        is_null = stored is None and not is_mutable(value)  # a column that an insert left out
        was_unset = key in state.expired_attributes or not original and (prop.deferred or is_null)
        if not loaded and was_unset or original and same(original.stored(), stored):
            return False
        version = mapper.version_id_col is not None and mapper.get_property_by_column(mapper.version_id_col).key
        self._outdated[state].add(key)
        if is_pending and not self._is_guarded(state, key):
            return False
        if is_pending and not version:
            raise _unsure(state, key, _CONFLICT if loaded or original else _IN_PLACE)
        if self._was_read_past_seal(state, key):
            raise _unsure(state, key, _PAST_SEAL)
        if is_pending or key == version:  # the old version stays, so that a write of a copied value fails
            return False
        is_unchanged = original and original.is_exact and same(value, original.stored())
        if not is_mutable(value) or hasattr(value, "changed") or is_unchanged:
            return True
        # SQLAlchemy does not notice changes in place to this value, so the difference may be the application's own.
        if self._sealing:
            log.warning(_REPLACED, state.class_.__name__, key)
            return True
        self._hidden[state, key] = value, stored
        self._repairs.append(partial(state.dict.__setitem__, key, stored))
        return False

    def _was_read_past_seal(self, state: Any, key: str) -> bool:
        """A seal promises that reads are current, but not from an object that was loaded before it."""
        known, lease = notes(state), self._sealed
        is_older = (known.first_run or state.runid or 0) < lease._sealed_run and state not in self._attached
        return is_older and known.compared_at < lease._sealed_at < known.read_at.get(key, 0)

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
            self._unusable[state, prop.key] = _unsure(state, prop.key, _FILTERED)
        elif loaded != whole or prop.order_by and prop.key in state.unmodified:
            self._reload(state, prop)

    def _reload(self, state: Any, prop: Any) -> None:
        if prop.key in state.unmodified:
            self._outdated[state].add(prop.key)
            self._repairs.append(partial(_stored.reload, self._session, state, prop))
        elif self._is_guarded(state, prop.key):
            raise _unsure(state, prop.key, _CONFLICT)
        elif prop.direction is not MANYTOONE:  # the change is saved, but the other members are still outdated
            self._unusable[state, prop.key] = _unsure(state, prop.key, _CONFLICT)

    @cached_property
    def _filtered(self) -> dict[Any, list[set[Any]]]:
        return _stored.filtered_members(self._session)


def _remember(state: Any, key: str, stored: Any) -> None:
    notes(state).originals[key] = Original(state.dict[key], lambda: stored, True)


def _is_collection(state: Any, key: str) -> bool:
    return key in state.mapper.relationships and state.mapper.relationships[key].direction is not MANYTOONE


def _unsure(state: Any, key: str, why: str) -> Refusal:
    return Refusal(
        f"{state.class_.__name__}.{key} {why}, so a write could undo another holder's. Roll back, and then load and "
        "change the object inside the fenced block"
    )
