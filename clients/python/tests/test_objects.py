"""No write rests on an outdated object. python_test.go provides the databases."""

import copy
import pickle
import unittest
from contextlib import nullcontext
from functools import partial
from itertools import product

from sqlalchemy import JSON, Column, Integer, String, create_engine, select, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.ext.mutable import Mutable
from sqlalchemy.orm import Session, declarative_base
from sqlalchemy.orm.attributes import flag_modified

import highwater
import highwater.testing
from bills import Bill, Books, Entry, Noticed, Profile, client
from counters import ASYNCPG, engine, run
from highwater.sqlalchemy import fenced, fenced_async
from test_fenced import MYSQL

ROWS = 40
Base = declarative_base()


class OwnDict(Mutable, dict):
    """As SQLAlchemy's manual teaches. Copying it sets each item, and so calls `changed`."""

    @classmethod
    def coerce(cls, key, value):
        return value if isinstance(value, cls) else cls(value)

    def __setitem__(self, key, value):
        dict.__setitem__(self, key, value)
        self.changed()


class Visitor(Base):
    __tablename__ = "profiles"
    id = Column(String, primary_key=True)
    settings = Column(OwnDict.as_mutable(JSON))


class Viewed(Base):
    __tablename__ = "bills_view"
    id = Column(String, primary_key=True)
    amount = Column(Integer)


class TenantRow(Base):
    __tablename__, __table_args__ = "rows", {"schema": "tenant"}
    id, n = Column(Integer, primary_key=True), Column(Integer)


def append(bill):
    bill.tags.append(7)
    if isinstance(bill, Bill):
        flag_modified(bill, "tags")


class OnEachServer:
    def setUp(self):
        self.books = self.enterContext(Books(self.database))
        self.engine = engine(self.books, self.database, "READ COMMITTED")
        self.start()

    def start(self):
        self.name = self.books.new()
        self.session = self.enterContext(Session(self.engine, expire_on_commit=False))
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

    def use_a_block(self):
        with self.hold() as lease, fenced(self.session, lease):
            pass

    def test_a_session_that_has_had_a_block_knows_who_changed_a_value(self):
        for expires, rival, own in product(*[[False, True]] * 3):
            with self.subTest(expires=expires, rival=rival, own=own):
                self.start()
                self.use_a_block()
                bill = self.session.get(Bill, self.name)
                if expires:
                    self.session.expire(bill)
                    self.assertEqual(bill.amount, 100)
                if own:
                    bill.tags.append(6)
                if rival:
                    self.books.retag(self.name)
                with self.assertRaises(highwater.BadRequest) if rival and own else nullcontext():
                    with self.hold() as lease, fenced(self.session, lease):
                        append(bill)
                self.session.close()
                want = "[5]" if rival and own else "[5, 7]" if rival else "[6, 7]" if own else "[7]"
                self.assertEqual(self.books.tags(self.name), want)

    def test_a_rival_that_restores_an_earlier_value_is_noticed(self):
        bill = self.session.get(Bill, self.name)
        self.use_a_block()
        self.books.retag(self.name)
        self.session.refresh(bill)
        append(bill)
        self.books.rival(self.name, "UPDATE bills SET tags = '[]' WHERE id = ?")
        with self.hold() as lease:
            self.assertRaisesRegex(highwater.BadRequest, "Bill.tags", fenced(self.session, lease).__enter__)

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
                    self.assertEqual(user.id, self.name)
                    with fenced(self.session, lease):
                        self.session.get(Bill, self.name).amount += user.visits + 1
                self.assertEqual(self.books.amount(self.name), 102)

    def test_a_lease_does_nothing_to_objects(self):
        self.books.visit(self.name)
        visitor = self.session.get(Visitor, self.name)
        attributes = vars(visitor)
        run(self.database, f"""UPDATE profiles SET settings = '{{"b": 2}}' WHERE id = '{self.name}'""")
        with self.hold():
            self.assertEqual(visitor.settings, {"a": 1})
        self.assertIs(vars(visitor), attributes)
        self.session.commit()
        self.assertIn('"b"', run(self.database, f"SELECT concat(settings) FROM profiles WHERE id = '{self.name}'"))

    def test_a_pending_change_to_an_unguarded_row_is_saved_as_without_a_block(self):
        def assign(profile):
            profile.visits = 7

        def flag(profile):
            profile.settings["own"] = 7
            flag_modified(profile, "settings")

        def increment(profile):
            profile.visits += 7

        for change, is_held, seal in product([assign, increment, flag], [False, True], [None, "engine"]):
            with self.subTest(change=change.__name__, is_held=is_held, seal=seal):
                self.start()
                profile = self.session.get(Profile, self.name)
                is_held or change(profile)
                self.books.visit(self.name)
                with self.hold(seal=seal and self.engine) as lease:
                    is_held and change(profile)
                    with fenced(self.session, lease):
                        self.session.get(Bill, self.name).amount += 7
                self.session.refresh(profile)
                want = (1, {"own": 7}) if change is flag else (7, {"a": 1})
                self.assertEqual((profile.visits, profile.settings, self.books.amount(self.name)), (*want, 107))

    def test_a_view_may_have_a_guarded_table(self):
        run(self.database, "CREATE OR REPLACE VIEW bills_view AS SELECT id, amount FROM bills")
        self.session.get(Viewed, self.name).amount += 7
        self.books.add_five(self.name)
        with self.hold() as lease:
            self.assertRaisesRegex(highwater.BadRequest, "Viewed.amount", fenced(self.session, lease).__enter__)

    def test_objects_are_compared_in_the_schemas_that_they_came_from(self):
        rows = []
        for number in 1, 2:
            for sql in "CREATE SCHEMA IF NOT EXISTS t%d", "CREATE TABLE IF NOT EXISTS t%d.rows (id int, n int)":
                run(self.database, sql % number)
            run(self.database, f"DELETE FROM t{number}.rows")
            run(self.database, f"INSERT INTO t{number}.rows VALUES ({number}, 0)")
            options = {"schema_translate_map": {"tenant": f"t{number}"}}
            rows.append(self.session.scalars(select(TenantRow).execution_options(**options)).one())
        bill = self.session.get(Bill, self.name)
        run(self.database, "UPDATE t2.rows SET n = 5")
        for _ in range(2):
            with self.hold() as lease, fenced(self.session, lease):
                bill.amount += rows[0].n + rows[1].n
        self.assertEqual(self.books.amount(self.name), 110)

    def test_a_row_that_was_loaded_after_a_seal_can_change_for_another_resource(self):
        with self.hold(seal=self.engine) as lease:
            other = self.session.get(Bill, self.books.new())
            self.assertEqual(other.amount, 100)
            self.books.add_five(other.id)
            with fenced(self.session, lease):
                self.assertEqual(other.amount, 105)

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

    def test_a_loop_is_refused_for_no_other_row(self):
        names = sorted(self.books.new() for _ in range(ROWS))
        bills = self.session.scalars(select(Bill).where(Bill.id.in_(names)).order_by(Bill.id)).all()
        self.books.retag(names[2])
        for number, (name, bill) in enumerate(zip(names[:8], bills)):
            if number == 5:
                self.books.add_five(names[6])
                self.books.retag(names[6])
            with client.hold(f"bills/{name}") as lease, fenced(self.session, lease):
                bill.amount += 7
                if number == 6:
                    append(bill)
        self.assertEqual([self.books.amount(name) for name in names], [107] * 6 + [112, 107] + [100] * (ROWS - 8))
        self.assertEqual((self.books.tags(names[2]), self.books.tags(names[6])), ("[5]", "[5, 7]"))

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

    def test_an_ordinary_account_knows_that_a_table_has_no_guard(self):
        for sql in "CREATE USER IF NOT EXISTS app@localhost", "GRANT SELECT, INSERT, UPDATE ON shop.* TO app@localhost":
            run("mysql", sql)
        for procedure in "take_over", "enter", "leave":
            run("mysql", f"GRANT EXECUTE ON PROCEDURE fence.{procedure} TO app@localhost")
        url = f"mysql+pymysql://app@/shop?unix_socket={MYSQL}"
        self.engine = create_engine(url, isolation_level="READ COMMITTED")
        self.addCleanup(self.engine.dispose)
        self.test_a_pending_change_to_an_unguarded_row_is_saved_as_without_a_block()
        self.start()
        self.test_a_change_in_place_before_the_lease_is_refused_in_a_guarded_table()

    def test_an_outdated_snapshot_of_an_unguarded_row_is_refused_if_it_was_read_after_a_seal(self):
        self.engine = engine(self.books, self.database, "REPEATABLE READ")
        self.start()
        self.session.execute(visits := select(Profile.visits).filter_by(id=self.name))
        self.books.visit(self.name)
        with self.hold(seal=self.engine) as lease:
            self.assertEqual(self.session.scalar(visits), 0)
            self.assertRaisesRegex(highwater.BadRequest, "snapshot predates", fenced(self.session, lease).__enter__)


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_every_block_of_a_large_session_reads_current_values(self):
        books, pool = self.enterContext(Books("postgresql")), create_async_engine(ASYNCPG)
        self.addAsyncCleanup(pool.dispose)
        session = await self.enterAsyncContext(AsyncSession(pool, expire_on_commit=False))
        names, leases = sorted(books.new() for _ in range(ROWS)), highwater.testing.AsyncClient()
        bills = (await session.scalars(select(Bill).where(Bill.id.in_(names)).order_by(Bill.id))).all()

        for name, bill, seal in zip(names, bills, [session, pool, None] * 2):
            books.add_five(name)
            async with leases.hold(f"bills/{name}", seal=seal) as lease, fenced_async(session, lease):
                self.assertEqual((await session.scalar(select(Bill).filter_by(id=name))).amount, 105)
                bill.amount += 7
        self.assertEqual([books.amount(name) for name in names[:7]], [112] * 6 + [100])
