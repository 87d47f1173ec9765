"""Nothing that a fenced block reads predates its claim. python_test.go provides the databases."""

import unittest
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any
from unittest import mock

import django as framework
import sqlalchemy
from django.db import connections, models, transaction
from django.test import override_settings
from sqlalchemy.orm import Session

import highwater
import highwater.sqlalchemy
import highwater.testing
from counters import Count, core, dbapi, django, engine, latest, new_counter, run, unaware
from writers import SERVERS

OUTDATED = "fence outdated snapshot|could not serialize"  # from PostgreSQL

framework.setup()
client = highwater.testing.Client()


class Row(models.Model):
    name = models.CharField(primary_key=True, max_length=64)
    amount = models.IntegerField()

    class Meta:
        app_label = "tests"
        db_table = "counts"


def rival_adds(database: str, name: str, amount: int, serial: int = 0) -> None:
    with ExitStack() as stack:
        dbapi(stack, database).add(client.take_over(f"counts/{name}"), amount, serial)


def has_note(database: str, name: str) -> bool:
    return bool(run(database, f"SELECT count(*) FROM notes WHERE note = '{name}'"))


class Snapshots(unittest.TestCase):
    def test_a_block_sees_what_its_lease_wrote_on_another_connection(self) -> None:
        for database in SERVERS:
            with self.subTest(database), ExitStack() as stack:
                first, second = (core(stack, database, "REPEATABLE READ") for _ in range(2))
                name = new_counter(database)
                lease = stack.enter_context(client.hold(f"counts/{name}", seal=second.seal))
                second.read(name)
                first.add(lease, 5, serial=1)
                self.assertRaisesRegex(highwater.BadRequest, "Commit or roll back", second.add, lease, 7, serial=2)
                second.seal.rollback()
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

    def test_an_earlier_postgresql_guard_needs_a_seal_before_a_snapshot(self) -> None:
        query = "highwater._sql.postgresql.PostgreSQL._FINDS_MISSED_WRITES"
        self.enterContext(mock.patch(query, "SELECT 1 WHERE false"))
        with ExitStack() as stack:
            holder, name = dbapi(stack, "postgresql", "REPEATABLE READ"), new_counter("postgresql")
            holder.read(name)
            with self.assertRaisesRegex(highwater.BadRequest, "older snapshot"):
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
            connection = stack.enter_context(engine(stack, "mysql", "READ COMMITTED").connect())
            name = new_counter("mysql")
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
