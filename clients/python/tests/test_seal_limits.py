"""A seal ends, and releases its lease, even if the guard never responds. python_test.go provides the databases."""

import asyncio
import select
import socket
import threading
import time
import unittest
import uuid
from contextlib import closing, suppress
from functools import partial
from unittest import mock

import asyncpg
import mariadb
import mysql.connector
import MySQLdb
import psycopg
import psycopg2
import pymysql
import sqlalchemy
from sqlalchemy.ext.asyncio import async_scoped_session, create_async_engine
from sqlalchemy.orm import sessionmaker

import highwater.testing
from counters import ASYNCPG
from test_fenced import MYSQL, POSTGRES, SERVER, Payment, committed


class Relay:
    """Forwards one connection to a server, and falls silent at the first claim."""

    def __init__(self, family, address):
        self.listener, self.silent = socket.create_server(("127.0.0.1", 0)), threading.Event()
        self.port = self.listener.getsockname()[1]
        self.url = POSTGRES.replace(f":{SERVER.port}/", f":{self.port}/") + "?sslmode=disable"
        threading.Thread(target=self.serve, args=(family, address), daemon=True).start()

    def serve(self, family, address):
        with suppress(OSError), self.listener, self.listener.accept()[0] as near, socket.socket(family) as far:
            far.connect(address)
            while data := (source := select.select([near, far], [], [])[0][0]).recv(65536):
                if b"fence." in data:
                    self.silent.set()
                if not self.silent.is_set():
                    (far if source is near else near).sendall(data)


postgres = partial(Relay, socket.AF_INET, (SERVER.hostname, SERVER.port))


def impatient(test, client):
    test.enterContext(mock.patch("highwater._holding.hold.SHORTEST", 0))
    client._timeout = 0.3
    return client


class Blocking(unittest.TestCase):
    def test_a_silent_guard_ends_the_seal(self):
        client = impatient(self, highwater.testing.Client())
        targets = [self.enterContext(closing(driver.connect(postgres().url))) for driver in (psycopg, psycopg2)]
        for driver in pymysql, MySQLdb:
            targets.append(driver.connect(host="127.0.0.1", port=Relay(socket.AF_UNIX, MYSQL).port, user="root"))
        for connect in mariadb.connect, partial(mysql.connector.connect, ssl_disabled=True):
            targets.append(connect(host="127.0.0.1", port=Relay(socket.AF_UNIX, MYSQL).port, user="root"))
        targets.append(sqlalchemy.create_engine(postgres().url.replace("postgres:", "postgresql:", 1)))
        self.enterContext(mock.patch("highwater._holding.proxy.TIMEOUT", 0))
        mute = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        for target in *targets, f"http://127.0.0.1:{mute.getsockname()[1]}":
            with self.subTest(target):
                self.assertRaisesRegex(highwater.Unavailable, "not respond", client.hold("r", seal=target).__enter__)
                self.assertIsNone(client.get("r"))

    def test_an_http_guard_gets_time_to_drain_despite_a_short_timeout(self):
        client, mute = impatient(self, highwater.testing.Client()), socket.create_server(("127.0.0.1", 0))
        with mute, mock.patch("highwater._holding.proxy.TIMEOUT", 1):
            hold = client.hold("r", seal=f"http://127.0.0.1:{mute.getsockname()[1]}")
            self.assertRaisesRegex(highwater.Unavailable, "within 1 s", hold.__enter__)

    def test_a_function_that_blocks_does_not_keep_the_lease(self):
        client = impatient(self, highwater.testing.Client())

        def until_released(lease):
            while client.get("r"):
                time.sleep(0.01)

        self.assertRaisesRegex(highwater.Unavailable, "not respond", client.hold("r", seal=until_released).__enter__)

    def test_closing_the_client_ends_a_seal(self):
        client, relay = highwater.testing.Client(), postgres()
        threading.Thread(target=lambda: relay.silent.wait() and client.close(), daemon=True).start()
        self.assertRaises(highwater.ClientClosed, client.hold("r", wait=60, seal=psycopg2.connect(relay.url)).__enter__)


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_silent_guard_or_an_exhausted_pool_ends_the_seal(self):
        client = impatient(self, highwater.testing.AsyncClient())
        pool = await self.enterAsyncContext(asyncpg.create_pool(POSTGRES, min_size=1, max_size=1))
        await self.enterAsyncContext(pool.acquire())
        silent = [await driver.connect(postgres().url) for driver in (asyncpg, psycopg.AsyncConnection)]
        for target in pool, lambda _: asyncio.Future(), *silent:
            with self.assertRaisesRegex(highwater.Unavailable, "not respond"):
                await client.hold("r", seal=target).__aenter__()
            self.assertIsNone(await client.get("r"))

    async def test_a_cancellation_ends_the_seal(self):
        client = highwater.testing.AsyncClient()
        client._timeout = 3600
        for driver in asyncpg, psycopg.AsyncConnection:
            relay = postgres()
            task = asyncio.create_task(client.hold("r", seal=await driver.connect(relay.url)).__aenter__())
            await asyncio.to_thread(relay.silent.wait)
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task
            self.assertIsNone(await client.get("r"))

    async def test_a_cancellation_during_begin_leaves_no_transaction_that_swallows_later_blocks(self):
        for driver in asyncpg, psycopg.AsyncConnection:
            connection, invoice = await driver.connect(POSTGRES), uuid.uuid4().hex
            self.addAsyncCleanup(connection.close)
            lease = highwater.testing.Client().take_over(f"invoices/{invoice}")
            with self.assertRaises(TimeoutError):
                async with asyncio.timeout(0), highwater.dbapi.fenced_async(connection, lease):
                    await asyncio.Future()
            with self.subTest(driver), suppress(asyncpg.InterfaceError, psycopg.OperationalError):  # it may be closed
                await connection.execute("SELECT 1")
                async with highwater.dbapi.fenced_async(connection, lease):
                    await connection.execute(f"INSERT INTO payments VALUES ('{invoice}', 1)")
                self.assertEqual(committed("postgresql", invoice), [1])

    async def test_a_cancelled_worker_can_save_its_progress(self):
        engine, invoice = create_async_engine(ASYNCPG), uuid.uuid4().hex
        self.addAsyncCleanup(engine.dispose)
        factory = sessionmaker(engine, class_=sqlalchemy.ext.asyncio.AsyncSession)
        session = async_scoped_session(factory, asyncio.current_task)

        async def work():
            async with highwater.testing.AsyncClient().hold(f"invoices/{invoice}", seal=session) as lease:
                try:
                    asyncio.current_task().cancel()
                    await asyncio.Future()
                finally:
                    async with highwater.sqlalchemy.fenced_async(session, lease):
                        session.add(Payment(invoice=invoice, amount=1))

        with self.assertRaises(asyncio.CancelledError):
            await asyncio.create_task(work())
        self.assertEqual(committed("postgresql", invoice), [1])
