"""A stalled holder does not block its successor. python_test.go provides the databases."""

import asyncio
import pickle
import sqlite3
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack
from functools import partial
from itertools import product
from typing import Any

from sqlalchemy import insert
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import highwater
from test_fenced import CONNECT, MYSQLCLIENT, POSTGRES, SQLITE, Payment, committed
from writers import SERVERS, Helper, Writer, client, dbapi, helpers


def succeed(database: str, invoice: str, amount: int) -> None:
    """Take the invoice over on a new connection, and pay."""
    with ExitStack() as stack:
        successor = dbapi(stack, database)
        successor.invoice = invoice
        with successor.fenced(successor.take_over()):
            successor.pay(amount)


class Blocking(unittest.TestCase):
    def concurrently(self, test: Callable[[Writer], None], *databases: str) -> None:
        """Run a test that waits for the guard on each helper at once."""
        def run(helper: Helper, database: str) -> None:
            with ExitStack() as stack:
                test(helper(stack, database))

        with ThreadPoolExecutor(10) as pool:
            for case, future in {case: pool.submit(run, *case) for case in helpers(*databases)}.items():
                with self.subTest(case):
                    future.result()

    def assert_is_also_the_drivers(self, error: Any) -> None:
        """Programs written before GuardBusy and Evicted retry on the driver's or the framework's error."""
        theirs = error.__context__
        self.assertNotIsInstance(theirs, highwater.HighwaterError)
        self.assertIsInstance(error, type(theirs))
        self.assertIs(error.__cause__, theirs.__cause__ or theirs)
        for name in "args", "pgcode", "sqlstate", "sqlite_errorname", "orig":
            self.assertEqual(getattr(error, name, None), getattr(theirs, name, None))
        copy = pickle.loads(pickle.dumps(error))
        self.assertEqual((copy.code, copy.resource, str(copy)), (error.code, error.resource, str(error)))

    def test_a_successor_evicts_a_stalled_holder(self) -> None:
        def test(stalled: Writer) -> None:
            lease = stalled.take_over()
            with self.assertRaises(highwater.Evicted) as caught, stalled.fenced(lease):
                stalled.pay(1)
                succeed(stalled.database, stalled.invoice, 2)
                stalled.pay(3)
            self.assertEqual((caught.exception.resource, stalled.committed()), (lease.resource, [2]))
            self.assert_is_also_the_drivers(caught.exception)

        self.concurrently(test, *SERVERS)

    def test_each_helper_evicts_and_the_evicted_block_does_not_succeed(self) -> None:
        def test(successor: Writer) -> None:
            with ExitStack() as stack:
                stalled = dbapi(stack, successor.database)
                with self.assertRaises(highwater.Evicted), stalled.fenced(stalled.take_over()):
                    stalled.pay(1)
                    successor.invoice = stalled.invoice
                    with successor.fenced(successor.take_over()):
                        successor.pay(2)
            self.assertEqual(successor.committed(), [2])

        self.concurrently(test, *SERVERS)

    def test_a_block_cannot_write_after_a_ping_has_reconnected(self) -> None:
        admin = dbapi(self.enterContext(ExitStack()), "mysql", partial(CONNECT["mysql"], autocommit=True))
        admin.execute("CREATE TABLE pings (n int)")  # has no triggers, as under a cooperative guard
        self.addCleanup(admin.execute, "DROP TABLE pings")
        for connect, autocommit in product((CONNECT["mysql"], MYSQLCLIENT), (False, True)):
            with self.subTest(connect, autocommit=autocommit), ExitStack() as stack:
                writer = dbapi(stack, "mysql", partial(connect, autocommit=autocommit))
                with self.assertRaises(highwater.OutcomeUnknown), writer.fenced(writer.take_over()):
                    admin.execute(f"KILL {writer.target.thread_id()}")  # as an eviction does
                    writer.target.ping(True)
                    writer.execute("INSERT INTO pings VALUES (1)")
                self.assertEqual(admin.execute("DELETE FROM pings"), 0)
                with writer.fenced(writer.take_over()):
                    writer.target.ping(True)
                    writer.pay(1)
                self.assertEqual(writer.committed(), [1])

    def test_a_transaction_that_cannot_be_evicted_makes_the_guard_busy(self) -> None:
        def test(writer: Writer) -> None:
            lease = writer.take_over()
            with ExitStack() as stack, dbapi(stack, writer.database).fenced(lease):  # an equal token is never evicted
                with self.assertRaisesRegex(highwater.GuardBusy, lease.resource) as caught, writer.fenced(lease):
                    pass
            self.assertEqual(caught.exception.resource, lease.resource)
            self.assert_is_also_the_drivers(caught.exception)
            with writer.fenced(lease):
                writer.pay(1)
            self.assertEqual(writer.committed(), [1])

        self.concurrently(test, *SERVERS)
        with ExitStack() as stack:
            test(dbapi(stack, "sqlite", partial(sqlite3.connect, SQLITE, timeout=0)))

    def test_an_account_that_cannot_evict_is_told_to_reinstall_on_mysql(self) -> None:
        with ExitStack() as stack:
            root = dbapi(stack, "mysql")
            root.execute("CREATE OR REPLACE USER old@localhost")
            for grant in "INSERT ON payments", "EXECUTE ON PROCEDURE fence.enter", "EXECUTE ON PROCEDURE fence.leave":
                root.execute(f"GRANT {grant} TO old@localhost")
            writer = dbapi(stack, "mysql", partial(CONNECT["mysql"], user="old"))
            with self.assertRaisesRegex(highwater.HighwaterError, "lacks fence.take_over.*highwater fence install"):
                with writer.fenced(writer.take_over()):
                    writer.pay(1)
            self.assertEqual(writer.committed(), [])


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_an_evicted_holder_is_told(self) -> None:
        engine = create_async_engine(POSTGRES.replace("postgres:", "postgresql+asyncpg:", 1))
        self.addAsyncCleanup(engine.dispose)
        session, invoice = await self.enterAsyncContext(AsyncSession(engine)), uuid.uuid4().hex
        with self.assertRaises(highwater.Evicted):
            async with highwater.sqlalchemy.fenced_async(session, client.take_over(f"invoices/{invoice}")):
                session.add(Payment(invoice=invoice, amount=1))  # flushed at the end
                await asyncio.to_thread(succeed, "postgresql", invoice, 2)
        self.assertEqual(committed("postgresql", invoice), [2])

    async def test_a_holder_evicted_before_its_socket_closes_is_told_and_continues(self) -> None:
        fatal = b"SFATAL\0C57P01\0Mterminating connection due to administrator command\0\0"

        async def pay(engine: Any, kind: str, explicit: bool, invoice: str, evicted: bool) -> None:
            payment = {"invoice": invoice, "amount": -1 if evicted else 1}
            async with AsyncExitStack() as stack:
                target = await stack.enter_async_context(
                    engine.connect() if kind == "connection" else AsyncSession(engine)
                )
                if explicit:
                    await stack.enter_async_context(target.begin())
                async with highwater.sqlalchemy.fenced_async(target, client.take_over(f"invoices/{invoice}")):
                    if evicted:
                        connection = target if kind == "connection" else await target.connection()
                        protocol = (await connection.get_raw_connection()).driver_connection._protocol
                        protocol.data_received(b"E" + (len(fatal) + 4).to_bytes(4) + fatal)
                    if kind in ("connection", "statement"):
                        await target.execute(insert(Payment).values(payment))
                    else:
                        target.add(Payment(**payment))
                    if kind == "flush":
                        await target.flush()

        for kind, explicit in product(("connection", "statement", "flush", "final flush"), (False, True)):
            engine = create_async_engine(POSTGRES.replace("postgres:", "postgresql+asyncpg:", 1), pool_size=1)
            self.addAsyncCleanup(engine.dispose)
            invoice = uuid.uuid4().hex
            with self.subTest(kind, explicit=explicit):
                with self.assertRaises(highwater.Evicted):
                    await pay(engine, kind, explicit, invoice, evicted=True)
                await pay(engine, kind, explicit, invoice, evicted=False)
                self.assertEqual(committed("postgresql", invoice), [1])
