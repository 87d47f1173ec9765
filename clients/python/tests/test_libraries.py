"""Fenced blocks in the settings in which services use their libraries. python_test.go provides the databases."""

import asyncio
import importlib
import sqlite3
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import product
from types import SimpleNamespace

import psycopg
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import highwater
import highwater.testing
import writers
from bills import Bill, Books, Entry, Profile, client
from counters import ASYNCPG, engine
from events import PATIENCE
from highwater.sqlalchemy import fenced
from pages import run_blocks
from test_fenced import CONNECT, DIALECTS, POSTGRES, SQLITE
from wrapped_drivers import Proxy
from writers import SERVERS


class Drivers(unittest.TestCase):
    def test_an_instrumented_connection_seals_and_writes(self):
        for database, connect in [*CONNECT.items(), ("psycopg", partial(psycopg.connect, POSTGRES))]:
            name = uuid.uuid4().hex
            with self.subTest(database), closing(Proxy(connect())) as connection:
                with client.hold(f"invoices/{name}", seal=connection) as lease:
                    with highwater.dbapi.fenced(connection, lease) as cursor:
                        cursor.execute(f"INSERT INTO payments VALUES ('{name}', 7)")
                connection.rollback()
                (cursor := connection.cursor()).execute(f"SELECT amount FROM payments WHERE invoice = '{name}'")
                self.assertEqual(list(cursor.fetchall()), [(7,)])

    def test_an_instrumented_asynchronous_connection_seals_and_writes(self):
        async def add(name):
            async with await psycopg.AsyncConnection.connect(POSTGRES) as wrapped:
                async with highwater.testing.AsyncClient().hold(f"bills/{name}", seal=Proxy(wrapped)) as lease:
                    async with highwater.dbapi.fenced_async(Proxy(wrapped), lease) as cursor:
                        await cursor.execute("UPDATE bills SET amount = 107 WHERE id = %s", (name,))

        with Books("postgresql") as books:
            asyncio.run(add(name := books.new()))
            self.assertEqual(books.amount(name), 107)

    def test_psycopgs_raw_cursors_seal_and_write(self):
        async def add(name):
            connection = await psycopg.AsyncConnection.connect(POSTGRES, cursor_factory=psycopg.AsyncRawCursor)
            lease = client.take_over(f"bills/{name}")
            async with connection, highwater.dbapi.fenced_async(connection, lease) as cursor:
                await cursor.execute(statement, (name,))

        statement = "UPDATE bills SET amount = amount + 7 WHERE id = $1"
        with Books("postgresql") as books, psycopg.connect(POSTGRES, cursor_factory=psycopg.RawCursor) as connection:
            with client.hold(f"bills/{(name := books.new())}", seal=connection) as lease:
                with highwater.dbapi.fenced(connection, lease) as cursor:
                    cursor.execute(statement, (name,))
            asyncio.run(add(name))
            self.assertEqual(books.amount(name), 114)

    def test_psycopg2_keeps_its_with_statement_under_autocommit(self):
        with Books("postgresql") as books, closing(CONNECT["postgresql"]()) as connection:
            connection.autocommit, name = True, books.new()
            with suppress(KeyError), connection:
                with client.hold(f"bills/{name}") as lease, highwater.dbapi.fenced(connection, lease) as cursor:
                    cursor.execute("UPDATE bills SET amount = 107 WHERE id = %s", (name,))
                connection.cursor().execute("INSERT INTO journal VALUES (%s, 'undone')", (name,))
                raise KeyError
            self.assertEqual((books.amount(name), books.journal(name)), (107, []))

    def test_a_read_only_transaction_is_refused_with_the_reason(self):
        statements = {
            "postgresql": "SET default_transaction_read_only = on", "mysql": "SET SESSION TRANSACTION READ ONLY",
            "sqlite": "PRAGMA query_only = ON",
        }
        for helper, database in writers.helpers(*CONNECT):
            with self.subTest((helper, database)), ExitStack() as stack:
                writer = helper(stack, database)
                writer.execute(statements[database])
                if writer.target:
                    writer.target.commit()
                self.assertRaisesRegex(highwater.BadRequest, "read-only", writer.fenced(writer.take_over()).__enter__)

    def test_a_parallel_transaction_of_the_same_holder_is_named(self):
        def test(database):
            with ExitStack() as stack:
                first, second = (writers.dbapi(stack, database) for _ in range(2))
                with first.fenced(lease := first.take_over()):
                    self.assertRaisesRegex(highwater.GuardBusy, "holder's own.*seal", second.fenced(lease).__enter__)

        with ThreadPoolExecutor() as pool:
            list(pool.map(test, SERVERS))

    def test_a_sessions_rollback_inside_the_block_is_no_unknown_outcome(self):
        for database in SERVERS:
            with self.subTest(database), ExitStack() as stack:
                writer = writers.orm(stack, database)
                with self.assertRaisesRegex(highwater.HighwaterError, "nothing was committed") as caught:
                    with writer.fenced(writer.take_over()):
                        writer.pay(1)
                        writer.target.rollback()
                self.assertNotIsInstance(caught.exception, highwater.OutcomeUnknown)

    def test_ddl_inside_a_block_on_mariadb_is_an_unknown_outcome(self):
        with ExitStack() as stack:
            writer = writers.dbapi(stack, "mysql")
            with self.assertRaises(highwater.OutcomeUnknown), writer.fenced(writer.take_over()):
                writer.pay(1)
                writer.execute("DROP TABLE IF EXISTS absent")
            self.assertEqual(writer.committed(), [1])

    def test_transfers_in_opposite_directions_do_not_deadlock(self):
        transfer = run_blocks("recipes.md", "def hold_all(", client=highwater.Client(timeout=60))["transfer"]
        with Books("postgresql") as books:
            names = uuid.uuid4().hex, uuid.uuid4().hex  # their tokens come from the cluster
            with closing(CONNECT["postgresql"]()) as connection:
                for name in names:
                    with highwater.Client().hold(f"bills/{name}") as lease, highwater.dbapi.fenced(connection, lease):
                        connection.cursor().execute("INSERT INTO bills VALUES (%s, 100)", (name,))

            def work(source, target, amount):
                with closing(CONNECT["postgresql"]()) as connection:
                    for _ in range(10):
                        transfer(connection, source, target, amount)

            with ThreadPoolExecutor() as pool:
                list(pool.map(work, names, reversed(names), (1, 3)))
            self.assertEqual([books.amount(name) for name in names], [120, 80])


class Binds(unittest.TestCase):
    def setUp(self):
        self.books = self.enterContext(Books("postgresql"))
        self.guarded, self.plain = engine(self.books, "postgresql"), sqlalchemy.create_engine("sqlite://")

    def add_seven(self, session, model=Bill):
        name = self.books.new()
        with session, client.hold(f"bills/{name}", seal=session) as lease, fenced(session, lease):
            session.get(model, name).amount += 7
        self.assertEqual(self.books.amount(name), 107)

    def test_the_tokens_go_to_the_database_that_has_a_guard(self):
        self.add_seven(Session(binds={Bill: self.guarded}))
        self.add_seven(Session(binds={Entry: self.plain, Bill: self.guarded}))
        self.add_seven(Session(self.plain, binds={Bill: self.guarded}))
        self.add_seven(Session(self.guarded, binds={Entry: self.plain}))
        app = importlib.import_module("flask").Flask(__name__)
        bind = {"url": DIALECTS["postgresql"], "creator": CONNECT["postgresql"]}
        app.config.update(SQLALCHEMY_DATABASE_URI="sqlite://", SQLALCHEMY_BINDS={"billing": bind})
        db = importlib.import_module("flask_sqlalchemy").SQLAlchemy(app)

        class FlaskBill(db.Model):
            __bind_key__, __tablename__ = "billing", "bills"
            id, amount = db.Column(db.String, primary_key=True), db.Column(db.Integer)

        with app.app_context():
            self.addCleanup(db.engines["billing"].dispose)
            self.add_seven(db.session(), FlaskBill)

    def test_with_two_guarded_databases_the_error_says_what_to_do(self):
        other = sqlalchemy.create_engine("sqlite://", creator=partial(sqlite3.connect, SQLITE))
        with self.assertRaisesRegex(highwater.BadRequest, "open a Session on the engine"):
            self.add_seven(Session(binds={Entry: other, Bill: self.guarded}))
        with self.assertRaisesRegex(sqlalchemy.exc.DBAPIError, "fence unclaimed") as caught:
            self.add_seven(Session(other, binds={Bill: self.guarded}))
        self.assertIn("open a Session on the engine", "".join(caught.exception.__notes__))


class Page(unittest.TestCase):
    def setUp(self):
        self.names = run_blocks("sqlalchemy.md", "def add(", "def add_async(", Bill=Bill)

    def test_more_waiters_than_connections_all_add_after_a_query_of_their_own(self):
        def hold(resource, wait):
            arrived.wait()
            return client.hold(resource, wait=PATIENCE)

        def request(_):
            with Session(pool) as session:
                outdated = session.get(Bill, name)
                return self.names["add"](session, outdated.id, 1)

        self.names["client"] = SimpleNamespace(hold=hold)
        for database in SERVERS:
            with self.subTest(database), Books(database) as books, ThreadPoolExecutor(24) as threads:
                name, pool, arrived = books.new(), engine(books, database), threading.Barrier(24, timeout=PATIENCE)
                self.assertEqual(sorted(threads.map(request, range(24))), list(range(101, 125)))
                self.assertEqual(books.amount(name), 124)

    def test_changes_to_the_user_that_a_login_loaded_are_saved(self) -> None:
        def log_in(session: Session) -> Profile:
            def edit(*_: object) -> None:
                if any(isinstance(each, Bill) for each in session.dirty):  # only inside the block
                    user.settings = {"visits": user.visits}

            user = session.get(Profile, name)
            user.visits = 3
            sqlalchemy.event.listen(session, "before_flush", edit)
            return user

        def blocking() -> None:
            with Session(engine(books, "postgresql"), expire_on_commit=expires) as session:
                self.names["add"](session, log_in(session).id, 7)

        async def asynchronous() -> None:
            async with AsyncSession(pool := create_async_engine(ASYNCPG), expire_on_commit=expires) as session:
                await self.names["add_async"](session, (await session.run_sync(log_in)).id, 7)
            await pool.dispose()

        self.names.update(client=client, async_client=highwater.testing.AsyncClient())
        for uses_asyncio, expires in product([False, True], repeat=2):
            with self.subTest(asyncio=uses_asyncio, expires=expires), Books("postgresql") as books:
                name = books.new()
                asyncio.run(asynchronous()) if uses_asyncio else blocking()
                self.assertEqual((books.amount(name), books.settings(name)), (107, {"visits": 3}))

    def test_the_form_for_asyncio_adds_after_a_query(self):
        async def request(name):
            async with AsyncSession(pool := create_async_engine(ASYNCPG)) as session:
                outdated = await session.get(Bill, name)
                books.add_five(name)
                self.assertEqual(await self.names["add_async"](session, outdated.id, 7), 112)
            await pool.dispose()

        self.names["async_client"] = highwater.testing.AsyncClient()
        with Books("postgresql") as books:
            asyncio.run(request(name := books.new()))
            self.assertEqual(books.amount(name), 112)


class Fixture(unittest.TestCase):
    def test_a_name_can_be_reserved_again_in_a_tests_transaction(self):
        fixture = contextmanager(run_blocks("testing.md", "def session_for", Session=Session)["session_for_a_test"])
        for database in SERVERS:
            with self.subTest(database), Books(database) as books, self.assertNoLogs("highwater"):
                name = books.new()
                with fixture(engine(books, database)) as session:
                    for seal in None, session, None:
                        token = client.reserve(f"bills/{name}", ttl=600)
                        self.assertRaises(highwater.LeaseHeld, client.reserve, f"bills/{name}", ttl=600)
                        with client.hold(f"bills/{name}", replacing=token, seal=seal) as lease, fenced(session, lease):
                            session.get(Bill, name).amount += 7
                    self.assertEqual(session.get(Bill, name).amount, 121)
                self.assertEqual((books.amount(name), client.get(f"bills/{name}")), (100, None))

    def test_requests_seal_and_write_in_a_tests_transaction(self):
        def request(session, name, seal):
            with client.hold(f"bills/{name}", seal=seal) as lease, fenced(session, lease):
                session.get(Bill, name).amount += 7

        (page := run_blocks("sqlalchemy.md", "def add(", Bill=Bill)).update(client=client)
        fixture = contextmanager(run_blocks("testing.md", "def session_for", Session=Session)["session_for_a_test"])
        for database in SERVERS:
            for order in 1, -1:
                with self.subTest((database, order)), Books(database) as books, self.assertNoLogs("highwater"):
                    name, pool = books.new(), engine(books, database)
                    with fixture(pool) as session:
                        for seal in [session, pool, pool, None][::order]:
                            with ThreadPoolExecutor(1) as thread:
                                thread.submit(request, session, name, seal).result()
                        self.assertEqual(session.get(Bill, name).amount, 128)
                        self.assertEqual(page["add"](session, name, 7), 135)
                    self.assertEqual((books.amount(name), client.get(f"bills/{name}")), (100, None))
