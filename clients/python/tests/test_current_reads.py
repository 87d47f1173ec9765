"""Nothing that a fenced block reads predates its claim. python_test.go provides the databases."""

import unittest
import uuid
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any
from unittest import mock

import django as framework
import sqlalchemy
from django.db import connections, models, transaction
from django.test import override_settings
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, relationship, selectinload

import highwater
import highwater.sqlalchemy
import highwater.testing
from counters import ASYNCPG, Base, Count, Helper, core, dbapi, django, engine, latest, new_counter, orm, run, unaware
from writers import SERVERS

OUTDATED = "fence outdated snapshot|could not serialize"  # from PostgreSQL
OWNERS: list[Helper] = [dbapi, core, orm]  # these end a transaction that they find open

framework.setup()
client = highwater.testing.Client()


class Row(models.Model):
    name = models.CharField(primary_key=True, max_length=64)
    amount = models.IntegerField()

    class Meta:
        app_label = "tests"
        db_table = "counts"


class Note(Base):
    __tablename__ = "notes"
    note = sqlalchemy.Column(sqlalchemy.String(64), primary_key=True)
    counts = relationship(Count, primaryjoin="foreign(Count.name) == Note.note", lazy="raise", viewonly=True)


def rival_adds(database: str, name: str, amount: int, serial: int = 0) -> None:
    with ExitStack() as stack:
        dbapi(stack, database).add(client.take_over(f"counts/{name}"), amount, serial)


def has_note(database: str, name: str) -> bool:
    return bool(run(database, f"SELECT count(*) FROM notes WHERE note = '{name}'"))


class Snapshots(unittest.TestCase):
    def test_an_older_snapshot_with_pending_writes_is_refused_with_a_remedy(self) -> None:
        for database in SERVERS:
            for helper in OWNERS:
                with self.subTest((database, helper)), ExitStack() as stack:
                    holder, name = helper(stack, database, "REPEATABLE READ"), new_counter(database)
                    rival_adds(database, name, 0)
                    holder.read(name)
                    holder.query(f"INSERT INTO notes VALUES ('{name}')")
                    rival_adds(database, name, 5)
                    lease = client.take_over(f"counts/{name}")
                    self.assertRaisesRegex(Exception, f"commit before the block|{OUTDATED}", holder.add, lease, 7)
                    holder.seal.rollback()
                    holder.add(lease, 7)
                    self.assertEqual((run(database, latest(name)), has_note(database, name)), (112, False))

    def test_pending_writes_without_an_older_snapshot_share_the_blocks_outcome(self) -> None:
        for database, level, sealed in [
            ("mysql", "REPEATABLE READ", False), ("mysql", "REPEATABLE READ", True), ("mysql", "READ COMMITTED", False),
            ("postgresql", "READ COMMITTED", False), ("postgresql", "SERIALIZABLE", True),
        ]:
            for helper in dbapi, orm:
                for fails in True, False:
                    with self.subTest((database, level, sealed, helper, fails)), ExitStack() as stack:
                        holder, name = helper(stack, database, level), new_counter(database)
                        lease = stack.enter_context(client.hold(f"counts/{name}", seal=holder.seal if sealed else None))
                        holder.query(f"INSERT INTO notes VALUES ('{name}')")
                        with suppress(KeyError), holder.fenced(lease):
                            holder.write(name, 107)
                            if fails:
                                raise KeyError
                        outcome = run(database, latest(name)), has_note(database, name)
                        self.assertEqual(outcome, (100, False) if fails else (107, True))

    def test_a_write_that_returns_rows_is_rolled_back_with_the_block(self) -> None:
        for helper in OWNERS[1:]:
            with self.subTest(helper), ExitStack() as stack:
                holder, name = helper(stack, "mysql"), new_counter("mysql")
                rival_adds("mysql", name, 0)
                holder.query(f"INSERT INTO notes VALUES ('{name}') RETURNING note")
                with suppress(KeyError), holder.fenced(client.take_over(f"counts/{name}")):
                    raise KeyError
                self.assertFalse(has_note("mysql", name))

    def test_a_rejected_token_commits_no_pending_write(self) -> None:
        for helper in OWNERS:
            with self.subTest(helper), ExitStack() as stack:
                holder, name = helper(stack, "mysql"), new_counter("mysql")
                stalled = unaware(client.take_over(f"counts/{name}"))
                rival_adds("mysql", name, 5)
                holder.query(f"INSERT INTO notes VALUES ('{name}') RETURNING note")
                self.assertRaises(highwater.StaleToken, holder.add, stalled, 7)
                self.assertFalse(has_note("mysql", name))

    def test_a_row_lock_from_before_the_block_is_kept(self) -> None:
        with ExitStack() as stack:
            holder, name, other = orm(stack, "mysql"), new_counter("mysql"), new_counter("mysql")
            lock = f"SELECT amount FROM counts WHERE name = '{other}' FOR UPDATE"
            holder.query(lock)
            with holder.fenced(client.take_over(f"counts/{name}")):
                self.assertRaisesRegex(Exception, "Lock wait timeout", run, "mysql", f"{lock} NOWAIT")

    def test_a_transaction_can_insert_a_resource_and_then_claim_it(self) -> None:
        for helper in OWNERS:
            with self.subTest(helper), ExitStack() as stack:
                holder, name = helper(stack, "mysql"), uuid.uuid4().hex
                holder.read(new_counter("mysql"))
                holder.query(f"INSERT INTO counts VALUES ('{name}', 0, 100)")
                holder.add(client.take_over(f"counts/{name}"), 7)
                self.assertEqual(run("mysql", latest(name)), 107)

    def test_a_refused_insert_does_not_excuse_an_older_snapshot(self) -> None:
        for sealed in False, True:
            with self.subTest(sealed=sealed), ExitStack() as stack:
                holder, name = dbapi(stack, "mysql"), new_counter("mysql")
                holder.query(f"INSERT INTO notes VALUES ('{name}')")
                holder.read(name)
                rival_adds("mysql", name, 5)
                lease = client.take_over(f"counts/{name}")
                if sealed:
                    dbapi(stack, "mysql").add(lease, 0)
                self.assertRaisesRegex(Exception, "fence unclaimed", holder.write, name, 0, serial=1)
                self.assertRaisesRegex(highwater.BadRequest, "older snapshot", holder.add, lease, 7)

    def test_a_block_sees_what_its_lease_wrote_on_another_connection(self) -> None:
        for database in SERVERS:
            with self.subTest(database), ExitStack() as stack:
                first, second = (core(stack, database, "REPEATABLE READ") for _ in range(2))
                name = new_counter(database)
                lease = stack.enter_context(client.hold(f"counts/{name}", seal=second.seal))
                second.read(name)
                first.add(lease, 5, serial=1)
                second.add(lease, 7, serial=2)
                self.assertEqual(run(database, latest(name)), 112)

    def test_psycopg_refuses_a_snapshot_that_misses_its_leases_own_write(self) -> None:
        with ExitStack() as stack:
            first, second = (dbapi(stack, "postgresql", "REPEATABLE READ") for _ in range(2))
            name = new_counter("postgresql")
            lease = stack.enter_context(client.hold(f"counts/{name}", seal=second.seal))
            second.read(name)
            first.add(lease, 5, serial=1)
            self.assertRaisesRegex(highwater.BadRequest, "older snapshot", second.add, lease, 7, serial=2)

    def test_an_earlier_postgresql_guard_needs_a_seal_before_pending_writes(self) -> None:
        query = "highwater._sql.postgresql.PostgreSQL._FINDS_MISSED_WRITES"
        self.enterContext(mock.patch(query, "SELECT 1 WHERE false"))
        with ExitStack() as stack:
            holder, name = dbapi(stack, "postgresql", "REPEATABLE READ"), new_counter("postgresql")
            holder.query(f"INSERT INTO notes VALUES ('{name}')")
            with self.assertRaisesRegex(highwater.BadRequest, "seal first"):
                holder.add(client.take_over(f"counts/{name}"), 7)

    def test_a_restart_keeps_the_isolation_level(self) -> None:
        with ExitStack() as stack:
            holder = dbapi(stack, "postgresql")
            holder.query("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
            with holder.fenced(client.take_over("counts/level")):
                self.assertEqual(holder.query("SHOW transaction_isolation"), "serializable")

    def test_an_outer_django_block_with_an_older_snapshot_needs_a_seal(self) -> None:
        for database in SERVERS:
            with self.subTest(database), ExitStack() as stack:
                holder, name = django(stack, database, "REPEATABLE READ"), new_counter(database)
                with self.assertRaisesRegex(Exception, f"outermost|{OUTDATED}"), transaction.atomic(database):
                    holder.read(name)
                    rival_adds(database, name, 5, serial=1)
                    holder.add(client.take_over(f"counts/{name}"), 7, serial=2)
                client.revoke(f"counts/{name}")
                with client.hold(f"counts/{name}", seal=database) as lease, transaction.atomic(database):
                    holder.read(name)
                    holder.add(lease, 7, serial=2)
                with holder.fenced(lease := client.take_over(f"counts/{name}")):
                    holder.read(name)
                    holder.add(lease, 1, serial=3)  # nested, with the same lease
                self.assertEqual(run(database, latest(name)), 113)

    def test_a_transaction_that_a_session_did_not_begin_is_never_committed(self) -> None:
        with ExitStack() as stack:
            connection, name = stack.enter_context(engine(stack, "mysql").connect()), new_counter("mysql")
            connection.begin()
            connection.exec_driver_sql(f"INSERT INTO notes VALUES ('{name}')")
            with Session(connection) as session:
                with highwater.sqlalchemy.fenced(session, client.take_over(f"counts/{name}")):
                    session.get(Count, (name, 0)).amount = 107
            connection.rollback()
            self.assertEqual((run("mysql", latest(name)), has_note("mysql", name)), (100, False))

    def test_only_a_committed_block_seals(self) -> None:
        with ExitStack() as stack:
            holder, name = dbapi(stack, "postgresql"), new_counter("postgresql")
            stalled = unaware(client.take_over(f"counts/{name}"))
            lease = client.take_over(f"counts/{name}")
            with suppress(KeyError), holder.fenced(lease):
                raise KeyError
            holder.add(stalled, 5)
            holder.add(lease, 7)
            self.assertRaises(highwater.StaleToken, holder.add, stalled, 5)
            self.assertEqual(run("postgresql", latest(name)), 112)


class Caches(unittest.TestCase):
    def setUp(self) -> None:
        self.stack = self.enterContext(ExitStack())
        self.name = new_counter("postgresql")
        self.engine = engine(self.stack, "postgresql")

    def fenced(self, session: Any) -> Any:
        return highwater.sqlalchemy.fenced(session, client.take_over(f"counts/{self.name}"))

    def test_a_loaded_object_is_current_and_stays_usable_after_its_session(self) -> None:
        with Session(self.engine, expire_on_commit=False) as session:
            count = session.get(Count, (self.name, 0))
            rival_adds("postgresql", self.name, 5)
            with self.fenced(session):
                pass
        self.assertEqual(count.amount, 105)

    def test_changes_that_are_not_flushed_survive(self) -> None:
        with Session(self.engine) as session:
            session.get(Count, (self.name, 0)).amount = 107
            session.add(Note(note=self.name))
            with self.fenced(session):
                pass
        self.assertEqual((run("postgresql", latest(self.name)), has_note("postgresql", self.name)), (107, True))

    def test_a_routing_session_reads_from_the_guarded_database(self) -> None:
        primary, replica = self.engine, engine(self.stack, "sqlite")  # which lacks the row

        class Routing(Session):
            def get_bind(self, mapper: Any = None, clause: Any = None, **options: Any) -> Any:
                return replica if isinstance(clause, sqlalchemy.sql.Select) and not self._flushing else primary

        with Routing() as session:
            rows = session.query(Count).filter_by(name=self.name).all
            with self.fenced(session):
                self.assertEqual(len(rows()), 1)
            self.assertEqual(rows(), [])

    def test_django_reads_from_the_guarded_database(self) -> None:
        class Router:
            def db_for_read(self, model: Any, **hints: Any) -> str:
                return "sqlite"  # a replica that lacks the row

            def db_for_write(self, model: Any, **hints: Any) -> str:
                return "postgresql"

        for alias in "postgresql", "sqlite":
            self.enterContext(closing(connections[alias]))
        found = partial(Row.objects.filter, name=self.name)
        with override_settings(DATABASE_ROUTERS=[Router()]):
            with highwater.django.fenced(client.take_over(f"counts/{self.name}"), using="postgresql"):
                self.assertEqual(found().get().amount, 100)
            self.assertFalse(found().exists())


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_loaded_attributes_and_relationships_are_current_without_another_await(self) -> None:
        pool, name = create_async_engine(ASYNCPG), new_counter("postgresql")
        self.addAsyncCleanup(pool.dispose)
        run("postgresql", f"INSERT INTO notes VALUES ('{name}')")
        session = await self.enterAsyncContext(AsyncSession(pool, expire_on_commit=False))
        note = await session.get(Note, name, options=[selectinload(Note.counts)])
        rival_adds("postgresql", name, 5)
        rival_adds("postgresql", name, 1, serial=1)
        async with highwater.sqlalchemy.fenced_async(session, client.take_over(f"counts/{name}")):
            self.assertEqual(sorted(count.amount for count in note.counts), [105, 106])
