"""Each helper on each guard. test/clients/scenarios/python_test.go provides the databases."""

import os
import sqlite3
import subprocess
import unittest
import uuid
from contextlib import closing
from functools import partial
from urllib.parse import urlsplit

import MySQLdb
import psycopg
import psycopg2
import pymysql
import sqlalchemy
from django.conf import settings
from django.db import connections
from pymysql.constants.CLIENT import FOUND_ROWS
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, declarative_base

import highwater

POSTGRES, MYSQL, SQLITE = (os.environ[name] for name in ("POSTGRES_URL", "MYSQL_SOCKET", "SQLITE_FILE"))
CONNECT = {
    "postgresql": partial(psycopg2.connect, POSTGRES),
    "mysql": partial(  # with TLS, PyMySQL loads the system's CAs for each connection
        pymysql.connect, unix_socket=MYSQL, user="root", database="shop", client_flag=FOUND_ROWS, ssl_disabled=True,
    ),
    "sqlite": partial(sqlite3.connect, SQLITE),
}
MYSQLCLIENT = partial(MySQLdb.connect, unix_socket=MYSQL, user="root", database="shop")
DIALECTS = {"postgresql": "postgresql+psycopg2://", "mysql": "mysql+pymysql://", "sqlite": "sqlite://"}
hold = partial(highwater.Client(timeout=60).hold, ttl=3600)

SERVER = urlsplit(POSTGRES)
DJANGO_POSTGRES = {
    "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "HOST": SERVER.hostname, "PORT": SERVER.port,
    "USER": SERVER.username, "PASSWORD": SERVER.password,
}
settings.configure(DATABASES={
    "default": {**DJANGO_POSTGRES, "OPTIONS": {"pool": {"min_size": 1, "max_size": 1}}},
    "postgresql": {**DJANGO_POSTGRES, "CONN_HEALTH_CHECKS": True, "CONN_MAX_AGE": None},
    "mysql": {"ENGINE": "django.db.backends.mysql", "NAME": "shop", "USER": "root", "HOST": MYSQL},
    "sqlite": {"ENGINE": "django.db.backends.sqlite3", "NAME": SQLITE},
})


class Payment(declarative_base()):
    __tablename__ = "payments"
    invoice = sqlalchemy.Column(sqlalchemy.Text, primary_key=True)
    amount = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)


def inserter(execute):
    return lambda invoice, amount: execute(f"INSERT INTO payments VALUES ('{invoice}', {amount})")


def committed(database: str, invoice: str) -> list[int]:
    with closing(CONNECT[database]()) as connection:
        cursor = connection.cursor()
        cursor.execute(f"SELECT amount FROM payments WHERE invoice = '{invoice}' ORDER BY amount")
        return [amount for amount, in cursor.fetchall()]


def revoke(lease: highwater.BaseLease) -> None:
    subprocess.run(["highwater", "revoke", lease.resource], check=True, capture_output=True)


class Blocking(unittest.TestCase):
    def assert_fences(self, database, fenced, write):
        invoice = uuid.uuid4().hex
        with self.assertRaises(highwater.StaleToken), hold(f"invoices/{invoice}", holder="O'Brien %s :x") as old:
            with fenced(old):
                write(invoice, 1)
            with self.assertRaises(KeyError), fenced(old):
                write(invoice, 2)
                raise KeyError
            with self.assertRaisesRegex(Exception, "fence"), fenced(old):
                write("not-held", 3)
            revoke(old)
            with hold(old.resource) as new, hold("another") as another, fenced(new, another):
                write(invoice, 4)
            with self.assertRaises(highwater.StaleToken), fenced(old):
                write(invoice, 5)
        with self.assertRaisesRegex(highwater.LeaseLost, "released"), fenced(new):
            write(invoice, 6)
        self.assertTrue(old.lost.is_set())
        self.assertEqual(committed(database, invoice), [1, 4])

    def test_dbapi(self):
        for database, connect in [
            *CONNECT.items(),
            ("postgresql", partial(psycopg.connect, POSTGRES)),
            ("postgresql", partial(psycopg.connect, POSTGRES, autocommit=True)),
            ("mysql", partial(CONNECT["mysql"], autocommit=True)),
            ("mysql", MYSQLCLIENT),
            ("mysql", partial(MYSQLCLIENT, autocommit=True)),
            ("sqlite", partial(CONNECT["sqlite"], isolation_level=None)),
        ]:
            with self.subTest(connect), closing(connect()) as db:
                self.assert_fences(database, partial(highwater.dbapi.fenced, db), inserter(db.cursor().execute))

    def test_django(self):
        for database in CONNECT:
            with self.subTest(database), closing(connections[database]) as db:
                fenced = partial(highwater.django.fenced, using=database)
                self.assert_fences(database, fenced, inserter(db.cursor().execute))

    def test_a_nested_django_block_keeps_the_outer_token(self):
        for database in CONNECT:
            with self.subTest(database), closing(connections[database]) as db:
                fenced, write = partial(highwater.django.fenced, using=database), inserter(db.cursor().execute)
                with hold("invoices/outer") as outer, hold("invoices/inner") as inner, fenced(outer):
                    with self.assertRaises(KeyError), fenced(inner):
                        write("inner", 1)
                        raise KeyError
                    write("outer", 2)
                    with fenced(inner):
                        write("inner", 3)
                    write("outer", 4)
                self.assertRaisesRegex(Exception, "fence", write, "outer", 5)
                self.assertEqual((committed(database, "outer"), committed(database, "inner")), ([2, 4], [3]))

    def test_sqlalchemy(self):
        for database, connect in CONNECT.items():
            engine = sqlalchemy.create_engine(DIALECTS[database], creator=connect)
            with self.subTest(database), engine.connect() as db:
                self.assert_fences(database, partial(highwater.sqlalchemy.fenced, db), inserter(db.exec_driver_sql))
            with self.subTest(database, orm=True), Session(engine) as session:
                session.execute(sqlalchemy.select(1))  # begins a transaction implicitly
                self.assert_fences(
                    database, partial(highwater.sqlalchemy.fenced, session),
                    lambda invoice, amount: session.add(Payment(invoice=invoice, amount=amount)),
                )
            engine.dispose()

    def test_a_swallowed_error_is_not_reported_as_a_commit(self):
        with hold("swallowed") as lease, psycopg.connect(POSTGRES) as db:
            with self.assertRaises(psycopg.errors.InFailedSqlTransaction), highwater.dbapi.fenced(db, lease) as cursor:
                self.assertRaises(psycopg.DataError, cursor.execute, "SELECT 1 / 0")


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_sqlalchemy(self):
        engine = create_async_engine(POSTGRES.replace("postgres:", "postgresql+asyncpg:", 1))
        self.addAsyncCleanup(engine.dispose)
        hold = partial(highwater.AsyncClient(timeout=60).hold, "invoices/async", ttl=3600)

        async def pay(lease, amount):
            async with AsyncSession(engine) as session, highwater.sqlalchemy.fenced_async(session, lease):
                session.add(Payment(invoice="async", amount=amount))
                await session.flush()
                if amount < 0:
                    raise KeyError

        with self.assertRaises(highwater.StaleToken):
            async with hold() as old:
                with self.assertRaises(KeyError):
                    await pay(old, -1)
                revoke(old)
                async with hold() as new:
                    await pay(new, 2)
                await pay(old, 3)
        self.assertEqual(committed("postgresql", "async"), [2])

    async def test_dbapi_rejects_an_async_connection(self):
        async with await psycopg.AsyncConnection.connect(POSTGRES) as db:
            with self.assertRaisesRegex(highwater.BadRequest, "blocking"), highwater.dbapi.fenced(db):
                pass
