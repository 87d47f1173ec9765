"""Code that takes no lease behaves as it does without a client. python_test.go provides the databases."""

import subprocess
import sys
import tracemalloc
import unittest
import uuid
from contextlib import ExitStack
from unittest import mock

from sqlalchemy import event, select
from sqlalchemy.orm import Session

import highwater
from bills import Bill, Books, Entry, client
from counters import engine
from programs import DBAPI
from test_fenced import CONNECT
from writers import SERVERS


class Bystanders(unittest.TestCase):
    def test_a_commit_after_a_failed_begin_saves(self):
        for database in SERVERS:
            with self.subTest(database), Books(database) as books:
                DBAPI(None, database, None, other := uuid.uuid4().hex, None).outage()
                self.assertEqual(books.journal(other), ["10"])

    def test_a_listener_that_is_added_after_connecting_is_called_as_without_a_client(self):
        with ExitStack() as stack:
            pool, listener = engine(stack, "postgresql"), mock.Mock()
            connection = stack.enter_context(pool.connect())
            self.assertEqual([name for name in ("begin", "after_execute") if getattr(pool.dispatch, name)], [])
            event.listen(pool, "before_execute", lambda c, s, m, p, options: listener())
            connection.execute(select(1))
            self.assertEqual(listener.call_count, 1)

    def test_a_session_calls_at_most_five_percent_more_functions(self):
        def calls(*arguments):
            return int(subprocess.check_output([sys.executable, "overhead.py", "50", *arguments]))

        self.assertLess(calls("client") / calls(), 1.05)

    def test_a_connection_does_not_accumulate_long_queries(self):
        with CONNECT["mysql"](autocommit=True) as connection, connection.cursor() as cursor:
            tracemalloc.start()
            self.addCleanup(tracemalloc.stop)
            for _ in range(30):
                cursor.execute(f"SELECT 1 /* {'x' * 1_000_000} */")
            self.assertLess(tracemalloc.get_traced_memory()[0], 15_000_000)

    def test_a_transaction_that_a_bulk_insert_began_is_implicit(self):
        with Books("postgresql") as books, Session(engine(books, "postgresql")) as session:
            name = books.new()
            session.bulk_insert_mappings(Entry, [{"bill": name, "entry": "bulk"}])
            with client.hold(f"bills/{name}") as lease, highwater.sqlalchemy.fenced(session, lease):
                session.get(Bill, name).amount += 7
            self.assertEqual((books.amount(name), books.journal(name)), (107, ["bulk"]))

    def test_a_block_is_refused_if_a_private_attribute_is_missing(self):
        with Books("postgresql") as books, Session(engine(books, "postgresql")) as session:
            connection = session.connection()
            with mock.patch.object(session.get_transaction(), "_connections"), client.hold("private") as lease:
                del session.get_transaction()._connections
                with self.assertRaisesRegex(highwater.BadRequest, "not supported.*_connections"):
                    highwater.sqlalchemy.fenced(connection, lease).__enter__()
