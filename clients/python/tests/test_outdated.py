"""A block reloads what may be outdated, or raises, whatever the table. python_test.go provides the databases."""

import asyncio
import unittest
from contextlib import nullcontext
from functools import partial
from itertools import product
from typing import Any

from sqlalchemy import select
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, defer, lazyload
from sqlalchemy.orm.attributes import flag_modified
from sqlalchemy.orm.exc import ObjectDeletedError

import highwater.testing
from bills import Bill, Books, EagerBill, Line, Profile, client, with_open_lines
from counters import ASYNCPG, engine
from highwater.sqlalchemy import fenced, fenced_async


class Outdated(unittest.TestCase):
    """Only the table of bills has a guard."""

    def setUp(self) -> None:
        self.books = self.enterContext(Books("postgresql"))
        self.engine = engine(self.books, "postgresql")
        self.start()

    def start(self, expire_on_commit: bool = False) -> None:
        self.name = self.books.new()
        self.session = self.enterContext(Session(self.engine, expire_on_commit=expire_on_commit))
        self.hold = partial(client.hold, f"bills/{self.name}")

    def load_after_a_login(self) -> Any:
        self.session.scalars(select(Profile).filter_by(id=self.name).options(defer(Profile.ratio))).one()
        return self.session.get(EagerBill, self.name)

    def add_line_and_total(self) -> None:
        bill = self.session.scalars(select(EagerBill).filter_by(id=self.name)).one()
        bill.lines.append(Line(number=3, state="open"))
        bill.amount = sum(line.number for line in bill.lines)

    def test_a_total_never_misses_a_rivals_line(self) -> None:
        for seal in "engine", "session", None:
            with self.subTest(seal):
                self.start()
                bill = self.load_after_a_login()
                self.books.add_line(self.name)
                with self.assertRaisesRegex(highwater.BadRequest, "EagerBill.lines"):
                    with self.hold(seal=seal and getattr(self, seal)) as lease, fenced(self.session, lease):
                        self.add_line_and_total()
                self.assertEqual((self.books.amount(bill.id), len(self.books.lines(bill.id))), (100, 3))
                self.session.close()

    def test_a_collection_shows_a_rivals_change_to_a_member(self) -> None:
        bill = self.session.get(EagerBill, self.name)
        self.books.reopen_line(self.name)
        with self.hold() as lease, fenced(self.session, lease):
            self.assertEqual([line.state for line in bill.lines], ["open", "open"])

    def test_a_total_never_counts_a_line_that_no_longer_matches_its_filter(self) -> None:
        def lazily(session: Session, name: str) -> Any:
            return session.get(Bill, name, options=[lazyload(Bill.lines.and_(Line.state == "open"))])

        for load, first_voided in product([with_open_lines, lazily], [1, 2]):
            with self.subTest(load=load.__name__, first_voided=first_voided):
                self.start()
                self.books.reopen_line(self.name)
                bill = load(self.session, self.name)
                self.assertEqual(len(bill.lines), 2)
                self.books.rival(
                    self.name, f"UPDATE bill_lines SET state = 'void' WHERE bill = ? AND number >= {first_voided}"
                )
                with self.assertRaisesRegex(highwater.BadRequest, "Bill.lines.*filter"):
                    with self.hold() as lease, fenced(self.session, lease):
                        bill.amount = sum(line.number for line in bill.lines)
                self.assertEqual(self.books.amount(self.name), 100)

    def test_a_block_can_use_a_doubtful_collection_once_it_has_loaded_it_again(self) -> None:
        for load in Session.refresh, Session.expire:
            with self.subTest(load.__name__):
                self.start()
                bill = self.load_after_a_login()
                self.books.add_line(self.name)
                with self.hold() as lease, fenced(self.session, lease):
                    load(self.session, bill)
                    self.add_line_and_total()
                self.assertEqual(self.books.amount(self.name), 1 + 2 + 20 + 3)

    def test_a_doubtful_collection_cannot_be_replaced(self) -> None:
        bill = self.load_after_a_login()
        lines = [*bill.lines, Line(number=3, state="open")]
        self.books.add_line(self.name)
        with self.assertRaisesRegex(highwater.BadRequest, "EagerBill.lines"):
            with self.hold() as lease, fenced(self.session, lease):
                bill.lines = lines

    def test_a_pending_member_is_saved_but_its_outdated_collection_cannot_be_read(self) -> None:
        for logs_in, reads in product([False, True], repeat=2):
            with self.subTest(logs_in=logs_in, reads=reads):
                self.start()
                bill = self.load_after_a_login() if logs_in else self.session.get(EagerBill, self.name)
                bill.lines.append(Line(number=3, state="open"))
                self.books.add_line(self.name)
                with self.assertRaisesRegex(highwater.BadRequest, "EagerBill.lines") if reads else nullcontext():
                    with self.hold() as lease, fenced(self.session, lease):
                        bill.amount = len(bill.lines) if reads else 7
                stored = self.books.amount(self.name), len(self.books.lines(self.name))
                self.assertEqual(stored, (100, 3) if reads else (7, 4))

    def test_a_block_builds_on_a_rivals_json(self) -> None:
        for seal in "engine", "session", None:
            with self.subTest(seal):
                self.start()
                profile = self.session.get(Profile, self.name)
                self.books.visit(self.name)
                with self.assertLogs("highwater", "WARNING"), self.hold(seal=seal and getattr(self, seal)) as lease:
                    with fenced(self.session, lease):
                        profile = self.session.scalars(select(Profile).filter_by(id=self.name)).one()
                        profile.settings = {**profile.settings, "own": 7}
                self.assertEqual(self.books.settings(self.name), {"a": 1, "own": 7})

    def test_an_outdated_value_that_was_read_after_a_seal_is_refused(self) -> None:
        profile = self.session.get(Profile, self.name)
        self.books.visit(self.name)
        with self.hold(seal=self.engine) as lease:
            self.assertEqual(profile.visits, 0)
            self.assertRaisesRegex(highwater.BadRequest, "predates the seal", fenced(self.session, lease).__enter__)

    def test_an_outdated_object_that_the_block_attaches_is_saved_only_with_an_earlier_change(self) -> None:
        for is_earlier in False, True:
            with self.subTest(is_earlier=is_earlier):
                self.start()
                profile = self.session.get(Profile, self.name)
                self.session.close()
                if is_earlier:
                    profile.settings = {"own": 7}
                self.books.visit(self.name)
                with nullcontext() if is_earlier else self.assertRaisesRegex(highwater.BadRequest, "attached"):
                    with self.hold() as lease, fenced(self.session, lease):
                        self.session.add(profile)
                        if not is_earlier:
                            profile.settings = {**profile.settings, "own": 7}
                self.assertEqual(self.books.settings(self.name), {"own": 7} if is_earlier else {"a": 1})

    def test_json_that_was_loaded_under_an_earlier_lease_can_be_changed_in_place(self) -> None:
        with self.hold():
            bill = self.session.get(Bill, self.name)
        self.books.retag(self.name)
        with self.assertNoLogs("highwater"), self.hold() as lease, fenced(self.session, lease):
            bill.tags.append(7)
            flag_modified(bill, "tags")
        self.assertEqual(self.books.tags(self.name), "[5, 7]")

    def test_a_deleted_row_cannot_be_read_in_a_block_or_after_a_seal_or_an_expiry(self) -> None:
        for seals, expires in product([False, True], repeat=2):
            with self.subTest(seals=seals, expires=expires):
                self.start(expire_on_commit=expires)
                line = self.session.get(Line, (self.name, 2))
                self.books.remove_line(self.name)
                with self.hold(seal=self.session if seals else None) as lease:
                    with nullcontext() if seals else fenced(self.session, lease):
                        self.assertRaises(ObjectDeletedError, getattr, line, "state")
                with self.assertRaises(ObjectDeletedError) if seals or expires else nullcontext():
                    self.assertEqual(line.state, "void")
                self.session.close()


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_loop_can_read_a_deleted_row_between_its_blocks(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        books, pool = self.enterContext(Books("postgresql")), create_async_engine(ASYNCPG)
        self.addAsyncCleanup(pool.dispose)
        leases, names = highwater.testing.AsyncClient(), sorted(books.new() for _ in range(40))
        for seals, deleted in (False, 5), (True, 3):
            async with AsyncSession(pool, expire_on_commit=False) as session:
                bills = (await session.scalars(select(Bill).where(Bill.id.in_(names)).order_by(Bill.id))).all()
                for bill in bills[:deleted + 2]:
                    if bill is bills[1]:
                        books.rival(names[deleted], "DELETE FROM bills WHERE id = ?")
                    if not seals:
                        self.assertEqual(bill.amount, 100)
                    async with leases.hold(f"bills/{bill.id}", seal=session if seals else None) as lease:
                        async with fenced_async(session, lease):
                            if current := await session.get(Bill, bill.id):
                                current.amount += 7
                            self.assertEqual(current is None, bill is bills[deleted])
        self.assertEqual([books.amount(names[number]) for number in (0, 4, 6, 7)], [114, 114, 107, 100])
