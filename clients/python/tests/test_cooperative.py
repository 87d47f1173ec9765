"""The helpers and the testing kit, on tables that a job shares. cooperative_test.go provides the servers."""

import subprocess
import tempfile
import unittest
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from itertools import product
from typing import Any
from urllib.parse import urlsplit

import django
from django.db import connections
from django.test.utils import setup_test_environment, teardown_test_environment
from sqlalchemy import Column, Integer, String, create_engine, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session, declarative_base

import highwater.testing.django
from highwater.sqlalchemy import fenced
from highwater.testing.sqlalchemy import unguarded
from test_fenced import CONNECT, MYSQL, POSTGRES

Base: Any = declarative_base()
Execute = Callable[[str], object]
client = highwater.testing.Client()


class Order(Base):
    __tablename__ = "orders"
    id = Column(String(32), primary_key=True)
    amount = Column(Integer)


class Receipt(Base):
    __tablename__ = "receipts"
    id = Column(String(32), primary_key=True)


class Database:
    """A new database, which has an engine and a Django alias."""

    def __init__(self, kind: str, *installations: str) -> None:
        self.kind, self.alias = kind, f"test_{uuid.uuid4().hex}"
        name = self.alias
        if kind == "sqlite":
            name = f"{unittest.enterModuleContext(tempfile.TemporaryDirectory())}/shop.db"
            target, url = f"sqlite:{name}", f"sqlite:///{name}"
        elif kind == "mysql":
            with closing(CONNECT[kind]()) as server:
                server.cursor().execute(f"CREATE DATABASE {name}")
            target, url = f"mysql://root@/{name}?socket={MYSQL}", f"mysql+pymysql://root@/{name}?unix_socket={MYSQL}"
        else:
            subprocess.run(["psql", "-q", POSTGRES, "-c", f"CREATE DATABASE {name}"], check=True)
            target = urlsplit(POSTGRES)._replace(path=f"/{name}").geturl()
            url = target.replace("postgres:", "postgresql+psycopg2:", 1)
        self.engine = create_engine(url)
        connections.settings[self.alias] = connections.settings[kind] | {"NAME": name, "TEST": {"NAME": name}}
        unittest.addModuleCleanup(self.engine.dispose)
        unittest.addModuleCleanup(connections[self.alias].close)
        Base.metadata.create_all(self.engine)
        for options in installations:
            maintainer = ["--maintainer", "root@localhost"] if kind == "mysql" and "--table" in options else []
            command = ["highwater", "fence", "install", target, *options.split(), *maintainer]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def __repr__(self) -> str:
        return self.kind

    def run(self, sql: str) -> Any:
        """Commit a statement without a token, and return its first value."""
        with self.engine.begin() as connection:
            result = connection.execute(text(sql))
            return result.scalar() if result.returns_rows else None

    def new_order(self) -> str:
        self.run(f"INSERT INTO orders VALUES ('{(order := uuid.uuid4().hex)}', 100)")
        return order

    def amount(self, order: str) -> Any:
        return self.run(f"SELECT amount FROM orders WHERE id = '{order}'")


@contextmanager
def with_dbapi(database: Database, lease: highwater.Lease) -> Iterator[Execute]:
    with closing(database.engine.raw_connection()) as pooled:
        with highwater.dbapi.fenced(pooled.driver_connection, lease) as cursor:
            yield cursor.execute


@contextmanager
def with_django(database: Database, lease: highwater.Lease) -> Iterator[Execute]:
    with highwater.django.fenced(lease, using=database.alias), connections[database.alias].cursor() as cursor:
        yield cursor.execute


@contextmanager
def with_sqlalchemy(database: Database, lease: highwater.Lease) -> Iterator[Execute]:
    with Session(database.engine) as session, fenced(session, lease):
        yield lambda sql: session.execute(text(sql))


HELPERS: list[Callable[..., AbstractContextManager[Execute]]] = [with_dbapi, with_django, with_sqlalchemy]
cooperative: list[Database] = []
mixed: list[Database] = []  # cooperative, beside an enforcing guard on receipts
queues: list[Database] = []


def setUpModule() -> None:
    django.setup()
    setup_test_environment()
    unittest.addModuleCleanup(teardown_test_environment)
    for kind in CONNECT:
        cooperative.append(Database(kind, "--cooperative"))
        mixed.append(Database(kind, "--cooperative", "--table receipts --resource id"))
        queues.append(Database(kind, "--table orders --resource id --operations update,delete"))


def add(order: str, amount: int) -> str:
    return f"UPDATE orders SET amount = amount + {amount} WHERE id = '{order}'"


class Helpers(unittest.TestCase):
    def test_a_seal_stops_the_late_write_but_no_insert(self) -> None:
        for database, helper in product(cooperative + queues, HELPERS):
            with self.subTest((database, helper), cooperative=database in cooperative):
                order = database.new_order()
                stalled = highwater.testing.Client().take_over(order)  # its own cluster never revokes it
                with helper(database, stalled) as execute:
                    execute(add(order, 5))
                with client.hold(order, seal=partial(helper, database)) as lease:
                    with self.assertRaises(highwater.StaleToken), helper(database, stalled) as execute:
                        execute(add(order, 1000))
                    database.new_order()
                    with helper(database, lease) as execute:
                        execute(add(order, 7))
                self.assertEqual(database.amount(order), 112)

    def test_a_write_after_a_commit_inside_the_block_is_not_saved(self) -> None:
        for database in (each for each in cooperative if each.kind != "sqlite"):  # which cannot commit a claim
            with self.subTest(database):
                order = database.new_order()
                with self.assertRaises(highwater.OutcomeUnknown), client.hold(order) as lease:
                    with with_dbapi(database, lease) as execute:
                        execute(add(order, 5))
                        execute("COMMIT AND CHAIN")
                        execute(add(order, 1000))
                self.assertEqual(database.amount(order), 105)

    def test_a_session_finds_the_guard_beside_its_default_database(self) -> None:
        self.addCleanup((default := create_engine("sqlite://")).dispose)
        for database in cooperative + queues:
            with self.subTest(database), Session(default, binds={Order: database.engine}) as session:
                order = database.new_order()
                with with_dbapi(database, stalled := highwater.testing.Client().take_over(order)):
                    pass
                with client.hold(order) as lease, fenced(session, lease):
                    session.get(Order, order).amount += 7
                self.assertRaises(highwater.StaleToken, with_dbapi(database, stalled).__enter__)
                self.assertEqual(database.amount(order), 107)

    def test_unguarded_writes_and_leaves_the_guard_working(self) -> None:
        for database in cooperative + mixed + queues:
            with self.subTest(database, cooperative=database not in queues):
                order = database.new_order()
                with unguarded(database.engine, forget_marks=True) as connection:
                    connection.execute(text(add(order, 5)))
                with highwater.testing.django.unguarded(database.alias):
                    connections[database.alias].cursor().execute(add(order, 7))
                self.assertEqual(database.amount(order), 112)
                stalled = highwater.testing.Client().take_over(order)
                with client.hold(order, seal=database.engine):
                    self.assertRaises(highwater.StaleToken, with_dbapi(database, stalled).__enter__)
                if database in queues:
                    self.assertRaisesRegex(DBAPIError, "fence|unsafe use", database.run, add(order, 1))
