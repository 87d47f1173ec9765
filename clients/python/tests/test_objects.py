"""Only what a block uses can be refused, and no write rests on an outdated object.

python_test.go provides the databases.
"""

import copy
import pickle
import unittest
from contextlib import nullcontext
from functools import partial
from itertools import product

from sqlalchemy import event, select, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from sqlalchemy.orm.attributes import flag_modified

import highwater
import highwater.testing
from bills import Bill, Books, Entry, Noticed, Profile, client
from counters import ASYNCPG, engine
from highwater.sqlalchemy import fenced, fenced_async

ROWS = 60


def append(bill):
    bill.tags.append(7)
    if isinstance(bill, Bill):
        flag_modified(bill, "tags")


def count_reads(pool):
    """Return a list that gets the number of rows of each query of bills."""
    counts = []

    @event.listens_for(pool, "after_cursor_execute")
    def count(connection, cursor, statement, *_):
        if statement.startswith("SELECT bills."):
            counts.append(cursor.rowcount)

    return counts


class OnEachServer:
    def setUp(self):
        self.books = self.enterContext(Books(self.database))
        self.engine = engine(self.books, self.database, "READ COMMITTED")
        self.start()

    def start(self):
        self.name = self.books.new()
        self.session = self.enterContext(Session(self.engine, future=True, expire_on_commit=False))
        self.hold = partial(client.hold, f"bills/{self.name}")

    def test_a_change_in_place_before_the_block_is_saved_unless_it_would_undo_a_rivals(self):
        for model, rival, seal, loads_first in product([Noticed, Bill], *[[False, True]] * 3):
            with self.subTest(model=model, rival=rival, seal=seal, loads_first=loads_first):
                self.start()
                bill = self.session.get(model, self.name) if loads_first else None
                if rival:
                    self.books.retag(self.name)
                with self.assertRaises(highwater.BadRequest) if rival and loads_first else nullcontext():
                    with self.hold(seal=self.engine if seal else None) as lease:
                        append(bill := bill or self.session.get(model, self.name))
                        with fenced(self.session, lease):
                            pass
                self.session.close()
                self.assertEqual(self.books.tags(self.name), "[7]" if not rival else "[5]" if loads_first else "[5, 7]")

    def test_a_change_in_place_after_a_seal_has_expired_the_object_is_saved(self):
        self.session.expire_on_commit = True
        bill = self.session.get(Noticed, self.name)
        self.books.retag(self.name)
        with self.hold(seal=self.session) as lease:
            append(bill)
            with fenced(self.session, lease):
                pass
        self.assertEqual(self.books.tags(self.name), "[5, 7]")

    def test_a_change_in_place_before_the_lease_is_refused_in_a_guarded_table(self):
        append(self.session.get(Noticed, self.name))
        self.books.retag(self.name)
        with self.hold() as lease:
            self.assertRaisesRegex(highwater.BadRequest, "Noticed.tags", fenced(self.session, lease).__enter__)

    def test_a_write_to_an_object_that_is_attached_inside_the_block_is_refused_if_it_is_outdated(self):
        def add(bill):
            self.session.add(bill)
            return bill

        def merge(bill):
            return self.session.merge(bill, load=False)

        changes = [
            lambda bill: setattr(bill, "amount", bill.amount + 7),
            lambda bill: setattr(bill, "tags", [bill.amount]),
        ]
        for attach, change, rival in product([add, merge], changes, [False, True]):
            with self.subTest(attach=attach.__name__, change=changes.index(change), rival=rival):
                self.start()
                bill = self.session.get(Bill, self.name)
                self.session.close()
                if rival:
                    self.books.add_five(self.name)
                with self.assertRaisesRegex(highwater.BadRequest, r"Bill\.") if rival else nullcontext():
                    with self.hold() as lease, fenced(self.session, lease):
                        change(bill := attach(bill))
                want = (105, "[]") if rival else (107, "[]") if change is changes[0] else (100, "[100]")
                self.assertEqual((self.books.amount(self.name), self.books.tags(self.name)), want)

    def test_an_attached_object_is_accepted_if_it_is_current_or_not_written(self):
        for model, merges in product([Bill, Noticed], [False, True]):
            with self.subTest(model=model, merges=merges):
                self.start()
                bill, profile = self.session.get(model, self.name), self.session.get(Profile, self.name)
                self.session.close()
                self.books.visit(self.name)
                with self.hold(seal=self.engine) as lease, fenced(self.session, lease):
                    self.session.add(profile)
                    self.session.add(bill := self.session.merge(bill, load=False) if merges else bill)
                    append(bill)
                self.assertEqual(self.books.tags(self.name), "[7]")

    def test_a_block_builds_on_a_rivals_json(self):
        noticed = self.session.get(Noticed, self.name)
        self.books.retag(self.name)
        with self.hold(seal=self.engine) as lease, fenced(self.session, lease):
            append(noticed)
        self.assertEqual(self.books.tags(self.name), "[5, 7]")
        self.start()
        plain = self.session.get(Bill, self.name)
        self.books.retag(self.name)
        with self.assertLogs("highwater", "WARNING"), self.hold() as lease, fenced(self.session, lease):
            plain.tags = [*plain.tags, 7]
        self.assertEqual(self.books.tags(self.name), "[5, 7]")

    def test_a_seal_through_the_session_reloads_a_rivals_json(self):
        bill = self.session.get(Bill, self.name)
        self.books.retag(self.name)
        with self.assertLogs("highwater", "WARNING"), self.hold(seal=self.session) as lease:
            append(bill)
            with fenced(self.session, lease):
                pass
        self.assertEqual(self.books.tags(self.name), "[5, 7]")

    def test_a_second_block_is_not_refused_for_what_the_first_wrote_in_sql(self):
        bill = self.session.get(Bill, self.name)
        with self.hold(seal=self.engine) as lease:
            with fenced(self.session, lease):
                self.session.execute(text(f"UPDATE bills SET amount = {bill.amount + 5} WHERE id = '{self.name}'"))
            with fenced(self.session, lease):
                bill.amount += 7
        self.assertEqual(self.books.amount(self.name), 112)

    def test_a_change_in_place_that_a_block_does_not_write_survives_it(self):
        bill = self.session.get(Bill, self.name)
        bill.tags.append(7)
        with self.hold() as lease, fenced(self.session, lease):
            bill.amount += 7
        self.assertEqual((bill.tags, self.books.amount(self.name)), ([7], 107))

    def test_an_unguarded_row_that_another_request_changes_does_not_matter(self):
        for seal in "engine", "session", None:
            with self.subTest(seal):
                self.start()
                user = self.session.get(Profile, self.name)
                self.books.visit(self.name)
                with self.hold(seal=seal and getattr(self, seal)) as lease:
                    self.assertIn(user.visits, (0, 1))
                    with fenced(self.session, lease):
                        self.session.get(Bill, self.name).amount += user.visits + user.settings["a"]
                self.assertEqual(self.books.amount(self.name), 102)

    def test_an_outdated_value_that_was_read_after_a_seal_is_not_written_elsewhere(self):
        bill = self.session.get(Bill, self.name)
        self.books.add_five(self.name)
        with self.hold(seal=self.engine) as lease:
            self.session.add(Entry(bill=self.name, entry=str(bill.amount)))
            self.assertRaisesRegex(highwater.BadRequest, "predates the seal", fenced(self.session, lease).__enter__)

    def test_a_value_that_the_database_stores_differently_is_not_taken_for_a_rivals(self):
        profile = self.session.get(Profile, self.name)
        for divisor in 3, 7:
            with self.hold() as lease:
                profile.ratio = 1 / divisor
                with fenced(self.session, lease):
                    self.assertEqual(profile.ratio, 1 / divisor)

    def test_a_loop_reads_each_row_a_few_times_and_is_refused_for_no_other_row(self):
        names = sorted(self.books.new() for _ in range(ROWS))
        bills = self.session.scalars(select(Bill).where(Bill.id.in_(names)).order_by(Bill.id)).all()
        self.books.retag(names[2])
        reads = count_reads(self.engine)
        for number, (name, bill) in enumerate(zip(names, bills)):
            if number == 5:
                self.books.add_five(names[6])
                self.books.retag(names[6])
            with client.hold(f"bills/{name}") as lease, fenced(self.session, lease):
                bill.amount += 7
                if number == 6:
                    append(bill)
        self.assertEqual([self.books.amount(name) for name in names], [107] * 6 + [112] + [107] * (ROWS - 7))
        self.assertEqual((self.books.tags(names[2]), self.books.tags(names[6])), ("[5]", "[5, 7]"))
        self.assertTrue(ROWS < sum(reads) < 5 * ROWS, f"{ROWS} blocks read {sum(reads)} rows")

    def test_an_object_can_be_copied_and_pickled_after_a_block(self):
        bill = self.session.get(Bill, self.name)
        with self.hold() as lease, fenced(self.session, lease):
            bill.amount += 7
        for other in pickle.loads(pickle.dumps(bill)), copy.deepcopy(bill):
            self.assertEqual((type(vars(other)), other.amount), (dict, 107))


class PostgreSQL(OnEachServer, unittest.TestCase):
    database = "postgresql"


class MariaDB(OnEachServer, unittest.TestCase):
    database = "mysql"


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_large_session_reloads_what_was_touched_and_refuses_another_outdated_read(self):
        books, pool = self.enterContext(Books("postgresql")), create_async_engine(ASYNCPG)
        self.addAsyncCleanup(pool.dispose)
        session = await self.enterAsyncContext(AsyncSession(pool, expire_on_commit=False))
        names, leases = sorted(books.new() for _ in range(ROWS)), highwater.testing.AsyncClient()
        bills = (await session.scalars(select(Bill).where(Bill.id.in_(names)).order_by(Bill.id))).all()

        async def add(name, bill):
            async with leases.hold(f"bills/{name}") as lease, fenced_async(session, lease):
                bill.amount += 7

        await add(names[0], bills[0])
        reads = count_reads(pool.sync_engine)
        for name in names[1], names[3]:
            books.add_five(name)
        await add(bills[1].id, bills[1])
        await add(names[2], bills[2])
        with self.assertRaisesRegex(highwater.BadRequest, "Bill.amount"):
            await add(names[3], bills[3])
        self.assertEqual([books.amount(name) for name in names[:4]], [107, 112, 107, 105])
        self.assertLess(sum(reads), ROWS)
