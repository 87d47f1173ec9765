"""A seal or a block never commits what an implicit transaction has written. python_test.go provides the databases."""

import sqlite3
import unittest
import uuid
from contextlib import ExitStack, closing
from itertools import product
from unittest import mock

import psycopg
from sqlalchemy import event, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import highwater
import highwater.testing
from bills import Bill, Books, Entry, client
from counters import ASYNCPG, asyncpg, dbapi, engine, latest, new_counter, orm, psycopg3, run
from highwater.sqlalchemy import fenced, fenced_async
from test_fenced import CONNECT, MYSQLCLIENT, POSTGRES

REMEDY = "Commit or roll back just before "


def mysqlclient(stack, database):
    return dbapi(stack, database, connect=MYSQLCLIENT)


def always_open(stack, database):
    """Connect to SQLite with autocommit=False, as the manual does."""
    connection = CONNECT[database](autocommit=True, timeout=0)
    connection.executescript("PRAGMA foreign_keys = ON; PRAGMA synchronous = EXTRA")
    connection.autocommit = False
    return dbapi(stack, database, connect=lambda: connection)


POSTGRESQL = [("postgresql", each) for each in (dbapi, psycopg3, orm, asyncpg)]
MYSQL = [("mysql", each) for each in (dbapi, mysqlclient, orm)]
SQLITE = [("sqlite", each) for each in (dbapi, always_open, orm)]


def debit(name):
    return f"INSERT INTO notes VALUES ('{name}')"


def is_saved(database, name):
    return bool(run(database, f"SELECT count(*) FROM notes WHERE note = '{name}'"))


class PendingWrites(unittest.TestCase):
    def assert_refused(self, holder, name):
        sealing = client.hold(f"counts/{name}", seal=holder.seal)
        when = "the block" if holder.seal is holder.fenced else "you take the lease"
        self.assertRaisesRegex(highwater.BadRequest, REMEDY + when, sealing.__enter__)
        with client.hold(f"counts/{name}") as lease:
            self.assertRaisesRegex(highwater.BadRequest, REMEDY + "the block", holder.add, lease, 7)

    def test_a_failure_after_a_seal_or_a_block_saves_no_earlier_debit(self):
        name = uuid.uuid4().hex
        for seals in True, False:
            with self.assertRaises(highwater.BadRequest), psycopg.connect(POSTGRES) as connection:
                connection.execute(debit(name))
                with client.hold(name, seal=connection if seals else None) as lease:
                    with highwater.dbapi.fenced(connection, lease):
                        pass
                raise KeyError
            self.assertFalse(is_saved("postgresql", name))

    def test_a_write_is_refused_and_stays_pending(self):
        for database, helper in POSTGRESQL + MYSQL + SQLITE:
            with self.subTest((database, helper)), ExitStack() as stack:
                name, holder = new_counter(database), helper(stack, database)
                holder.query(debit(name))
                self.assert_refused(holder, name)
                self.assertFalse(is_saved(database, name))
                holder.reset()
                with client.hold(f"counts/{name}", seal=holder.seal) as lease:
                    holder.add(lease, 7)
                self.assertEqual((is_saved(database, name), run(database, latest(name))), (True, 107))

    def test_a_read_is_refused_only_where_the_database_cannot_tell_it_from_a_write(self):
        for (database, helper), seals in product(POSTGRESQL + MYSQL + SQLITE, [False, True]):
            with self.subTest((database, helper, seals)), ExitStack() as stack:
                name, holder = new_counter(database), helper(stack, database)
                holder.query(latest(name))
                if database == "mysql":
                    self.assert_refused(holder, name)
                    continue
                with client.hold(f"counts/{name}", seal=holder.seal if seals else None) as lease:
                    holder.add(lease, 7)
                self.assertEqual(run(database, latest(name)), 107)

    def test_locks_sequences_and_temporary_tables_count_as_writes(self):
        run("postgresql", f"CREATE SEQUENCE {(sequence := f'serials_{uuid.uuid4().hex}')}")
        for database, helper, sql in [
            ("postgresql", psycopg3, "SELECT 1 FROM counts WHERE name = '{}' FOR UPDATE"),
            ("postgresql", psycopg3, f"SELECT nextval('{sequence}')"),
            ("postgresql", psycopg3, "CREATE TEMPORARY TABLE scratch (n int)"),
            ("sqlite", always_open, "CREATE TEMPORARY TABLE scratch (n int)"),
            ("sqlite", dbapi, "BEGIN IMMEDIATE"),
            ("mysql", orm, "BEGIN"),
        ]:
            with self.subTest(sql), ExitStack() as stack:
                name, holder = new_counter(database), helper(stack, database)
                holder.query(sql.format(name))
                self.assert_refused(holder, name)

    def test_another_connections_lock_on_sqlite_is_no_write_of_this_one(self):
        with ExitStack() as stack, client.hold("counts/locked") as lease:
            holder, other = always_open(stack, "sqlite"), stack.enter_context(closing(CONNECT["sqlite"]()))
            other.execute("BEGIN EXCLUSIVE")
            self.assertRaises(highwater.GuardBusy, holder.fenced(lease).__enter__)

    def test_a_write_to_an_attached_database_is_refused(self):
        with ExitStack() as stack:
            connection = sqlite3.connect(":memory:", autocommit=True)
            connection.executescript("""ATTACH ':memory:' AS "a ""b"; CREATE TABLE "a ""b".notes (note)""")
            connection.autocommit = False
            holder = dbapi(stack, "sqlite", connect=lambda: connection)
            holder.query(debit("attached"))
            self.assert_refused(holder, "attached")


class BetweenBlocks(unittest.TestCase):
    def test_the_cure_for_a_read_needs_no_new_lease(self):
        cure = r"Call session.commit\(\) and session.expire_all\(\) just before the block"
        for database in "postgresql", "mysql":
            with self.subTest(database), Books(database) as books, Session(engine(books, database)) as session:
                name = books.new()
                with client.hold(f"bills/{name}", seal=session) as lease:
                    bill = session.get(Bill, name)
                    for amount in 100, 101:
                        self.assertEqual(bill.amount, amount)
                        self.assertRaisesRegex(highwater.BadRequest, cure, fenced(session, lease).__enter__)
                        session.commit()
                        session.expire_all()
                        with fenced(session, lease):
                            bill.amount += 1
                self.assertEqual(books.amount(name), 102)


class Sessions(unittest.TestCase):
    def setUp(self):
        self.books = self.enterContext(Books("postgresql"))
        self.name, self.engine = self.books.new(), engine(self.books, "postgresql")
        self.lease = self.enterContext(client.hold(f"bills/{self.name}"))

    def test_every_database_of_a_session_is_checked(self):
        for database in CONNECT:
            other = engine(self.books, database)
            with self.subTest(database), Session(self.engine, binds={Entry: other}) as session:
                session.execute(text(debit(self.name)), bind_arguments={"bind": other})
                self.assertRaisesRegex(highwater.BadRequest, REMEDY, fenced(session, self.lease).__enter__)
                self.assertFalse(is_saved(database, self.name))
                session.commit()
                self.assertTrue(is_saved(database, self.name))

    def test_a_database_without_support_may_have_written(self):
        other = engine(self.books, "sqlite")
        with Session(self.engine) as session:
            session.execute(text("SELECT 1"), bind_arguments={"bind": other})
            with mock.patch.object(other.dialect, "name", "oracle"):
                self.assertRaisesRegex(highwater.BadRequest, "cannot tell", fenced(session, self.lease).__enter__)

    def test_the_connection_that_a_session_has_lent_is_checked(self):
        with Session(self.engine) as session:
            session.bulk_insert_mappings(Entry, [{"bill": self.name, "entry": "bulk"}])
            self.assertRaisesRegex(highwater.BadRequest, REMEDY, fenced(session.connection(), self.lease).__enter__)

    def test_a_connection_that_a_session_would_commit_is_checked(self):
        with self.engine.connect() as connection:
            connection.execute(text(debit(self.name)))
            with Session(connection, join_transaction_mode="control_fully") as session:
                self.assertRaisesRegex(highwater.BadRequest, REMEDY, fenced(session, self.lease).__enter__)
            self.assertEqual(connection.scalar(text(f"SELECT count(*) FROM notes WHERE note = '{self.name}'")), 1)

    def test_a_transaction_that_the_application_ends_can_have_written(self):
        with Session(self.engine) as session, session.begin():
            session.execute(text(debit(self.name)))
            with fenced(session, self.lease):
                session.get(Bill, self.name).amount += 7
        self.assertEqual((is_saved("postgresql", self.name), self.books.amount(self.name)), (True, 107))


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_write_is_refused_and_stays_pending(self):
        leases, pool = highwater.testing.AsyncClient(), create_async_engine(ASYNCPG)
        self.addAsyncCleanup(pool.dispose)
        connection = await self.enterAsyncContext(await psycopg.AsyncConnection.connect(POSTGRES))
        session = await self.enterAsyncContext(AsyncSession(pool))
        for target, block, statement in (connection, highwater.dbapi.fenced_async, str), (session, fenced_async, text):
            await target.execute(statement(debit(name := uuid.uuid4().hex)))
            with self.assertRaisesRegex(highwater.BadRequest, REMEDY):
                await leases.hold(name, seal=target).__aenter__()
            with self.assertRaisesRegex(highwater.BadRequest, REMEDY):
                async with leases.hold(name) as lease, block(target, lease):
                    pass
            self.assertFalse(is_saved("postgresql", name))
            await target.commit()
            self.assertTrue(is_saved("postgresql", name))


class RetriedSeals(unittest.TestCase):
    def seal_twice(self, database, holder):
        """The first try finds the guard busy, because an equal token is never evicted."""
        def seal(lease):
            tries.append(lease)
            if len(tries) == 1:
                blocker.enter_context(dbapi(blocker, database).fenced(lease))
            else:
                blocker.close()
            return holder.fenced(lease)

        tries = []
        with ExitStack() as blocker, client.hold(f"counts/{uuid.uuid4().hex}", seal=seal, wait=60):
            self.assertEqual(len(tries), 2)

    def test_a_seal_does_not_take_its_own_claim_for_a_write(self):
        for database, helper, sql in [
            ("mysql", orm, "SET @fence_wait = 0"), ("sqlite", always_open, "SELECT 1"),
            ("sqlite", orm, "PRAGMA busy_timeout = 0"),
        ]:
            with self.subTest((database, helper)), ExitStack() as stack:
                (holder := helper(stack, database)).query(sql)
                self.seal_twice(database, holder)

    def test_it_keeps_the_settings_of_postgresql(self):
        for helper in psycopg3, orm:
            with self.subTest(helper), ExitStack() as stack:
                (holder := helper(stack, "postgresql")).query("SET lock_timeout = '50ms'")
                self.seal_twice("postgresql", holder)
                self.assertEqual(holder.query("SELECT current_setting('lock_timeout')"), "50ms")

    def test_a_session_runs_its_begin_hook_again_after_a_failed_seal(self):
        with ExitStack() as stack:
            holder, name = orm(stack, "postgresql"), new_counter("postgresql")
            event.listen(holder.seal, "after_begin", lambda _s, _t, c: c.execute(text("SET LOCAL app.tenant = 'a'")))
            holder.query("SELECT 1")

            def seal(lease):
                dbapi(stack, "postgresql").add(client.take_over(lease.resource), 5)
                return holder.fenced(lease)

            self.assertRaises(highwater.HighwaterError, client.hold(f"counts/{name}", seal=seal).__enter__)
            self.assertEqual(holder.query("SELECT current_setting('app.tenant')"), "a")
