"""The SQL that presents tokens to the guard of MariaDB and MySQL."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from typing import Any

from .. import _strict
from .._errors import BadRequest, HighwaterError
from .._holding.lease import BaseLease
from . import drivers
from .guard import EnterAll, Guard, Outcome, Query, claim, outdated
from .history import commits_on_mysql, text


class MySQL(Guard):
    """At REPEATABLE READ, the first plain read takes the snapshot. It must not come before the claim.

    The server shows neither whether an open transaction has read, nor whether it has written.
    """

    # Each server runs one of the comments. MySQL does not show whether a transaction is open.
    _MAY_HAVE_SNAPSHOT = (
        "SELECT /*M! @@in_transaction AND @@tx_isolation */ /*!80000 @@transaction_isolation */ = 'REPEATABLE-READ', "
        "CONCAT_WS(' ', @@hostname, @@port, @@socket), 0 /*M! + 1 */ AS is_mariadb"
    )
    # MariaDB can refuse to lock a row that has changed since the snapshot, and does so by default from 11.6.
    _CHECK_SNAPSHOT = "SET STATEMENT innodb_snapshot_isolation = ON FOR "
    _IGNORE_SNAPSHOT = "/*M!110402 SET STATEMENT innodb_snapshot_isolation = OFF FOR */ "
    _STORED = (
        "SELECT 1 FROM information_schema.routines "
        "WHERE routine_type = 'FUNCTION' AND FIND_IN_SET(LOWER(routine_name), %s) LIMIT 1"
    )
    # An account that sees no guard in its own database may lack the privilege to see triggers.
    _GUARDS = (
        "SELECT IF(max(is_own), max(names = '' OR FIND_IN_SET(lower(name), names)), NULL) "
        "FROM (SELECT %s AS names) AS wanted, (SELECT trigger_schema = DATABASE() AS is_own, event_object_table AS "
        "name FROM information_schema.triggers WHERE left(trigger_name, 5) = 'fence' UNION ALL "
        "SELECT FALSE, table_name FROM information_schema.views WHERE table_schema = DATABASE()) AS known"
    )
    # On MariaDB, a failed CALL would end the claims. MySQL can hide a routine that the account may call.
    _MAY_BE_COOPERATIVE = (
        "SELECT 1 /*M! FROM information_schema.routines "
        "WHERE routine_schema = 'fence' AND routine_name = 'is_cooperative' */"
    )
    _LEAVE = "CALL fence.leave()"
    _is_mariadb = True  # until the server has said otherwise
    _prefix = ""  # of the statement that makes a claim
    _open_at_commit: bool | None = None  # whether the transaction lasted until the block first called commit

    async def identify(self) -> object:
        return (await self.query(self._MAY_HAVE_SNAPSHOT, ()))[1]

    async def is_cooperative(self) -> bool:
        with self.origin.history.paused():  # a CALL would count as the application's work
            if not await self.query(self._MAY_BE_COOPERATIVE, ()):
                return False
            try:
                await self.query("CALL fence.is_cooperative(DATABASE())", ())
            except Exception as error:
                if drivers.code(error) not in ("1049", "1305", "1370"):  # no such database, routine or privilege
                    raise
                return False
            return bool(await self.query("SELECT 1 FROM DUAL WHERE @fence_cooperative", ()))

    async def present(self, leases: Sequence[BaseLease], enter_all: EnterAll) -> None:
        origin = self.origin
        may_have_snapshot, self.database, self._is_mariadb = await self.query(self._MAY_HAVE_SNAPSHOT, ())
        if origin.fresh or not may_have_snapshot:
            await enter_all()
        elif origin.empty:
            with self._prefixed(self._IGNORE_SNAPSHOT):
                await enter_all()
        elif await self._can_restart():
            async with self._replacing_snapshot(leases):
                await self.query("COMMIT AND CHAIN", ())
                if origin.joined:  # later blocks in the same transaction can neither restart it nor seal
                    await self._seal(leases, enter_all)
                await enter_all()
        elif _strict.ENABLED:
            # Even after a seal through this connection, a snapshot would be replaced if the transaction allowed that.
            sealed = [each for each in leases if origin.in_savepoint and origin.target in each._claims.sealed_through]
            if any(lease not in (*origin.covered, *sealed) for lease in leases) and await has_begun(self.query):
                raise _strict.unknown_snapshot()
            await enter_all()
        else:
            for lease in leases:
                if lease not in origin.covered and origin.target not in lease._claims.sealed_through:
                    await self._require_current_snapshot(lease)
            await enter_all()

    async def _seal(self, leases: Sequence[BaseLease], enter_all: EnterAll) -> None:
        if any(self.origin.target not in lease._claims.sealed_through for lease in leases):
            await enter_all()
            await self.query("COMMIT AND CHAIN", ())
            for lease in leases:
                self.committed(lease)

    async def withdraw(self) -> None:
        """Only the end of the transaction unlocks a mark."""
        if await self._can_restart():
            await self.query("ROLLBACK AND CHAIN", ())
        elif (await self.query("SELECT @@innodb_rollback_on_timeout", ()))[0]:
            raise HighwaterError("the server may have rolled the transaction back")
        await self.query(self._LEAVE, ())

    async def _can_restart(self) -> bool:
        history = self.origin.history
        has_work, calls, _ = history.summary()
        if has_work or (self.origin.joined or _strict.ENABLED) and not history.complete:  # a savepoint counts as work
            return False
        if history.complete:
            return not calls or not await self.query(self._STORED, (",".join(calls),))
        # These count the rows that the connection has ever written.
        return not any(await self._counts("Handler_write", "Handler_update", "Handler_delete"))

    async def _require_current_snapshot(self, lease: BaseLease) -> None:
        """Make a claim that leaves the mark as the snapshot shows it, or that creates the first mark.

        Either way, no earlier holder has written since the snapshot, if there is one.
        """
        # The guard sets this variable for an insert without a token, whose transaction keeps the mark locked.
        may_block_itself = (await self.query("SELECT @fence_marked_token IS NOT NULL", ()))[0]
        read_at, updates = next((read[0] for read in self.origin.history.summary().reads), 0), None
        is_sealed = lease._sealed_at or self.database in lease._claims.commits
        is_outdated = read_at and (not is_sealed or read_at < lease._sealed_at)
        if is_outdated and not may_block_itself:
            raise outdated(self.origin)
        try:
            await self._seal_on_second_connection(lease, may_block_itself)
        except BadRequest:
            raise
        except Exception:  # this transaction may have locked the mark; its own claim must then not raise it
            updates = await self._count("Handler_update")
        if is_outdated and updates is None:
            raise outdated(self.origin)
        try:
            with self._prefixed(self._CHECK_SNAPSHOT):
                await self.enter(lease)
        except Exception as error:
            if drivers.code(error) in ("30401", "30403"):
                return  # enter_all reports a rejected token
            if drivers.code(error) == "1020":
                raise BadRequest(f"{outdated(self.origin)}. The server has rolled the transaction back") from error
            if drivers.code(error) in ("1064", "1193"):  # the server cannot check
                raise outdated(self.origin) from error
            raise
        if updates is not None and await self._count("Handler_update") != updates:
            self.origin.history.raised_mark = True
        if self.origin.history.raised_mark:  # remembered, because a second claim would leave the mark unchanged
            raise outdated(self.origin)

    async def _seal_on_second_connection(self, lease: BaseLease, may_block_itself: bool) -> None:
        connect = self.origin.connect or partial(drivers.second_mysql_connection, self.origin.driver)
        with connect() as other, closing(other.cursor()) as cursor:
            async def execute(sql: str, parameters: tuple[Any, ...]) -> Sequence[Any]:
                cursor.execute(sql, parameters)
                return ()

            cursor.execute("BEGIN")
            if may_block_itself:
                cursor.execute("SET @fence_wait = 0")
            await _call(execute, lease, evict=not may_block_itself)
            cursor.execute("COMMIT")

    @contextmanager
    def _prefixed(self, prefix: str) -> Iterator[None]:
        self._prefix = prefix
        try:
            yield
        finally:
            self._prefix = ""

    def committed(self, lease: BaseLease) -> None:
        super().committed(lease)
        lease._claims.sealed_through.add(self.origin.target)

    async def enter(self, lease: BaseLease) -> None:
        await _call(lambda sql, parameters: self.query(self._prefix + sql, parameters), lease, evict=True)

    async def watch(self) -> None:
        if self.origin.empty:  # nothing runs that could end the transaction
            return
        self._commits, self._rollbacks = await self._counts("Com_commit", "Handler_rollback")
        await self.query(f"SAVEPOINT highwater_{id(self)}", ())

    async def before_commit(self) -> None:
        if self._open_at_commit is None:
            self._open_at_commit = await self._release()

    async def before_statement(self, sql: str) -> None:
        """Discount the failed statements that the transaction has survived, while the savepoint can still prove it."""
        if commits_on_mysql(sql) and await self._count("Handler_rollback") != self._rollbacks and await self._release():
            await self.watch()

    async def outcome(self) -> Outcome:
        if self._open_at_commit:
            return "committed"
        if self.origin.empty or await self._release():
            return "open"
        # A COMMIT statement also succeeds after a rollback. The counter includes the rollback of one failed statement.
        commits, rollbacks = await self._counts("Com_commit", "Handler_rollback")
        return "committed" if rollbacks == self._rollbacks and commits != self._commits else "unknown"

    async def ended_before(self, error: BaseException) -> bool:
        if self._open_at_commit is not None:
            return True
        if drivers.code(error) in ("1020", "1213"):  # an outdated snapshot or a deadlock, which itself rolls back
            return await self._count("Com_commit") != self._commits
        return not await self._release()

    async def _release(self) -> bool:
        """Release the savepoint, and report whether it still existed."""
        try:
            await self.query(f"RELEASE SAVEPOINT highwater_{id(self)}", ())
        except Exception as error:
            if drivers.code(error) != "1305":
                raise
            return False
        return True

    async def check_triggers(self, lease: BaseLease) -> None:
        # MariaDB's claim checks a new token. MySQL's cannot, because that would fix the snapshot.
        if self._is_mariadb or self.database in lease._claims.commits:
            return
        try:
            await self.query(f"CALL fence.check_triggers(X'{lease.resource.encode().hex()}')", ())
        except Exception as error:
            if drivers.code(error) not in ("1305", "1370"):  # a guard that predates the check
                raise

    async def leave(self) -> None:
        # A claim ends with its transaction. MySQL identifies that exactly, whereas MariaDB's guard has to infer it.
        if self.origin.joined or self._is_mariadb:
            await self.query(self._LEAVE, ())

    async def _count(self, counter: str) -> int:
        return (await self._counts(counter))[0]

    async def _counts(self, *counters: str) -> list[int]:
        names = ", ".join(f"'{counter}'" for counter in counters)
        values = await self.query(f"SHOW SESSION STATUS WHERE Variable_name IN ({names})", ())
        found = dict(zip(map(text, values[::2]), values[1::2], strict=True))
        if 0 < len(found) < len(counters):  # sql_select_limit also applies to SHOW, which has no LIMIT to override it
            return [await self._count(counter) for counter in counters]
        return [int(found[counter.lower()]) for counter in counters]


async def has_begun(query: Query) -> bool:
    """Report whether the connection is in a transaction. MySQL shows that only by refusing to configure the next."""
    if (known := (await query("SELECT COALESCE(/*M! @@in_transaction, */ NULL)", ()))[0]) is not None:
        return bool(known)
    try:
        await query("SET @@transaction_read_only = @@transaction_read_only", ())
    except Exception as error:
        if drivers.code(error) != "1568":
            raise
        return True
    return False


async def _call(execute: Query, lease: BaseLease, evict: bool) -> None:
    if evict:
        try:
            await execute("CALL fence.take_over(%s, %s, %s)", claim(lease))
            return
        except Exception as error:
            if drivers.code(error) not in ("1305", "1370"):  # a guard that predates eviction
                raise
    await execute("CALL fence.enter(%s, %s, %s)", claim(lease))
