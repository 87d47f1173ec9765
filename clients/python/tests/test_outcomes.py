"""A fenced block reports what happened to its transaction. python_test.go provides the databases."""

import asyncio
import pickle
import sqlite3
import unittest
import uuid
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any
from unittest import mock

import anyio
import MySQLdb
import psycopg
import psycopg2.extras
import pymysql.cursors
import sqlalchemy
from django.db import IntegrityError, close_old_connections, connections, transaction
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import highwater.testing
from highwater.sqlalchemy import _await
from test_fenced import CONNECT, POSTGRES, SQLITE, committed
from writers import SERVERS, Helper, client, dbapi, django, helpers, mysqlclient, orm, psycopg3


class Outcomes(unittest.TestCase):
    def test_a_rejection_shows_the_mark(self) -> None:
        for helper, database in helpers(*CONNECT):
            with self.subTest((helper, database)), ExitStack() as stack:
                writer = helper(stack, database)
                old, new = writer.take_over(), writer.take_over()
                with writer.fenced(new):
                    pass
                with self.assertRaisesRegex(highwater.StaleToken, f"mark is {new.token}") as caught, writer.fenced(old):
                    pass
                error = pickle.loads(pickle.dumps(caught.exception))
                self.assertEqual((error.resource, error.token, error.high_water), (old.resource, old.token, new.token))

    def test_a_connection_lost_during_the_commit_is_an_unknown_outcome(self) -> None:
        for helper, database in helpers("postgresql"):
            with self.subTest(helper), ExitStack() as stack:
                writer = helper(stack, database)
                with self.assertRaisesRegex(highwater.OutcomeUnknown, "commit"), writer.fenced(writer.take_over()):
                    writer.execute("CREATE TEMPORARY TABLE once (n int)")
                    writer.execute("""CREATE FUNCTION pg_temp.disconnect() RETURNS trigger LANGUAGE plpgsql
                        AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NULL; END'""")
                    writer.execute("""CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON once INITIALLY DEFERRED
                        FOR EACH ROW EXECUTE FUNCTION pg_temp.disconnect()""")
                    writer.execute("INSERT INTO once VALUES (1)")

    def test_a_commit_that_the_server_refuses_raises_the_drivers_error(self) -> None:
        for helper, database in helpers("postgresql"):
            with self.subTest(helper), ExitStack() as stack:
                writer = helper(stack, database)
                with self.assertRaises(Exception) as caught, writer.fenced(writer.take_over()):
                    writer.execute("CREATE TEMPORARY TABLE once (n int UNIQUE INITIALLY DEFERRED)")
                    writer.execute("INSERT INTO once VALUES (1), (1)")
                self.assertIn(type(caught.exception).__name__, ["IntegrityError", "UniqueViolation"])
                self.assertEqual(getattr(caught.exception, "__notes__", []), [])

    def test_commit_errors_match_the_shared_table(self) -> None:
        table = (Path(__file__).absolute().parents[2] / "testdata/commit-errors.csv").read_text()
        rows = [line.split(",") for line in table.splitlines() if line.startswith(SERVERS)]
        self.assertTrue(rows)
        for database, state, number, outcome, severity, cause in rows:
            with self.subTest(cause, state=state, number=number), ExitStack() as stack:
                if database == "mysql":
                    writer, error = mysqlclient(stack, database), MySQLdb.OperationalError(int(number), cause)
                else:
                    writer, error = psycopg3(stack, database), psycopg.errors.lookup(state)(cause)
                    error._info = {psycopg.pq.DiagnosticField.SEVERITY_NONLOCALIZED: severity.encode()}
                writer.target.commit = mock.Mock(side_effect=error)
                with self.assertRaises(highwater.OutcomeUnknown if outcome == "unknown" else type(error)):
                    with writer.fenced(writer.take_over()):
                        writer.pay(1)

    def test_a_commit_is_judged_wherever_the_driver_keeps_the_code(self) -> None:
        def connector(errno: int) -> Exception:  # as MariaDB's reports it
            error = MySQLdb.OperationalError("failed")
            error.errno, error.sqlstate = errno, "HY000"
            return error

        def pg8000(sqlstate: str, severity: str = "ERROR") -> Exception:
            return MySQLdb.OperationalError({"V": severity, "C": sqlstate})

        def asyncpg(severity: str) -> Exception:
            error = MySQLdb.OperationalError("failed")
            error.sqlstate, error.severity_en = "42501", severity
            return error

        for error, is_refusal in (
            (connector(2026), False), (connector(1205), True), (pg8000("57P01"), False), (pg8000("40001"), True),
            (pg8000("42501", "PANIC"), False), (asyncpg("PANIC"), False), (asyncpg("ERROR"), True),
        ):
            with self.subTest((error, is_refusal)), ExitStack() as stack:
                writer = mysqlclient(stack, "mysql")
                writer.target.commit = mock.Mock(side_effect=error)
                with self.assertRaises(MySQLdb.OperationalError if is_refusal else highwater.OutcomeUnknown):
                    with writer.fenced(writer.take_over()):
                        writer.pay(1)

    def test_django_saves_the_block_after_an_interrupted_commit(self) -> None:
        def commit(driver: Any) -> None:
            driver.pgconn.send_query(b"COMMIT")
            raise TimeoutError  # as a signal's handler does

        for database in "default", "postgresql":
            with self.subTest(database), ExitStack() as stack:
                writer = django(stack, database)
                with ExitStack() as fault, self.assertRaises(highwater.OutcomeUnknown):
                    with writer.fenced(writer.take_over()):
                        fault.enter_context(mock.patch.object(psycopg.Connection, "commit", commit))
                with writer.fenced(writer.take_over()):
                    writer.pay(1)
                self.assertEqual(committed("postgresql", writer.invoice), [1])

    def test_a_failed_hook_of_sqlalchemy_says_that_the_block_committed(self) -> None:
        def hook(session: Any) -> None:
            with session.bind.connect() as other:
                other.execute(sqlalchemy.text("SELECT no_such_column"))

        for database in CONNECT:
            with self.subTest(database), ExitStack() as stack:
                writer = orm(stack, database)
                sqlalchemy.event.listen(writer.target, "after_commit", hook)
                with self.assertRaisesRegex(Exception, "no_such") as caught, writer.fenced(writer.take_over()):
                    writer.pay(1)
                self.assertIn("already committed", caught.exception.__notes__[0])
                self.assertEqual(writer.committed(), [1])

    def test_a_limit_on_selected_rows_does_not_matter(self) -> None:
        for helper, database in helpers("mysql"):
            with self.subTest(helper), ExitStack() as stack:
                writer = helper(stack, database)
                lease = writer.take_over()
                with writer.fenced(lease):
                    writer.execute("SET sql_select_limit = 1")
                with writer.fenced(lease):
                    writer.pay(1)
                self.assertEqual(writer.committed(), [1])

    def test_a_rollback_inside_the_block_is_not_a_success(self) -> None:
        for helper, database in helpers(*CONNECT):
            with self.subTest((helper, database)), ExitStack() as stack:
                writer = helper(stack, database)
                with self.assertRaisesRegex(highwater.HighwaterError, "inside"), writer.fenced(writer.take_over()):
                    writer.pay(1)
                    writer.execute("ROLLBACK")  # as after a deadlock that the block suppresses
                self.assertEqual(writer.committed(), [])

    def test_a_commit_inside_the_block_is_not_a_failure(self) -> None:
        for database in SERVERS:
            with self.subTest(database), ExitStack() as stack:
                writer = dbapi(stack, database)
                with writer.fenced(writer.take_over()) as cursor:
                    writer.pay(1)
                    cursor.connection.commit()
                self.assertEqual(writer.committed(), [1])

    def test_a_last_commit_succeeds_on_mariadb_after_a_caught_duplicate_or_ddl(self) -> None:
        for duplicate, statement in product([True, False], ["DO 0", "COMMIT", "DROP TABLE IF EXISTS absent"]):
            with self.subTest((duplicate, statement)), ExitStack() as stack:
                writer = dbapi(stack, "mysql")
                with writer.fenced(writer.take_over()):
                    writer.pay(1)
                    if duplicate:
                        self.assertRaises(pymysql.IntegrityError, writer.pay, 1)
                    writer.execute(statement)
                    if statement != "COMMIT":
                        writer.target.commit()
                self.assertEqual(writer.committed(), [1])

    def test_the_statements_that_a_block_and_a_seal_add_on_mariadb(self) -> None:
        def received() -> int:
            cursor.execute("SHOW SESSION STATUS LIKE 'Questions'")
            return int(cursor.fetchone()[1])

        with ExitStack() as stack:
            writer = dbapi(stack, "mysql", partial(CONNECT["mysql"], autocommit=True))
            stack.enter_context(mock.patch("highwater._sql.passes.cover", return_value=True))  # a recent pass
            cursor, others = writer.target.cursor(), len(["BEGIN", "COMMIT", "SHOW"])
            start = received()
            with client.hold(uuid.uuid4().hex, seal=writer.target) as lease:
                sealed = received()
                with writer.fenced(lease):
                    pass
            self.assertEqual((sealed - start - others, received() - sealed - others), (4, 7))

    def test_django_keeps_a_wrapper_that_the_block_adds(self) -> None:
        def wrapper(execute: Callable[..., Any], *arguments: Any) -> Any:
            return execute(*arguments)

        with ExitStack() as stack:
            writer, wrappers = django(stack, "mysql"), connections["mysql"].execute_wrappers
            stack.callback(wrappers.clear)
            with writer.fenced(writer.take_over()):
                wrappers.append(wrapper)
            self.assertEqual(wrappers, [wrapper])

    def test_a_session_cannot_commit_after_a_rollback_inside_the_block(self) -> None:
        for database in CONNECT:
            with self.subTest(database), ExitStack() as stack:
                writer = orm(stack, database)
                with self.assertRaisesRegex(highwater.HighwaterError, "nothing"), writer.fenced(writer.take_over()):
                    writer.target.rollback()
                    self.assertRaises(highwater.HighwaterError, writer.target.commit)
                writer.target.commit()

    def test_a_connection_that_django_closes_inside_the_block_is_no_eviction(self) -> None:
        for database in "default", "mysql", "sqlite":
            with self.subTest(database), ExitStack() as stack:
                writer = django(stack, database)
                with self.assertRaisesRegex(highwater.HighwaterError, "closed the database connection.*nothing"):
                    with writer.fenced(writer.take_over()):
                        close_old_connections()

    def test_a_failure_after_a_commit_inside_the_block_says_so(self) -> None:
        owners: list[Helper] = [dbapi, orm]  # Django forbids a commit in a block
        for helper, database in [*product(owners, SERVERS), (psycopg3, "postgresql")]:
            for commit in True, False:
                with self.subTest((helper, database, commit)), ExitStack() as stack:
                    writer = helper(stack, database)
                    with self.assertRaisesRegex(Exception, "no_such") as caught, writer.fenced(writer.take_over()):
                        writer.pay(1)
                        if commit:
                            writer.target.commit()
                        writer.execute("SELECT no_such_column")
                    notes = "".join(getattr(caught.exception, "__notes__", []))
                    self.assertEqual(("commit" in notes, writer.committed()), (commit, [1] if commit else []))

    def test_a_lost_lease_says_whether_a_block_had_committed(self) -> None:
        for (helper, database), commits in product(helpers(*CONNECT), [True, False]):
            with self.subTest((helper, database, commits)), ExitStack() as stack:
                writer = helper(stack, database)
                writer.invoice = uuid.uuid4().hex
                hold = client.hold(f"invoices/{writer.invoice}", seal=writer.target or database)
                with self.assertRaises(highwater.LeaseLost) as caught, hold as lease:
                    with suppress(KeyError), writer.fenced(lease):
                        writer.pay(1)
                        if not commits:
                            raise KeyError
                    client.revoke(lease.resource)
                notes = "".join(getattr(caught.exception, "__notes__", []))
                self.assertEqual(("commit" in notes, writer.committed()), (commits, [1] if commits else []))

    def test_a_lost_lease_mentions_the_applications_own_commit(self) -> None:
        with ExitStack() as stack:
            writer = django(stack, "postgresql")
            writer.invoice = uuid.uuid4().hex
            with self.assertRaises(highwater.LeaseLost) as caught, client.hold(f"invoices/{writer.invoice}") as lease:
                with transaction.atomic("postgresql"), writer.fenced(lease):
                    writer.pay(1)
                client.revoke(lease.resource)
            self.assertIn("commit", caught.exception.__notes__[0])
            self.assertEqual(writer.committed(), [1])

    def test_a_second_block_on_one_connection_is_refused(self) -> None:
        owners: list[Helper] = [dbapi, orm]
        for helper in owners:
            with self.subTest(helper), ExitStack() as stack:
                writer = helper(stack, "postgresql")
                lease = writer.take_over()
                with writer.fenced(lease):
                    writer.pay(1)
                    with self.assertRaisesRegex(highwater.BadRequest, "already"), writer.fenced(lease):
                        pass
                    self.assertEqual(writer.committed(), [])
                self.assertEqual(writer.committed(), [1])

    def test_a_block_joins_a_psycopg_transaction(self) -> None:
        for autocommit in True, False:
            with self.subTest(autocommit), ExitStack() as stack:
                connection = psycopg.connect(POSTGRES, autocommit=autocommit)
                writer = dbapi(stack, "postgresql", lambda: connection)
                lease = writer.take_over()
                with connection.transaction():
                    with writer.fenced(lease):
                        writer.pay(1)
                    with suppress(KeyError), writer.fenced(lease):
                        writer.pay(2)
                        raise KeyError
                    self.assertEqual(writer.committed(), [])
                self.assertEqual(writer.committed(), [1])

    def test_the_applications_row_type_does_not_matter(self) -> None:
        def sqlite() -> sqlite3.Connection:
            connection = sqlite3.connect(SQLITE)
            connection.row_factory = lambda *_: object()
            return connection

        cases: list[tuple[str, Callable[[], Any]]] = [
            ("postgresql", partial(psycopg.connect, POSTGRES, row_factory=psycopg.rows.class_row(object))),
            ("postgresql", partial(CONNECT["postgresql"], cursor_factory=psycopg2.extras.RealDictCursor)),
            ("mysql", partial(CONNECT["mysql"], cursorclass=pymysql.cursors.SSDictCursor)),
            ("sqlite", sqlite),
        ]
        for database, connect in cases:
            with self.subTest(connect), ExitStack() as stack:
                writer = dbapi(stack, database, connect)
                with writer.fenced(writer.take_over()):
                    writer.pay(1)
                self.assertEqual(writer.committed(), [1])

    def test_an_autocommit_engine_is_refused(self) -> None:
        engine = sqlalchemy.create_engine(
            "postgresql+psycopg2://", creator=CONNECT["postgresql"], isolation_level="AUTOCOMMIT",
        )
        self.addCleanup(engine.dispose)
        with engine.connect() as connection, self.assertRaisesRegex(highwater.BadRequest, "AUTOCOMMIT"):
            highwater.sqlalchemy.fenced(connection, client.take_over("autocommit")).__enter__()

    def test_a_failed_django_hook_says_that_the_block_committed(self) -> None:
        with ExitStack() as stack:
            writer = django(stack, "sqlite")
            with self.assertRaises(ZeroDivisionError) as caught, writer.fenced(writer.take_over()):
                transaction.on_commit(lambda: 1 / 0, "sqlite")
            self.assertIn("already committed", caught.exception.__notes__[0])

    def test_a_connection_that_djangos_health_check_replaces_is_no_eviction(self) -> None:
        with ExitStack() as stack:
            writer, connection = django(stack, "postgresql"), connections["postgresql"]
            writer.execute("SELECT 1")
            connection.close_if_unusable_or_obsolete()  # as at the start of a request
            connection.connection.close()
            with self.assertRaises(IntegrityError), writer.fenced(writer.take_over()):
                writer.execute("CREATE TEMPORARY TABLE once (n int UNIQUE INITIALLY DEFERRED)")
                writer.execute("INSERT INTO once VALUES (1), (1)")

    def test_sqlite_in_a_transaction_says_which_settings_it_needs(self) -> None:
        with ExitStack() as stack:
            writer = dbapi(stack, "sqlite")
            lease = writer.take_over()
            writer.execute("BEGIN")  # as always with autocommit=False
            with self.assertRaisesRegex(highwater.BadRequest, "PRAGMA foreign_keys = ON"), writer.fenced(lease):
                pass
            for statement in "ROLLBACK", "PRAGMA foreign_keys = ON", "PRAGMA synchronous = EXTRA", "BEGIN":
                writer.execute(statement)
            with writer.fenced(lease):
                writer.pay(1)
            self.assertEqual(writer.committed(), [1])


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_loss_that_cancels_the_block_mentions_its_commit(self) -> None:
        async def lose() -> None:
            kit.revoke(lease.resource)
            await asyncio.Future()

        kit = highwater.testing.AsyncClient()
        engine = create_async_engine(POSTGRES.replace("postgres:", "postgresql+asyncpg:", 1))
        self.addAsyncCleanup(engine.dispose)
        for interrupts, note in (False, "already committed"), (True, "may have committed"):
            invoice = uuid.uuid4().hex
            with self.subTest(note):
                with self.assertRaises(highwater.LeaseLost) as caught:
                    async with engine.connect() as connection, kit.hold(f"invoices/{invoice}") as lease:
                        async with highwater.sqlalchemy.fenced_async(connection, lease):
                            await connection.execute(sqlalchemy.text(f"INSERT INTO payments VALUES ('{invoice}', 1)"))
                            if interrupts:
                                sqlalchemy.event.listen(connection.sync_connection, "commit", lambda _: _await(lose()))
                        await lose()
                self.assertIn(note, caught.exception.__notes__[0])

    async def test_repeated_cancellation_rolls_back(self) -> None:
        engine = create_async_engine(POSTGRES.replace("postgres:", "postgresql+asyncpg:", 1))
        self.addAsyncCleanup(engine.dispose)
        session, invoice = await self.enterAsyncContext(AsyncSession(engine)), uuid.uuid4().hex
        with anyio.CancelScope() as scope:
            async with highwater.sqlalchemy.fenced_async(session, client.take_over(f"invoices/{invoice}")):
                await session.execute(sqlalchemy.text(f"INSERT INTO payments VALUES ('{invoice}', 1)"))
                scope.cancel()
                await asyncio.Future()
        await session.commit()
        with closing(CONNECT["postgresql"]()) as connection:
            connection.cursor().execute("SET lock_timeout = '60s'; LOCK payments")  # waits for open writers
        self.assertEqual(committed("postgresql", invoice), [])
