"""The SQL that presents tokens to each database's guard."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal, TypeAlias

from . import _drivers
from ._errors import BadRequest
from ._lease import BaseLease

Query: TypeAlias = Callable[[str, tuple[Any, ...]], Sequence[Any]]
"""Runs a statement with %s placeholders, and returns its first row, which is empty if there is none."""

Outcome: TypeAlias = Literal["open", "committed", "rolled back", "unknown"]


@dataclass
class Origin:
    """What a helper knows of the transaction in which a block starts."""

    target: object  # the connection or session that the application uses
    driver: Any  # the driver's connection
    fresh: bool = False  # the helper has just begun it
    joined: bool = False  # an outer block will end it
    has_work: bool | None = None  # it has written or locked rows; None if the helper has not seen its statements
    connect: Callable[[], AbstractContextManager[Any]] | None = None  # opens another DB-API connection
    covered: Collection[BaseLease] = ()  # leases for which its snapshot needs no check


class Guard:
    """One transaction's use of a guard."""

    def __init__(self, query: Query, origin: Origin) -> None:
        self.query = query
        self.origin = origin

    def configure(self, in_transaction: bool) -> None:
        """Apply the settings that the guard requires of a connection."""

    def present(self, leases: Sequence[BaseLease], enter_all: Callable[[], None]) -> None:
        """Claim the resources in a transaction that sees all writes of earlier holders, or raise BadRequest.

        `enter_all` calls enter for each lease.
        """
        enter_all()

    def enter(self, lease: BaseLease) -> None:
        raise NotImplementedError

    def committed(self, lease: BaseLease) -> None:
        """Remember that the lease is sealed."""

    def mark(self, resource: str) -> int | None:
        """Look up a high-water mark that a rejection does not show."""
        return None

    def watch(self) -> None:
        """Remember the transaction, for outcome."""

    def outcome(self) -> Outcome:
        """Report what became of the transaction. If it has ended, COMMIT would succeed without committing it."""
        raise NotImplementedError

    def was_committed(self) -> bool:
        """Report whether a block that failed had committed the transaction. This may roll back an open one."""
        return False

    def leave(self) -> None:
        """Withdraw the tokens, if the guard requires that before the commit."""


class _PostgreSQL(Guard):
    """Above READ COMMITTED, even the statement that makes a claim takes its snapshot before the claim.

    Only a snapshot that includes an earlier commit of the same token is sure to include all writes of older tokens.
    """

    # Until the snapshot has been checked, this makes a claim only at READ COMMITTED.
    _ENTER = (
        "SELECT CASE WHEN %s OR left(current_setting('transaction_isolation'), 4) = 'read' "
        "THEN fence.enter(%s, %s, %s) END, "
        "pg_current_xact_id_if_assigned()::text::bigint, current_setting('transaction_isolation') = 'serializable' "
        "AS serializable, pg_current_snapshot()::text, date_part('epoch', pg_postmaster_start_time()), "
        "hashtext(current_database())"
    )
    _FINDS_MISSED_WRITES = (
        "SELECT 1 FROM pg_proc WHERE proname = '_missed_locker' AND pronamespace = 'fence'::regnamespace"
    )
    _checked = False

    def present(self, leases: Sequence[BaseLease], enter_all: Callable[[], None]) -> None:
        enter_all()
        if self._entered:
            return
        self._checked = True
        commits = [lease._last_commits.get(self._database) for lease in leases if lease not in self.origin.covered]
        if self.origin.joined or self._id:  # it has an ID once it has written or locked a row
            # Every guard refuses a snapshot that predates a seal. Since v0.4.0 it needs no seal to find a missed write.
            if not all(commits) and not self.query(self._FINDS_MISSED_WRITES, ()):
                raise _outdated(self.origin)
        elif not all(commit and self._sees(commit) for commit in commits):
            level = "SERIALIZABLE" if self._serializable else "REPEATABLE READ"
            self.query("COMMIT AND CHAIN", ())
            if not all(commits):
                self.query("SET TRANSACTION ISOLATION LEVEL READ COMMITTED", ())
                enter_all()
                self.query("COMMIT AND CHAIN", ())
                self.query(f"SET TRANSACTION ISOLATION LEVEL {level}", ())
                for lease in leases:
                    self.committed(lease)
        enter_all()

    def enter(self, lease: BaseLease) -> None:
        row = self.query(self._ENTER, (self._checked, *_claim(lease)))
        self._entered, self._id, self._serializable, self._snapshot = row[:4]
        self._database = tuple(row[4:])

    def committed(self, lease: BaseLease) -> None:
        lease._last_commits[self._database] = self._id

    def _sees(self, transaction: int) -> bool:
        _, end, *running = map(int, re.findall(r"\d+", str(self._snapshot)))  # some drivers return bytes
        return transaction < end and transaction not in running

    def outcome(self) -> Outcome:
        # This fails in an aborted transaction. It returns no text, which a driver might not decode.
        is_open, committed = self.query(
            "SELECT s = 'in progress' AS is_open, s = 'committed' AS committed "
            "FROM pg_xact_status(CAST(%s AS bigint)::text::xid8) s", (self._id,),
        )
        return "open" if is_open else "committed" if committed else "rolled back"

    def was_committed(self) -> bool:
        self.query("ROLLBACK", ())  # the failure may have aborted a transaction
        return self.outcome() == "committed"


class _MySQL(Guard):
    """At REPEATABLE READ, the first plain read takes the snapshot. It must not come before the claim.

    The server shows neither whether an open transaction has read, nor whether it has written.
    """

    # Each server runs one of the comments. MySQL does not show whether a transaction is open.
    _MAY_HAVE_SNAPSHOT = (
        "SELECT /*M! @@in_transaction AND @@tx_isolation */ /*!80000 @@transaction_isolation */ = 'REPEATABLE-READ'"
    )
    # MariaDB can refuse to lock a row that has changed since the snapshot, and does so by default from 11.6.
    _CHECK_SNAPSHOT = "SET STATEMENT innodb_snapshot_isolation = ON FOR "
    _IGNORE_SNAPSHOT = "/*M!110402 SET STATEMENT innodb_snapshot_isolation = OFF FOR */ "
    _prefix = ""  # of the statement that makes a claim

    def present(self, leases: Sequence[BaseLease], enter_all: Callable[[], None]) -> None:
        origin = self.origin
        if not origin.fresh and self.query(self._MAY_HAVE_SNAPSHOT, ())[0]:
            if origin.joined or self._has_work():
                for lease in leases:
                    if lease not in origin.covered and origin.target not in lease._sealed_through:
                        self._require_current_snapshot(lease)
            else:
                if origin.has_work is None:  # a rejected token must not commit writes that the driver does not show
                    with self._prefixed(self._IGNORE_SNAPSHOT):
                        enter_all()
                self.query("COMMIT AND CHAIN", ())
        enter_all()

    def _has_work(self) -> bool:
        """Report whether a restart of the transaction could commit writes or release locks."""
        reports = self.origin.has_work, _drivers.has_mysql_work(self.origin.driver)
        if reports != (None, None):
            return any(reports)
        return any(self._count(f"Handler_{kind}") for kind in ("write", "update", "delete"))

    def _require_current_snapshot(self, lease: BaseLease) -> None:
        """Make a claim that leaves the mark as the snapshot shows it, or that creates the first mark.

        Either way, no earlier holder has written since the snapshot, if there is one.
        """
        updates = None
        try:
            self._seal_on_second_connection(lease)
        except BadRequest:
            raise
        except Exception:  # this transaction may have locked the mark; its own claim must then not raise it
            updates = self._count("Handler_update")
        try:
            with self._prefixed(self._CHECK_SNAPSHOT):
                self.enter(lease)
        except Exception as error:
            if _drivers.code(error) in ("30401", "30403"):
                return  # enter_all reports a rejected token
            if _drivers.code(error) in ("1020", "1064", "1193"):  # outdated, or the server cannot check
                raise _outdated(self.origin) from error
            raise
        if updates is not None and self._count("Handler_update") != updates:
            raise _outdated(self.origin)

    def _seal_on_second_connection(self, lease: BaseLease) -> None:
        # The guard sets this variable for an insert without a token, whose transaction keeps the mark locked.
        may_block_itself = self.query("SELECT @fence_marked_token IS NOT NULL", ())[0]
        connect = self.origin.connect or partial(_drivers.second_pymysql_connection, self.origin.driver)
        with connect() as other, closing(other.cursor()) as cursor:
            cursor.execute("BEGIN")
            if may_block_itself:
                cursor.execute("SET @fence_wait = 0")
            _claim_mysql(cursor.execute, lease, evict=not may_block_itself)
            cursor.execute("COMMIT")

    @contextmanager
    def _prefixed(self, prefix: str) -> Iterator[None]:
        self._prefix = prefix
        try:
            yield
        finally:
            self._prefix = ""

    def committed(self, lease: BaseLease) -> None:
        lease._sealed_through.add(self.origin.target)

    def enter(self, lease: BaseLease) -> None:
        _claim_mysql(lambda sql, parameters: self.query(self._prefix + sql, parameters), lease, evict=True)

    def watch(self) -> None:
        self._commits = self._count("Com_commit")
        self.query(f"SAVEPOINT highwater_{id(self)}", ())

    def outcome(self) -> Outcome:
        try:
            self.query(f"RELEASE SAVEPOINT highwater_{id(self)}", ())
        except Exception as error:
            if _drivers.code(error) != "1305":  # no such savepoint
                raise
            # A deadlock rolls back and DDL commits, and neither is counted.
            return "unknown" if self._count("Com_commit") == self._commits else "committed"
        return "open"

    def was_committed(self) -> bool:
        return self._count("Com_commit") != self._commits

    def leave(self) -> None:
        self.query("CALL fence.leave()", ())

    def _count(self, counter: str) -> int:
        return int(self.query(f"SHOW SESSION STATUS LIKE '{counter}'", ())[1])


def _claim_mysql(execute: Callable[[str, tuple[Any, ...]], object], lease: BaseLease, evict: bool) -> None:
    if evict:
        try:
            execute("CALL fence.take_over(%s, %s, %s)", _claim(lease))
            return
        except Exception as error:
            if _drivers.code(error) not in ("1305", "1370"):  # a guard that predates eviction
                raise
    execute("CALL fence.enter(%s, %s, %s)", _claim(lease))


class _SQLite(Guard):
    def configure(self, in_transaction: bool) -> None:
        self.query("PRAGMA recursive_triggers = ON", ())
        if not in_transaction:
            self.query("PRAGMA foreign_keys = ON", ())
            self.query("PRAGMA synchronous = EXTRA", ())
        elif not self.query("PRAGMA foreign_keys", ())[0] or self.query("PRAGMA synchronous", ())[0] < 2:
            raise BadRequest(
                "the connection needs PRAGMA foreign_keys = ON and PRAGMA synchronous = EXTRA, which SQLite cannot "
                "change inside a transaction: run them after connecting, and only then set autocommit = False"
            )

    def enter(self, lease: BaseLease) -> None:
        self.query("INSERT INTO fence_claim (resource, token, holder) VALUES (%s, %s, %s)", _claim(lease))

    def mark(self, resource: str) -> int | None:
        sql = "SELECT coalesce((SELECT token FROM fence_high_water WHERE resource = %s), least) FROM fence_settings"
        with suppress(Exception):  # must not hide the rejection
            return int(self.query(sql, (resource,))[0])
        return None

    def outcome(self) -> Outcome:
        # A claim cannot be committed.
        return "open" if self.query("SELECT 1 FROM fence_claim", ()) else "rolled back"

    def leave(self) -> None:
        self.query("DELETE FROM fence_claim", ())


_GUARDS: dict[str, type[Guard]] = {"postgresql": _PostgreSQL, "mysql": _MySQL, "mariadb": _MySQL, "sqlite": _SQLite}


def guard_for(database: str, query: Query, origin: Origin) -> Guard:
    if database not in _GUARDS:
        raise BadRequest(f"the database must be PostgreSQL, MariaDB, MySQL or SQLite, not {database}")
    return _GUARDS[database](query, origin)


def _outdated(origin: Origin) -> BadRequest:
    why, remedy = (
        ("belongs to an outer block", "make the fenced block the outermost one") if origin.joined
        else ("may have uncommitted writes or locks", "commit before the block, or move that work into it")
    )
    return BadRequest(
        f"the fenced block could miss an earlier holder's writes: the open transaction may have an older snapshot, and "
        f"cannot be restarted because it {why}. Either {remedy}, or seal first with hold(..., seal=...), or use "
        "READ COMMITTED"
    )


def _claim(lease: BaseLease) -> tuple[str, int, str]:
    return lease.resource, lease.token, lease.holder
