"""What an open transaction has run. No server shows whether replacing its snapshot would lose anything.

If the transaction has run only plain queries, which neither write nor lock rows, the helper replaces its snapshot. With
psycopg and no SQLAlchemy, or in an explicit transaction on PostgreSQL, the snapshot stays.

If the transaction has only written, the helper checks it by sealing on a second connection. That needs MariaDB's
innodb_snapshot_isolation, which MySQL lacks.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from .._system.native import tick

KEPT = 5000  # queries of one transaction; with more, it counts as having work
LONG = 2000  # characters; longer queries may total KEPT times this

_VERB = re.compile(r"(?:[\s(]|/\*(?!M?!).*?\*/|--[^\n]*\n)*+(\w*)", re.DOTALL)
_COMMITS = set("""alter analyze begin check commit create drop flush grant lock optimize rename repair revoke start
    truncate""".split())
_TEMPORARY = re.compile(r"\s+(or\s+replace\s+)?temporary\b")
_WRITE = re.compile(r"\b(insert|update|delete|merge|replace|call|load|execute|statement)\b")
_LOCK_OR_SEVERAL = re.compile(r"\bfor\s+(update|share|no\s+key|key\s+share)\b|\bin\s+share\s+mode\b|;\s*\S")
_CALL = re.compile(r"(?<![\w$])([\w$]++)[`\"]?\s*\(")
_HARMLESS = set("""all and any as by exists from in join not on or over select union where
    avg cast coalesce count lower max min now row_number sum upper""".split())


class Summary(NamedTuple):
    has_work: bool  # something other than a plain query has run
    calls: set[str]  # the words that may name a function
    reads: list[tuple[int, Any, Any]]  # the tick, text and parameters of each query of a table


class History:
    """Recording is on the path of code that takes no lease, so queries are only kept, and a block analyzes them."""

    explicit = False  # the application began the transaction, and so will end it
    transaction: Callable[[], object] | None = None  # a weak reference to SQLAlchemy's, once that has begun
    on_end: Callable[[], object] | None = None  # a driver's recording calls it
    is_blank = False  # Only queries were recorded, and no block has used it, so the next transaction can reuse it
    has_work = False  # without looking at the queries
    raised_mark = False  # by the claim of a block that was then refused
    _paused = False
    _long_text = 0  # characters

    def __init__(self, mysql: bool, complete: bool = True) -> None:
        self.mysql, self.complete = mysql, complete  # it is complete if it was recorded from its start
        self.queries: list[tuple[int, Any, Any]] = []

    def add(self, sql: Any, parameters: Any = None) -> bool:
        """Record a statement, and report whether it is surely neither BEGIN nor the end of the transaction."""
        if self._paused:
            return True
        if sql[:6] != ("SELECT" if type(sql) is str else b"SELECT"):
            verb = _verb(text(sql[:2000]))
            if verb not in ("select", "with", "show") and not (verb == "set" and self.mysql):
                self.has_work, self.is_blank = True, False
                return verb in ("insert", "update", "delete")
        if len(self.queries) < (10 if self.has_work else KEPT):  # after work, only the time of the first read matters
            self.queries.append((tick(), sql, parameters))
            if len(sql) > LONG:
                self._long_text, self.is_blank = self._long_text + len(sql), False
            if self._long_text <= KEPT * LONG:
                return True
        if not self.has_work:
            self.has_work, self.is_blank = True, False
            del self.queries[10:]
        return True

    def summary(self) -> Summary:
        has_work, calls, reads = self.has_work, set(), []
        for query in self.queries:
            sql = text(query[1])
            if not any(mark in sql for mark in ("\\", '"', "--", "/*", "#", "$")):  # each can hide where a string ends
                sql = re.sub(r"'[^']*'", "''", sql)
            if _LOCK_OR_SEVERAL.search(sql) or _verb(sql) != "select" and _WRITE.search(sql):
                has_work = True
                continue
            calls.update(_CALL.findall(sql))
            if _verb(sql) in ("select", "with") and re.search(r"\bfrom\b", sql):
                reads.append(query)
        return Summary(has_work, calls, reads)

    def restarted(self) -> None:
        self.complete, self.queries, self._long_text = True, [], 0

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Leave out a helper's own statements."""
        was_paused, self._paused = self._paused, True
        try:
            yield
        finally:
            self._paused = was_paused


def can_repeat(sql: str) -> bool:
    """Report whether running a query again surely has no effect."""
    (history := History(mysql=False)).add(sql)
    has_work, calls, _ = history.summary()
    return not has_work and calls <= _HARMLESS


def commits_on_mysql(sql: str) -> bool:
    """Report whether a statement commits the open transaction, as DDL does even if it fails."""
    verb = _VERB.match(start := text(sql[:2000]))
    return bool(verb and verb[1] in _COMMITS and not _TEMPORARY.match(start, verb.end()))


def of_driver(connection: Any) -> History:
    """Return the history of a driver's connection, which is incomplete unless the driver is recorded."""
    history: History = getattr(connection, "_highwater_history", None) or History(mysql=True, complete=False)
    history.is_blank = False
    return history


def text(sql: str | bytes | bytearray) -> str:
    return (sql if isinstance(sql, str) else bytes(sql).decode(errors="replace")).lower()


def _verb(sql: str) -> str:
    return match[1] if (match := _VERB.match(sql)) else ""
