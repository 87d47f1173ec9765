"""A hold hands over its lease only after its seal has committed. python_test.go provides the cluster and databases."""

import json
import math
import os
import socket
import subprocess
import tempfile
import time
import unittest
import urllib.error
import urllib.request
import uuid
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any

from asgiref.sync import sync_to_async
from django.db import connections, transaction
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker

import highwater
import highwater.testing
from counters import ASYNCPG, LEVELS, dbapi, engine, helpers, psycopg3, unaware
from highwater._holding.proxy import seal as seal_proxy, seal_url
from highwater._transport.api import Grant
from test_fenced import revoke

client, async_client = highwater.Client(timeout=60), highwater.AsyncClient(timeout=60)


def earlier(resource: str) -> highwater.Lease:
    with client.hold(resource, ttl=3600) as lease:
        return unaware(lease)


def highest(resource: str) -> highwater.Lease:
    """Return a lease whose token is above all of the cluster's."""
    return highwater.Lease(Grant(resource, "rival", 10**15 - 1, 3600, math.inf))


def is_rejected(database: str, lease: highwater.Lease) -> bool:
    with suppress(highwater.StaleToken), ExitStack() as stack, dbapi(stack, database).fenced(lease):
        return False
    return True


class Blocking(unittest.TestCase):
    def setUp(self) -> None:
        self.stack, self.resource = self.enterContext(ExitStack()), f"counts/{uuid.uuid4().hex}"
        self.hold = partial(client.hold, self.resource, ttl=3600)

    def test_every_kind_of_target_is_sealed(self) -> None:
        for database in LEVELS:
            pool = engine(self.stack, database)
            targets = [helper(self.stack, database).seal for helper in helpers(database)]
            targets += [pool, sessionmaker(pool), scoped_session(sessionmaker(pool)), connections[database]]
            for target in targets:
                old = earlier(self.resource)
                with self.subTest((database, target)), self.hold(seal=target):
                    self.assertTrue(is_rejected(database, old))

    def test_several_targets_are_sealed(self) -> None:
        old = earlier(self.resource)
        with self.hold(seal=[dbapi(self.stack, database).seal for database in LEVELS]):
            self.assertEqual([is_rejected(database, old) for database in LEVELS], [True] * 3)

    def test_a_failed_seal_releases_the_lease(self) -> None:
        holder = dbapi(self.stack, "postgresql")
        with holder.fenced(highest(self.resource)):
            pass
        for seal, error in (holder.seal, highwater.StaleToken), (lambda _: 1 / 0, ZeroDivisionError):
            with self.assertRaises(error), self.hold(seal=seal, wait=60):
                self.fail("the block ran")
            self.assertIsNone(client.get(self.resource))

    def test_a_lease_that_is_taken_over_before_its_seal_is_awaited_again(self) -> None:
        holder, tokens = dbapi(self.stack, "postgresql"), []

        def seal(lease: highwater.Lease) -> Any:
            tokens.append(lease.token)
            if len(tokens) == 1:
                revoke(lease)
                with self.hold(seal=holder.seal):
                    pass
            return holder.fenced(lease)

        with self.hold(seal=seal, wait=60) as lease:
            self.assertEqual(tokens[1:], [lease.token])

    def test_a_busy_guard_is_tried_again(self) -> None:
        failures = [highwater.GuardBusy("busy")] * 2

        def seal(lease: highwater.Lease) -> None:
            if failures:
                raise failures.pop()

        with self.hold(seal=seal):
            self.assertEqual(failures, [])
        failures += [highwater.GuardBusy("busy", retry_after_ms=61_000)]
        with self.assertRaises(highwater.GuardBusy), self.hold(seal=seal):
            self.fail("the block ran")

    def test_a_target_that_cannot_commit_is_refused(self) -> None:
        async def asynchronous(lease: object) -> None:
            pass

        connection: Any = psycopg3(self.stack, "postgresql").seal
        self.enterContext(closing(connections["postgresql"]))
        connection.autocommit = True
        connection.execute("BEGIN")
        transaction.set_autocommit(False, "postgresql")
        targets = connection, "postgresql", "postgres://me:secret@db", "http://me:secret@db", 7, asynchronous
        for target in *targets, AsyncSession():
            with self.assertRaisesRegex(highwater.BadRequest, "^seal") as caught, self.hold(seal=target):
                self.fail("the block ran")
            self.assertNotIn("secret", str(caught.exception))
            self.assertIsNone(client.get(self.resource))

    def test_an_http_guard_is_sealed(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        url = f"http://127.0.0.1:{port}"
        self.assertRaisesRegex(highwater.Unavailable, url, self.hold(seal=url).__enter__)
        proxy = self.enterContext(subprocess.Popen([
            "highwater", "fence", "proxy", client._endpoints[0], "--listen", f"127.0.0.1:{port}",
            "--state-dir", self.enterContext(tempfile.TemporaryDirectory()), "--rule", "PUT /{id} => counts/{id}",
        ], env=os.environ | {"HIGHWATER_NO_AUTHORITY": "true"}, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.addCleanup(proxy.terminate)
        while proxy.poll() is None:
            with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                break
            time.sleep(0.02)
        old = earlier(self.resource)
        headers = {"Fencing-Token": str(old.token)}
        late = urllib.request.Request(url + self.resource.removeprefix("counts"), b"", headers, method="PUT")
        with self.hold(seal=url, holder="Zoë 李") as lease, self.assertRaises(urllib.error.HTTPError) as caught:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(late)
        self.assertEqual(json.load(caught.exception)["high_water"], lease.token)
        with self.assertRaisesRegex(highwater.HighwaterError, "no rule"), client.hold(f"x{self.resource}", seal=url):
            self.fail("the block ran")
        seal_proxy(seal_url(url), highest(self.resource))
        self.assertRaises(highwater.StaleToken, self.hold(seal=url).__enter__)


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_every_kind_of_target_is_sealed(self) -> None:
        pool, stack = create_async_engine(ASYNCPG), self.enterContext(ExitStack())
        self.addAsyncCleanup(pool.dispose)
        self.addAsyncCleanup(sync_to_async(connections.close_all).__call__)
        session, resource = await self.enterAsyncContext(AsyncSession(pool)), f"counts/{uuid.uuid4().hex}"

        async def function(lease: highwater.AsyncLease) -> None:
            async with highwater.sqlalchemy.fenced_async(session, lease):
                pass

        for target in [
            pool, session, await self.enterAsyncContext(pool.connect()), sessionmaker(pool, class_=AsyncSession),
            function, partial(highwater.sqlalchemy.fenced_async, session), "postgresql",
            dbapi(stack, "postgresql").seal,
        ]:
            old = earlier(resource)
            async with async_client.hold(resource, ttl=3600, seal=target):
                self.assertTrue(is_rejected("postgresql", old), target)

    async def test_the_loss_of_an_unused_lease_does_not_cancel_the_block(self) -> None:
        leases, tokens = highwater.testing.AsyncClient(), []

        def seal(lease: highwater.AsyncLease) -> None:
            tokens.append(lease.token)
            if len(tokens) == 1:
                leases.revoke("unused")

        async with leases.hold("unused", wait=60, seal=seal) as lease:
            await leases.get("unused")
        self.assertEqual(tokens[1:], [lease.token])
