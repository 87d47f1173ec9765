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

# An import hook like that of wrapt, whose loader passes assignments on to the loader that it wraps.
OTHER_HOOK = """
import importlib.util, sys
seen = []

class Loader:
    def __init__(self, wrapped): vars(self)["wrapped"] = wrapped
    def __setattr__(self, name, value): setattr(self.wrapped, name, value)
    def create_module(self, spec): return None
    def exec_module(self, module):
        module.__loader__ = module.__spec__.loader = self.wrapped
        self.wrapped.exec_module(module)
        seen.append(module.__name__)

class Finder:
    names = {"sqlalchemy"}
    def find_spec(self, name, path, target=None):
        if name in self.names:
            self.names.remove(name)
            spec = importlib.util.find_spec(name)
            spec.loader = Loader(spec.loader)
            return spec

sys.meta_path.insert(0, Finder())
"""


class Bystanders(unittest.TestCase):
    def test_another_import_hook_works_before_and_after_ours(self):
        check = (
            "import sqlalchemy; print(seen, 'highwater.sqlalchemy' in sys.modules, "
            "{type(loader).__name__ for loader in (sqlalchemy.__loader__, sqlalchemy.__spec__.loader)})"
        )
        for steps in [OTHER_HOOK, "import highwater"], ["import highwater", OTHER_HOOK]:
            with self.subTest(is_ours_first=steps[1] is OTHER_HOOK):
                output = subprocess.check_output([sys.executable, "-c", "\n".join([*steps, check])], text=True)
                self.assertEqual(output.strip(), "['sqlalchemy'] True {'SourceFileLoader'}")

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
