"""Holders take turns incrementing a counter, and no increment is lost. python_test.go provides the databases."""

import itertools
import random
import threading
import time
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest import mock

import psycopg
import psycopg2.errors

import highwater
import highwater.testing
from counters import LEVELS, Helper, asyncpg, dbapi, helpers, latest, new_counter, orm_without_expiry, run, unaware
from highwater._sql.postgresql import PostgreSQL

SEED = 1
IN_CI = {"postgresql": ["READ COMMITTED"], "mysql": ["REPEATABLE READ"], "sqlite": ["SERIALIZABLE"]}  # the defaults
LOCK_WAITS = {
    "postgresql": "SELECT count(*) FROM pg_locks WHERE NOT granted",
    "mysql": "SELECT variable_value + 0 FROM information_schema.global_status "
             "WHERE variable_name = 'Innodb_row_lock_current_waits'",
}


class Turns:
    """One holder's turns. Before each, a rival holds the lease and stalls. It wakes at the worst moments."""

    def __init__(self, stack: ExitStack, helper: Helper, database: str, level: str, appends: bool) -> None:
        self.database, self.name = database, new_counter(database)
        self.client = highwater.testing.Client()
        self.stack = stack
        self.holder, self.rival = helper(stack, database, level), dbapi(stack, database)
        self.serials = itertools.count(1) if appends else itertools.repeat(0)
        self.acknowledged = 100
        # A read at this level locks out other writers, so it cannot become outdated.
        self.reads_lock = (database, level) == ("mysql", "SERIALIZABLE")

    def take(self, earlier_read: str, style: str) -> None:
        holder, resource = self.holder, f"counts/{self.name}"
        self.stalled = unaware(self.client.take_over(resource))
        self.wake()
        self.client.revoke(resource)
        if earlier_read == "another table":
            holder.query("SELECT count(*) FROM notes")
        elif earlier_read == "the counter" and not self.reads_lock:
            holder.read(self.name)
        self.wake()
        try:
            self.increment(style)
        except (highwater.BadRequest, psycopg.errors.SerializationFailure, psycopg2.errors.SerializationFailure):
            if earlier_read == "nothing":
                raise
            holder.reset()
            self.increment(style)
        self.acknowledged += 1
        holder.reset()
        self.wake()

    def increment(self, style: str) -> None:
        holder, resource = self.holder, f"counts/{self.name}"
        with self.client.hold(resource, seal=holder.seal if style == "sealed" else None) as lease, ExitStack() as stack:
            if style == "sealed":
                amount = holder.query(latest(self.name))
                holder.reset()
                self.wake()
                with holder.fenced(lease):
                    holder.write(self.name, amount + 1, next(self.serials))
            else:
                if style == "contended" and self.database in LOCK_WAITS:
                    stack.enter_context(self.commits_when_waited_for())
                holder.add(lease, 1, next(self.serials))

    def wake(self, before_commit: Any = lambda: None) -> None:
        try:
            with self.rival.fenced(self.stalled):
                self.rival.write(self.name, self.rival.read(self.name) + 1, next(self.serials))
                before_commit()
            self.acknowledged += 1
        except highwater.StaleToken:
            pass
        except highwater.Evicted:
            self.rival = dbapi(self.stack, self.database)

    @contextmanager
    def commits_when_waited_for(self) -> Iterator[None]:
        written, finished = threading.Event(), threading.Event()

        def stall() -> None:
            written.set()
            while not finished.is_set() and not self.rival.query(LOCK_WAITS[self.database]):
                time.sleep(0.005)

        with ThreadPoolExecutor(1) as pool:
            rival = pool.submit(self.wake, stall)
            rival.add_done_callback(lambda _: written.set())
            written.wait()
            try:
                yield
            finally:
                finished.set()
        rival.result()


class Case(unittest.TestCase):
    def check(self, helper: Helper, database: str, level: str) -> None:
        turns = list(itertools.product(["nothing", "another table", "the counter"], ["inside", "contended", "sealed"]))
        random.Random(f"{SEED} {helper.__name__} {database} {level}").shuffle(turns)
        for appends in True, False:
            with ExitStack() as stack:
                counter = Turns(stack, helper, database, level, appends)
                for turn in turns:
                    counter.take(*turn)
                self.assertEqual(run(database, latest(counter.name)), counter.acknowledged, "an increment was lost")

    def check_each_helper(self, databases: dict[str, list[str]]) -> None:
        for database, levels in databases.items():
            for helper, level in itertools.product(helpers(database), levels):
                with self.subTest((helper.__name__, database, level)):
                    self.check(helper, database, level)


class OtherLevels(Case):
    def test_the_counter_equals_the_acknowledged_increments(self) -> None:
        self.check_each_helper({name: [each for each in LEVELS[name] if each not in IN_CI[name]] for name in LEVELS})


class Increments(Case):
    def test_the_counter_equals_the_acknowledged_increments(self) -> None:
        self.check_each_helper(IN_CI)

    def test_each_precaution_is_needed(self) -> None:
        async def any_snapshot(guard: Any, leases: object, enter_all: Any) -> None:
            guard._checked = True
            await enter_all()

        any_objects = mock.patch("highwater.sqlalchemy._entry.require_no_objects")
        any_transaction = mock.patch("highwater.dbapi._connection.has_begun", return_value=False)
        cases: list[tuple[Any, Helper, str, str]] = [
            (any_objects, orm_without_expiry, "sqlite", "SERIALIZABLE"),
            (any_objects, asyncpg, "postgresql", "READ COMMITTED"),
            (any_transaction, dbapi, "mysql", "REPEATABLE READ"),
            (mock.patch.object(PostgreSQL, "present", any_snapshot), dbapi, "postgresql", "REPEATABLE READ"),
            (mock.patch("highwater._seal.sealers", return_value=[]), dbapi, "postgresql", "READ COMMITTED"),
        ]
        for removal, helper, database, level in cases:
            # PostgreSQL's guard can refuse the older snapshot itself, which fails the turn.
            with self.subTest((helper, database)), removal, self.assertRaisesRegex(Exception, "was lost|snapshot"):
                self.check(helper, database, level)
