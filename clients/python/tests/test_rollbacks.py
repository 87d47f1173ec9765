"""A block that cannot roll back leaves nothing for the next commit. python_test.go provides the databases."""

import asyncio
import sqlite3
import unittest
import uuid
from collections.abc import Callable
from contextlib import ExitStack, closing, nullcontext, suppress
from itertools import product
from typing import Any
from unittest import mock

import asyncpg
import MySQLdb.cursors
import psycopg
import pymysql
import sqlalchemy
from django.db import Error as DjangoError
from django.db import connections
from sqlalchemy.orm import Session

import highwater
from test_fenced import CONNECT, DIALECTS, POSTGRES, SQLITE, committed
from writers import Writer, client, dbapi, django, mysqlclient, orm, psycopg3


def unread(connection: Any) -> Any:
    cursor = connection.cursor(MySQLdb.cursors.SSCursor)
    cursor.execute("SELECT 1 UNION SELECT 2")
    return cursor


def discard(cursor: Any) -> None:
    with suppress(MySQLdb.Error):  # its connection is closed
        cursor.close()


def alchemy(stack: ExitStack, database: str, is_orm: bool, connect: Callable[[], Any]) -> Writer:
    engine = sqlalchemy.create_engine(DIALECTS[database], creator=connect)
    stack.callback(engine.dispose)
    target = stack.enter_context(Session(engine) if is_orm else engine.connect())
    return Writer(
        database, lambda lease: highwater.sqlalchemy.fenced(target, lease),
        lambda sql: target.execute(sqlalchemy.text(sql)), target,
    )


class Interrupted(pymysql.Connection):
    """While `fails` is set, the server interrupts each of its rollbacks."""

    fails = False

    def rollback(self) -> None:
        self.query("ROLLBACK") if self.fails else super().rollback()

    def query(self, sql: str, unbuffered: bool = False) -> Any:
        is_hit = self.fails and sql.startswith("ROLLBACK")
        return super().query("KILL QUERY CONNECTION_ID()" if is_hit else sql, unbuffered)


def interrupted() -> Interrupted:
    return Interrupted(**CONNECT["mysql"].keywords)


class Blocking(unittest.TestCase):
    def test_an_unread_result_closes_the_connection_and_keeps_the_error(self) -> None:
        for error in KeyError, MySQLdb.DataError, None:
            with self.subTest(error), ExitStack() as stack:
                writer = mysqlclient(stack, "mysql")
                with self.assertRaises(Exception) as caught, writer.fenced(writer.take_over()):
                    writer.pay(1)
                    cursor = unread(writer.target)
                    if error:
                        raise error
                discard(cursor)
                self.assertIs(type(caught.exception), error or MySQLdb.ProgrammingError)
                self.assertRaises(MySQLdb.Error, writer.target.commit)
                self.assertIn("connection was closed", caught.exception.__notes__[0])
                writer.target.close()
                self.assertEqual(writer.committed(), [])

    def test_django_saves_nothing_after_an_unread_result_and_reports_no_eviction(self) -> None:
        for autocommit in True, False:
            with self.subTest(autocommit), ExitStack() as stack:
                writer, connection = django(stack, "mysql"), connections["mysql"]
                connection.set_autocommit(autocommit)
                with self.assertRaisesRegex(DjangoError, "out of sync") as caught, writer.fenced(writer.take_over()):
                    writer.pay(1)
                    cursor = unread(connection.connection)
                discard(cursor)
                self.assertNotIsInstance(caught.exception, highwater.Evicted)
                with nullcontext() if autocommit else self.assertRaises(DjangoError):
                    connection.commit()
                self.assertEqual(writer.committed(), [])

    def test_sqlalchemy_replaces_a_connection_whose_rollback_fails(self) -> None:
        for is_orm, joined, nested in product([False, True], repeat=3):
            with self.subTest((is_orm, joined, nested)), ExitStack() as stack:
                writer = alchemy(stack, "mysql", is_orm, interrupted)
                lease = writer.take_over()
                outer = stack.enter_context(ExitStack())
                if joined:
                    outer.enter_context(writer.target.begin())
                with ExitStack() as fault, self.assertRaises(KeyError), writer.fenced(lease):
                    writer.pay(1)
                    if nested:
                        writer.target.begin_nested()
                        writer.pay(3)
                    fault.enter_context(mock.patch.object(Interrupted, "fails", True))
                    raise KeyError
                if joined:
                    self.assertRaises(sqlalchemy.exc.PendingRollbackError, outer.close)
                    writer.target.rollback()
                with writer.fenced(lease):
                    writer.pay(2)
                self.assertEqual(writer.committed(), [2])

    def test_sqlalchemy_saves_the_block_after_one_that_failed_in_open_savepoints(self) -> None:
        for database, is_orm, depth in product(CONNECT, [False, True], [1, 2]):
            with self.subTest((database, is_orm, depth)), ExitStack() as stack:
                connect = mock.Mock(side_effect=CONNECT[database])
                writer = alchemy(stack, database, is_orm, lambda: connect())
                lease = writer.take_over()
                with self.assertRaises(ValueError), writer.fenced(lease):
                    for amount in range(depth):
                        writer.target.begin_nested()
                        writer.pay(amount)
                    raise ValueError
                with writer.fenced(lease):
                    writer.pay(9)
                self.assertEqual((writer.committed(), connect.call_count), ([9], 1))

    def test_sqlalchemy_refuses_the_transaction_that_a_failed_block_has_left(self) -> None:
        with ExitStack() as stack:
            writer = orm(stack, "mysql")
            lease = writer.take_over()
            with mock.patch.object(sqlalchemy.orm.SessionTransaction, "rollback", side_effect=TimeoutError):
                with self.assertRaises(KeyError), writer.fenced(lease):
                    raise KeyError
            with self.assertRaisesRegex(highwater.BadRequest, "earlier fenced block"), writer.fenced(lease):
                writer.pay(1)
            writer.target.close()
            with writer.fenced(lease):
                writer.pay(2)
            self.assertEqual(writer.committed(), [2])

    def test_sqlalchemy_rolls_back_a_commit_that_times_out(self) -> None:
        for is_orm in False, True:
            with self.subTest(is_orm), ExitStack() as stack:
                writer = alchemy(stack, "sqlite", is_orm, lambda: sqlite3.connect(SQLITE, timeout=0))
                lease = writer.take_over()
                with closing(sqlite3.connect(SQLITE)) as reader:
                    reader.executescript("BEGIN; SELECT count(*) FROM payments")
                    with self.assertRaises(highwater.GuardBusy), writer.fenced(lease):
                        writer.pay(1)
                with writer.fenced(lease):
                    writer.pay(2)
                self.assertEqual(writer.committed(), [2])

    def test_psycopg_does_not_hide_a_failed_rollback_to_a_savepoint(self) -> None:
        with ExitStack() as stack:
            writer = psycopg3(stack, "postgresql")
            with self.assertLogs("psycopg"), writer.target.transaction():
                with self.assertRaises(psycopg.ProgrammingError), writer.fenced(writer.take_over()):
                    writer.execute("COPY (SELECT 1) TO STDOUT")
                self.assertTrue(writer.target.closed)

    def test_a_failed_pipeline_is_rolled_back(self) -> None:
        with psycopg.connect(POSTGRES, autocommit=True) as connection:
            with self.assertRaises(psycopg.DataError), connection.pipeline():
                with highwater.dbapi.fenced(connection, client.take_over("pipeline")) as cursor:
                    cursor.execute("SELECT 1 / 0")
            self.assertEqual(connection.info.transaction_status.name, "IDLE")

    def test_an_interrupted_rollback_closes_the_connection(self) -> None:
        with ExitStack() as stack:
            writer = dbapi(stack, "mysql")
            writer.target.rollback = mock.Mock(side_effect=KeyboardInterrupt)
            with self.assertRaises(KeyboardInterrupt), writer.fenced(writer.take_over()):
                raise KeyError
            self.assertFalse(writer.target.open)

    def test_an_interrupted_begin_is_rolled_back(self) -> None:
        class Cursor(psycopg.Cursor[Any]):
            def execute(self, sql: Any, *arguments: Any) -> None:
                super().execute(sql, *arguments)
                if sql == "BEGIN":
                    raise KeyboardInterrupt

        with psycopg.connect(POSTGRES, autocommit=True, cursor_factory=Cursor) as connection:
            with self.assertRaises(KeyboardInterrupt), highwater.dbapi.fenced(connection, client.take_over("begin")):
                pass
            self.assertEqual(connection.info.transaction_status.name, "IDLE")

    def test_a_seal_that_cannot_roll_back_closes_the_connection(self) -> None:
        with closing(interrupted()) as connection:
            connection.fails, connection.commit = True, mock.Mock(side_effect=TimeoutError)
            with self.assertRaises(TimeoutError), client.hold(uuid.uuid4().hex, seal=connection):
                pass
            self.assertFalse(connection.open)

    def test_the_caller_is_told_to_close_what_the_helper_cannot(self) -> None:
        with closing(interrupted()) as connection, mock.patch.object(connection, "close", side_effect=OSError):
            with self.assertRaises(KeyError) as caught, highwater.dbapi.fenced(connection, client.take_over("open")):
                connection.fails = True
                raise KeyError
            self.assertIn("must close the connection", caught.exception.__notes__[0])
            with self.assertRaisesRegex(highwater.BadRequest, "earlier fenced block"):
                highwater.dbapi.fenced(connection, client.take_over("open")).__enter__()

    def test_a_lost_savepoint_closes_the_connection_only_if_the_block_continued(self) -> None:
        for continues in False, True:
            with self.subTest(continues), ExitStack() as stack:
                writer = orm(stack, "mysql")
                writer.execute("CREATE TEMPORARY TABLE failures (n int)")  # which lasts as long as the connection
                writer.target.commit()
                lease = writer.take_over()
                with self.assertRaisesRegex(Exception, "1213"), writer.target.begin(), writer.fenced(lease):
                    writer.pay(1)
                    writer.execute("ROLLBACK")  # as a deadlock does; blocks.py has real ones
                    if continues:
                        writer.execute("INSERT INTO failures VALUES (1)")
                    writer.execute("SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213")
                with self.assertRaises(Exception) if continues else nullcontext():
                    writer.target.rollback()
                    writer.execute("DROP TEMPORARY TABLE failures")


class Asyncpg(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.connection, self.invoice = await asyncpg.connect(POSTGRES), uuid.uuid4().hex
        self.addAsyncCleanup(self.connection.close)
        self.block = highwater.dbapi.fenced_async(self.connection, client.take_over(f"invoices/{self.invoice}"))

    async def pay(self, amount: int) -> None:
        await self.connection.execute(f"INSERT INTO payments VALUES ('{self.invoice}', {amount})")

    def time_out(self, prefix: str, is_sent: bool = False) -> None:
        async def execute(connection: Any, sql: str) -> None:
            if is_sent or not sql.startswith(prefix):
                await send(connection, sql)
            if sql.startswith(prefix):
                raise TimeoutError

        send = asyncpg.Connection.execute
        self.enterContext(mock.patch.object(asyncpg.Connection, "execute", execute))

    async def test_another_tasks_statement_closes_the_connection(self) -> None:
        with self.assertRaisesRegex(asyncpg.InterfaceError, "another operation") as caught:
            async with self.block:
                await self.pay(1)
                await asyncio.gather(self.connection.execute("SELECT pg_sleep(1)"), self.pay(2))
        self.assertNotIsInstance(caught.exception, highwater.Evicted)
        self.assertTrue(self.connection.is_closed())

    async def test_a_stale_token_leaves_the_connection_open(self) -> None:
        await self.connection.execute("SELECT fence.enter($1, 999999999999999)", self.invoice)
        send = asyncpg.Connection.execute

        async def execute(connection: Any, sql: str) -> None:
            for _ in range(10):  # enough turns of the event loop for a pending cancellation to arrive
                await asyncio.sleep(0)
            await send(connection, sql)

        with mock.patch.object(asyncpg.Connection, "execute", execute), self.assertRaises(highwater.StaleToken):
            async with highwater.testing.AsyncClient().hold(self.invoice) as lease:
                await self.enterAsyncContext(highwater.dbapi.fenced_async(self.connection, lease))
        self.assertTrue(lease.lost.is_set())
        self.assertFalse(self.connection.is_closed() or self.connection.is_in_transaction())

    async def test_a_begin_that_times_out_closes_the_connection(self) -> None:
        self.time_out("BEGIN", is_sent=True)
        with self.assertRaises(TimeoutError):
            await self.enterAsyncContext(self.block)
        self.assertTrue(self.connection.is_closed())

    async def test_a_commit_that_times_out_is_rolled_back(self) -> None:
        self.time_out("COMMIT")
        with self.assertRaises(TimeoutError):
            async with self.block:
                await self.pay(1)
        await self.connection.execute("END")
        self.assertEqual(committed("postgresql", self.invoice), [])

    async def test_a_savepoint_whose_release_times_out_closes_the_connection(self) -> None:
        await self.connection.transaction().start()
        self.time_out("RELEASE")
        with self.assertRaises(TimeoutError):
            async with self.block:
                await self.pay(1)
        self.assertTrue(self.connection.is_closed())
