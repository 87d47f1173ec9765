"""Each recipe of README.md passes the same scenarios, on a pool of one connection."""

import asyncio
import re
import unittest
import uuid
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import asyncpg
import psycopg_pool
from django.db import connections
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import highwater.testing
from counters import ASYNCPG, unaware
from test_eviction import succeed
from test_fenced import CONNECT, MYSQL, MYSQLCLIENT, POSTGRES, committed

PAGE = Path(__file__).absolute().parents[1] / "README.md"
recipes = {"highwater": highwater, "Session": Session, "AsyncSession": AsyncSession}
exec(re.search(r"```python\n(def with_django.*?)```", PAGE.read_text(), re.S)[1], recipes)
ONE = {"pool_size": 1, "max_overflow": 0, "pool_timeout": 180, "future": True}


def blocking(recipe, execute):
    """Return a coroutine function that runs a recipe. Each step is a statement or a function."""
    def work(steps, *target):
        for step in steps:
            step() if callable(step) else execute(*target, step)

    return lambda lease, *steps: asyncio.to_thread(recipe, lease, partial(work, steps))


def asynchronous(recipe, execute):
    async def work(steps, target):
        for step in steps:
            await (asyncio.to_thread(step) if callable(step) else execute(target, step))

    return lambda lease, *steps: recipe(lease, partial(work, steps))


def on_session(session, sql):
    return session.execute(text(sql))


def on_cursor(cursor, sql):
    return cursor.execute(sql)


class Recipes(unittest.IsolatedAsyncioTestCase):
    async def scenarios(self, database, seal, write):
        asyncio.get_running_loop().set_debug(False)
        client, invoice = highwater.testing.AsyncClient(), uuid.uuid4().hex
        hold, pay = partial(client.hold, f"invoices/{invoice}"), f"INSERT INTO payments VALUES ('{invoice}', %d)"

        async with hold() as lease:
            stalled = unaware(lease)
            await write(stalled, pay % 1)
        async with hold(seal=seal) as lease:
            with self.assertRaises(highwater.StaleToken, msg="the seal must commit, and so stop the late write"):
                await write(stalled, pay % -1)
            with self.assertRaises(ZeroDivisionError):
                await write(lease, pay % -2, lambda: 1 / 0)
            with self.assertRaises(highwater.Evicted):
                await write(lease, pay % -3, partial(succeed, database, invoice, 2), pay % -4)
        async with hold(seal=seal) as lease:  # the evicted worker continues, and saturates its pool
            await asyncio.gather(*(write(lease, pay % amount) for amount in range(3, 15)))
        self.assertEqual(committed(database, invoice), list(range(1, 15)))

    async def test_django(self):
        def request(lease, work):
            with closing(connections["default"]):  # as at the end of a request
                recipes["with_django"](lease, work)

        self.addCleanup(connections["default"].close_pool)
        write = blocking(request, lambda sql: connections["default"].cursor().execute(sql))
        await self.scenarios("postgresql", write, write)

    async def test_sqlalchemy(self):
        async def on(database, url):
            engine = create_engine(url, **ONE)
            self.addCleanup(engine.dispose)
            await self.scenarios(database, engine, blocking(partial(recipes["with_sqlalchemy"], engine), on_session))

        await asyncio.gather(  # each with SQLAlchemy's default driver
            on("postgresql", POSTGRES.replace("postgres:", "postgresql:", 1)),
            on("mysql", f"mysql://root@localhost/shop?unix_socket={MYSQL}"),
        )

    async def test_async_sqlalchemy(self):
        engine = create_async_engine(ASYNCPG, **ONE)
        self.addAsyncCleanup(engine.dispose)
        write = asynchronous(partial(recipes["with_async_sqlalchemy"], engine), on_session)
        await self.scenarios("postgresql", engine, write)

    async def test_psycopg(self):
        pool = self.enterContext(psycopg_pool.ConnectionPool(POSTGRES, min_size=1, open=False))
        self.assertRaisesRegex(highwater.BadRequest, "pool", highwater.dbapi.fenced(pool).__enter__)
        await self.scenarios("postgresql", pool, blocking(partial(recipes["with_dbapi"], pool), on_cursor))

    async def test_drivers_without_a_pool(self):
        async def on(database, connect):
            @contextmanager
            def connection():
                with closing(connect()) as opened:
                    yield opened

            write = blocking(partial(recipes["with_dbapi"], SimpleNamespace(connection=connection)), on_cursor)
            await self.scenarios(database, self.enterContext(connection()), write)

        await asyncio.gather(*(on(name, CONNECT[name]) for name in ("postgresql", "mysql")), on("mysql", MYSQLCLIENT))

    async def check_async_driver(self, recipe, pool, connect):
        await self.scenarios("postgresql", pool, asynchronous(partial(recipes[recipe], pool), on_cursor))
        invoice = uuid.uuid4().hex
        lease = highwater.testing.Client().take_over(f"invoices/{invoice}")
        with self.assertRaisesRegex(highwater.BadRequest, "pool"):
            await highwater.dbapi.fenced_async(pool, lease).__aenter__()
        async with connect() as connection:
            async def pay(amount):
                async with highwater.dbapi.fenced_async(connection, lease) as cursor:
                    await cursor.execute(f"INSERT INTO payments VALUES ('{invoice}', {amount})")

            with self.assertRaises(KeyError):
                async with connection.transaction():
                    await pay(-1)
                    raise KeyError
            await connection.execute("SET default_transaction_isolation = serializable")  # psycopg begins implicitly
            await pay(1)
            lease = highwater.testing.Client().take_over(lease.resource)
            await pay(2)
            self.assertEqual(committed("postgresql", invoice), [1, 2])

    async def test_async_psycopg(self):
        pool = await self.enterAsyncContext(psycopg_pool.AsyncConnectionPool(POSTGRES, min_size=1, open=False))
        await self.check_async_driver("with_async_psycopg", pool, pool.connection)

    async def test_asyncpg(self):
        pool = await self.enterAsyncContext(asyncpg.create_pool(POSTGRES, min_size=1, max_size=1))
        await self.check_async_driver("with_asyncpg", pool, pool.acquire)
