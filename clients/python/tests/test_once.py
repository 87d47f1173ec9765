"""What the shared scenarios cannot check of run_once. python_test.go provides the databases."""

import asyncio
import unittest
import uuid

import psycopg

import highwater
import highwater.testing
from test_fenced import POSTGRES


class Runs(unittest.TestCase):
    def setUp(self):
        self.client, self.name = highwater.testing.Client(), f"invoices/{uuid.uuid4().hex}"

    def run_once(self, work):
        return self.client.run_once(self.name, "today", work, wait=60)

    def test_work_that_has_yet_to_run_is_no_success(self):
        def generator(lease):
            yield

        coroutine = asyncio.sleep(0)
        self.addCleanup(coroutine.close)
        for work in generator, lambda lease: coroutine:
            self.assertRaisesRegex(highwater.BadRequest, "must have finished", self.run_once, work)
        self.assertTrue(self.run_once(lambda lease: None))

    def test_writes_that_have_yet_to_commit_are_no_success(self):
        with psycopg.connect(POSTGRES) as connection:
            def work(lease):
                with highwater.dbapi.fenced(connection, lease):
                    pass

            with connection.transaction(force_rollback=True):
                self.assertRaisesRegex(highwater.BadRequest, "must commit", self.run_once, work)
            self.assertEqual([self.run_once(work), self.run_once(work)], [True, False])

    def test_work_that_catches_its_cancellation_is_no_success(self):
        client = highwater.testing.AsyncClient()

        async def stop_early(lease):
            asyncio.current_task().cancel()
            with self.assertRaises(asyncio.CancelledError):
                await lease.ended.wait()

        with self.assertRaises(asyncio.CancelledError):
            asyncio.run(client.run_once(self.name, "today", stop_early, wait=60))
        self.assertTrue(asyncio.run(client.run_once(self.name, "today", lambda lease: asyncio.sleep(0), wait=60)))
