"""The fixtures and teardown of SQLAlchemy tests. python_test.go provides the servers."""

import asyncio
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import product
from typing import Any
from unittest import mock
from urllib.parse import urlsplit

from sqlalchemy import Column, Integer, String, create_engine, select, text, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, declarative_base, sessionmaker

import highwater.testing
from highwater.testing.sqlalchemy import unguarded, unguarded_async
from pages import run_blocks
from test_fenced import CONNECT, DIALECTS, MYSQL, POSTGRES

Base: Any = declarative_base()
TEST_POSTGRES = urlsplit(POSTGRES)._replace(path="/test_fixtures").geturl()


class Invoice(Base):
    __tablename__ = "fixture_invoices"
    id = Column(String(32), primary_key=True)
    amount = Column(Integer)


class Unguarded(unittest.TestCase):
    engines: list[Any]

    @classmethod
    def setUpClass(cls) -> None:
        with closing(CONNECT["postgresql"]()) as postgres, closing(CONNECT["mysql"]()) as mysql:
            postgres.autocommit = True
            for connection, verb in product([postgres, mysql], ["DROP DATABASE IF EXISTS", "CREATE DATABASE"]):
                connection.cursor().execute(f"{verb} test_fixtures")
        file, cls.engines = f"{cls.enterClassContext(tempfile.TemporaryDirectory())}/shop.db", []
        for url, *target in [
            (TEST_POSTGRES.replace("postgres:", "postgresql+psycopg2:", 1), TEST_POSTGRES),
            (f"mysql+pymysql://root@/test_fixtures?unix_socket={MYSQL}", f"mysql://root@/test_fixtures?socket={MYSQL}",
             "--maintainer", "root@localhost"),
            (f"sqlite:///{file}", f"sqlite:{file}"),
        ]:
            cls.engines.append(engine := create_engine(url))
            cls.addClassCleanup(engine.dispose)
            Base.metadata.create_all(engine)
            guard = "--table", "fixture_invoices", "--resource", "'fixtures/' || id", "--allow-insert"
            subprocess.run(["highwater", "fence", "install", *target, *guard], check=True, stdout=subprocess.DEVNULL)

    @contextmanager
    def fixture(self, engine: Any) -> Iterator[None]:
        names = {"Session": Session, "Invoice": Invoice, "Base": Base}
        recipe = run_blocks("testing.md", "def invoices(", **names)["invoices"]
        with self.subTest(engine.name), contextmanager(recipe)(engine):
            yield

    def amounts(self, engine: Any) -> list[int]:
        with engine.connect() as connection:
            return list(connection.scalars(select(Invoice.amount)))

    def assert_guarded(self, target: Any) -> None:
        with self.assertRaisesRegex(DBAPIError, "fence|unsafe use"), target.begin_nested():
            target.execute(update(Invoice).values(amount=-1))

    def test_the_manuals_fixture_fills_and_empties_a_guarded_table(self) -> None:
        for engine in self.engines * 2:
            with self.fixture(engine), Session(engine) as session:
                self.assert_guarded(session)
                session.rollback()
                with highwater.sqlalchemy.fenced(session, highwater.testing.Client().take_over("fixtures/B-1042")):
                    session.get(Invoice, "B-1042").amount += 7
                self.assertEqual(self.amounts(engine), [107])
            self.assertEqual(self.amounts(engine), [])
            if engine.name != "mysql":  # whose marks belong to the whole server
                with self.fixture(engine), engine.begin() as connection:
                    marks = "fence.high_water" if engine.name == "postgresql" else "fence_high_water"
                    self.assertEqual(connection.scalar(text(f"SELECT count(*) FROM {marks} WHERE token > 1")), 0)

    def test_the_guard_is_back_however_the_block_ends(self) -> None:
        for engine, commits, fails in product(self.engines, [False, True], [False, True]):
            with self.fixture(engine), self.subTest(commits=commits, fails=fails):
                with self.assertRaises(KeyError):
                    with unguarded(sessionmaker(engine)) as session:
                        session.get(Invoice, "B-1042").amount = 1
                        session.commit() if commits else session.flush()
                        if fails:
                            raise KeyError
                    raise KeyError
                self.assertEqual(self.amounts(engine), [100 if fails and not commits else 1])
                with engine.begin() as connection:
                    self.assert_guarded(connection)

    def test_in_a_tests_transaction_it_commits_nothing(self) -> None:
        for engine in self.engines:
            with self.fixture(engine), engine.connect() as connection:
                transaction = connection.begin()
                with Session(connection) as session, unguarded(session):
                    if engine.name == "mysql":
                        session.execute(text("SET @unrelated = 1"))
                    session.get(Invoice, "B-1042").amount = 1
                self.assert_guarded(connection)
                self.assertRaisesRegex(highwater.BadRequest, "with connection.begin", unguarded(connection).__enter__)
                with connection.begin_nested(), unguarded(connection):
                    connection.execute(update(Invoice).values(amount=Invoice.amount + 1))
                self.assert_guarded(connection)
                self.assertEqual(connection.scalar(select(Invoice.amount)), 2)
                transaction.rollback()
                self.assertEqual(self.amounts(engine), [100])

    def test_asyncio(self) -> None:
        async def change() -> None:
            engine = create_async_engine(TEST_POSTGRES.replace("postgres:", "postgresql+asyncpg:", 1))
            async with unguarded_async(engine, forget_marks=True) as connection:
                await connection.execute(update(Invoice).values(amount=1))
            async with AsyncSession(engine) as session, unguarded_async(session):
                (await session.get(Invoice, "B-1042")).amount += 1
            await engine.dispose()

        with self.fixture(self.engines[0]):
            asyncio.run(change())
            self.assertEqual(self.amounts(self.engines[0]), [2])

    def test_it_is_refused_outside_a_test(self) -> None:
        for database in "postgresql", "mysql":
            engine = create_engine(DIALECTS[database], creator=CONNECT[database])
            self.addCleanup(engine.dispose)
            self.assertRaisesRegex(highwater.BadRequest, '"test" in its name', unguarded(engine).__enter__)
        with mock.patch.dict(sys.modules):
            del sys.modules["unittest"]
            self.assertRaisesRegex(highwater.BadRequest, "pytest or unittest", unguarded(self.engines[0]).__enter__)
