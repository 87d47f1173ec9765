"""What the shared scenarios cannot check of reservations and max_hold. python_test.go provides the databases."""

import asyncio
import math
import unittest
import uuid
from contextlib import closing
from datetime import timedelta

import psycopg

import highwater
import highwater.testing
from events import PATIENCE, eventually
from test_fenced import CONNECT, POSTGRES


class Reservations(unittest.TestCase):
    def setUp(self):
        self.client, self.name = highwater.testing.Client(), f"invoices/{uuid.uuid4().hex}"

    def test_no_helper_accepts_the_token_of_a_reservation(self):
        token = self.client.reserve(self.name, ttl=timedelta(minutes=10))
        with closing(CONNECT["sqlite"]()) as connection, self.assertRaisesRegex(highwater.BadRequest, "not int"):
            with highwater.dbapi.fenced(connection, token):
                self.fail("fenced accepted a number")

    def test_a_token_must_be_an_integer(self):
        for token in "41", 41.0, True, 0:
            with self.subTest(token):
                self.assertRaisesRegex(highwater.BadRequest, "token", self.client.release, self.name, token)
                with self.assertRaisesRegex(highwater.BadRequest, "replacing"):
                    self.client.hold(self.name, replacing=token).__enter__()

    def test_the_limit_cancels_an_asynchronous_block(self):
        client = highwater.testing.AsyncClient()

        async def hang():
            async with client.hold(self.name, max_hold=timedelta(milliseconds=200)):
                await asyncio.sleep(PATIENCE)

        self.assertRaisesRegex(highwater.LeaseLost, "max_hold of 0.2 s", asyncio.run, hang())
        self.assertIsNone(asyncio.run(client.get(self.name)))

    def test_a_limit_that_passes_during_the_seal_is_not_followed_by_another_wait(self):
        hold = self.client.hold(self.name, wait=math.inf, max_hold=0.01, seal=lambda lease: lease.lost.wait())
        with self.assertRaisesRegex(highwater.Unavailable, "max_hold"), hold:
            self.fail("the block started after its limit")
        self.assertIsNone(self.client.get(self.name))

    def test_the_limit_ends_a_lease_that_an_open_transaction_keeps(self):
        events = []
        client = highwater.testing.Client(listener=events.append)
        with psycopg.connect(POSTGRES) as connection, connection.transaction():
            with client.hold(self.name, ttl=3600, max_hold=1) as lease, highwater.dbapi.fenced(connection, lease):
                pass
            self.assertIn("max_hold", str(eventually("the loss", lambda: events)[0].cause))
