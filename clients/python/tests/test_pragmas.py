"""On SQLite, the application's statements do what they did without the helpers, or the block is refused."""

import shutil
import sqlite3
import subprocess
import tempfile
import unittest
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any

import sqlalchemy
from django.conf import settings
from django.db import connections
from sqlalchemy.orm import Session
from sqlalchemy.pool import QueuePool

import highwater.testing

scratch = tempfile.TemporaryDirectory()
unittest.addModuleCleanup(scratch.cleanup)
FILE = Path(scratch.name, "shop.db")
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": str(FILE)}})
client = highwater.testing.Client()

TABLES = "CREATE TABLE invoices (id text PRIMARY KEY, amount int); INSERT INTO invoices VALUES ('a', 0)"
GUARD = "--table", "invoices", "--resource", "'invoices/' || id"
PAY = "UPDATE invoices SET amount = amount + 1"
ATTACH = "ATTACH ':memory:' AS \"a\"\"%s{}\""


def family(action: str, database: str = "main") -> list[str]:
    return [
        f"CREATE TABLE {database}.parents (id int PRIMARY KEY)",
        f"CREATE TABLE {database}.children (parent int REFERENCES parents {action})",
        "INSERT INTO parents VALUES (1)", "INSERT INTO children VALUES (1)",
    ]


def stamp(name: str = "stamp", kind: str = "") -> list[str]:
    return [
        "CREATE TABLE notes (text, edits)", "INSERT INTO notes VALUES ('', 0)",
        f"CREATE {kind} TRIGGER {name} AFTER UPDATE ON notes BEGIN UPDATE notes SET edits = edits + 1; END",
    ]


@cache
def template(*flags: str) -> Path:
    file = Path(tempfile.mkdtemp(dir=scratch.name), "template.db")
    with closing(sqlite3.connect(file)) as connection:
        connection.executescript(TABLES)
    subprocess.run(["highwater", "fence", "install", f"sqlite:{file}", *flags], check=True, capture_output=True)
    return file


@dataclass
class Application:
    driver: sqlite3.Connection
    fenced: Callable[..., Any]
    execute: Callable[[str], Any]
    seal: object

    def value(self, sql: str) -> Any:
        return self.driver.execute(sql).fetchall()[0][0]

    def pragmas(self) -> tuple[int, int]:
        return self.value("PRAGMA foreign_keys"), self.value("PRAGMA recursive_triggers")


def dbapi(stack: ExitStack) -> Application:
    driver = stack.enter_context(closing(sqlite3.connect(FILE)))
    return Application(driver, partial(highwater.dbapi.fenced, driver), driver.execute, driver)


def django(stack: ExitStack) -> Application:
    connection = stack.enter_context(closing(connections["default"]))
    connection.disable_constraint_checking()
    return Application(connection.connection, highwater.django.fenced, connection.cursor().execute, "default")


def _sqlalchemy(stack: ExitStack, open_target: Callable[[Any], Any]) -> Application:
    driver = sqlite3.connect(FILE)
    engine = sqlalchemy.create_engine("sqlite://", creator=lambda: driver, poolclass=QueuePool)
    stack.callback(engine.dispose)
    target = stack.enter_context(open_target(engine))
    fenced = partial(highwater.sqlalchemy.fenced, target)
    return Application(driver, fenced, lambda sql: target.execute(sqlalchemy.text(sql)), target)


def core(stack: ExitStack) -> Application:
    return _sqlalchemy(stack, lambda engine: engine.connect())


def orm(stack: ExitStack) -> Application:
    return _sqlalchemy(stack, Session)


HELPERS = dbapi, django, core, orm


class Pragmas(unittest.TestCase):
    @contextmanager
    def application(self, helper: Any, *setup: str, guard: tuple[str, ...] = GUARD) -> Iterator[Application]:
        with self.subTest(helper=helper.__name__, setup=setup, guard=guard), ExitStack() as stack:
            shutil.copy(template(*guard), FILE)
            application = helper(stack)
            application.driver.executescript(";".join(setup))
            self.lease = client.take_over("invoices/a")
            yield application

    def assert_refused(self, pragma: str, *setup: str) -> None:
        for helper in HELPERS:
            with self.application(helper, *setup) as app:
                with client.hold("invoices/b", seal=app.seal):  # runs none of the application's statements
                    pass
                with self.assertRaisesRegex(highwater.BadRequest, f"PRAGMA {pragma} = ON.*copy of the data"):
                    with app.fenced(self.lease):
                        self.fail("the block ran")
                self.assertEqual((app.pragmas(), app.driver.in_transaction), ((0, 0), False))
                app.driver.execute(f"PRAGMA {pragma} = ON")
                before = app.pragmas()
                with app.fenced(self.lease):
                    app.execute(PAY)
                self.assertEqual((app.pragmas(), app.value("SELECT amount FROM invoices")), (before, 1))

    def test_foreign_keys_with_actions_are_not_turned_on(self) -> None:
        for action in "ON DELETE CASCADE", "on delete set null", "ON UPDATE SET DEFAULT":
            self.assert_refused("foreign_keys", *family(action))
        self.assert_refused("foreign_keys", *family("ON DELETE CASCADE", "temp"))
        self.assert_refused("foreign_keys", ATTACH, *family("ON DELETE CASCADE", ATTACH.split()[-1]))

    def test_triggers_are_not_made_recursive(self) -> None:
        for setup in stamp(), stamp("fence_posts"), stamp(kind="TEMPORARY"):
            self.assert_refused("recursive_triggers", *setup)

    def test_a_cooperative_guard_leaves_triggers_as_they_are(self) -> None:
        for helper in HELPERS:
            with self.application(helper, *stamp(), guard=("--cooperative",)) as app:
                with app.fenced(self.lease):
                    app.execute("UPDATE notes SET text = 'new'")
                self.assertEqual(app.value("SELECT edits FROM notes"), 1)

    def test_a_block_restores_the_pragmas_however_it_ends(self) -> None:
        for helper in HELPERS:
            with self.application(helper, ATTACH, *family("")) as app:
                with app.fenced(self.lease):
                    app.execute(PAY)
                self.assertEqual(app.pragmas(), (0, 0))
                with self.assertRaises(KeyError), app.fenced(self.lease):
                    raise KeyError
                self.assertEqual(app.pragmas(), (0, 0))
                app.driver.executescript("UPDATE fence_high_water SET token = token + 1000")
                with self.assertRaises(highwater.StaleToken), app.fenced(self.lease):
                    pass
                self.assertEqual((app.pragmas(), app.value("SELECT amount FROM invoices")), ((0, 0), 1))

    def test_the_applications_own_transaction_restores_the_pragmas(self) -> None:
        for helper in core, orm:
            for end in "commit", "rollback", "close":
                with self.application(helper) as app:
                    target: Any = app.seal
                    with suppress(sqlalchemy.exc.InvalidRequestError), target.begin():
                        for _ in range(2):
                            with app.fenced(self.lease):
                                app.execute(PAY)
                        getattr(target, end)()
                    self.assertEqual(app.pragmas(), (0, 0), end)
                    self.assertEqual(app.value("SELECT amount FROM invoices"), 2 if end == "commit" else 0)

    def test_a_refusal_keeps_the_open_transaction(self) -> None:
        with self.application(dbapi, "PRAGMA foreign_keys = ON", *stamp()) as app:
            app.driver.isolation_level = None
            app.execute("BEGIN")
            app.execute("UPDATE notes SET text = 'new'")
            with self.assertRaisesRegex(highwater.BadRequest, "recursive_triggers"), app.fenced(self.lease):
                self.fail("the block ran")
            app.driver.commit()
            self.assertEqual(app.value("SELECT edits FROM notes"), 1)

    def test_a_violated_foreign_key_names_the_pragma(self) -> None:
        for helper in HELPERS:
            with self.application(helper, *family("")) as app:
                with self.assertRaisesRegex(Exception, "FOREIGN KEY") as caught, app.fenced(self.lease):
                    app.execute("DELETE FROM parents")
                self.assertIn("PRAGMA foreign_keys = ON", "".join(caught.exception.__notes__))
                app.execute("DELETE FROM parents")

    def test_blocks_do_not_abort_an_open_query(self) -> None:
        pending = "SELECT id FROM parents WHERE NOT EXISTS (SELECT 1 FROM children WHERE parent = id)"
        for helper in HELPERS:
            with self.application(helper, *family(""), "INSERT INTO parents VALUES (2), (3), (4), (5)") as app:
                with app.fenced(self.lease):  # SQLAlchemy cannot connect during a query
                    pass
                for _ in app.driver.execute(pending):
                    with app.fenced(self.lease):
                        app.execute(PAY)
                self.assertEqual((app.pragmas(), app.value("SELECT amount FROM invoices")), ((0, 0), 4))

    def test_cached_statements_follow_the_pragmas(self) -> None:
        orphan, replace = "INSERT INTO children VALUES (9)", "REPLACE INTO invoices (rowid, id) VALUES (1, 'c')"
        for helper in HELPERS:
            with self.application(helper, *family("")) as app:
                for _ in range(2):
                    app.driver.execute(orphan)
                    with self.assertRaisesRegex(sqlite3.Error, "TF00"):
                        app.driver.execute(replace)
                    app.driver.commit()
                    with self.assertRaisesRegex(Exception, "FOREIGN KEY"), app.fenced(self.lease):
                        app.execute(orphan)
                    with self.assertRaisesRegex(Exception, "TF002"), app.fenced(client.take_over("invoices/c")):
                        app.execute(replace)  # would delete invoice a

    def test_the_triggers_of_trace_and_verify_are_not_the_applications(self) -> None:
        traced = "CREATE TRIGGER fence_trace_1 AFTER UPDATE ON invoices BEGIN SELECT 1 FROM fence_claim; END"
        scratch = ["CREATE TABLE highwater_verify_queue (value)",
                   "CREATE TRIGGER highwater_verify_next AFTER INSERT ON highwater_verify_queue BEGIN SELECT 1; END"]
        for guard, setup in (GUARD, scratch), (("--cooperative",), [*stamp(), traced]):
            with self.application(dbapi, *setup, guard=guard) as app, app.fenced(self.lease):
                app.execute(PAY)
                self.assertEqual(app.value("SELECT amount FROM invoices"), 1)

    def test_a_rebuilt_table_fails_blocks(self) -> None:
        rebuild = "CREATE TABLE t AS SELECT * FROM invoices", "DROP TABLE invoices", "ALTER TABLE t RENAME TO invoices"
        for helper in HELPERS:
            with self.application(helper, *rebuild) as app:
                with self.assertRaisesRegex(highwater.BadRequest, "table invoices: .*highwater fence install"):
                    with app.fenced(self.lease):
                        self.fail("the block ran")
                self.assertEqual((app.pragmas(), app.driver.in_transaction), ((0, 0), False))

    def test_the_check_for_lost_triggers_does_not_search_the_schema(self) -> None:
        def steps(*setup: str) -> int:
            counted: list[None] = []
            with self.application(dbapi, "PRAGMA foreign_keys = ON", "PRAGMA recursive_triggers = ON", *setup) as app:
                for _ in range(2):  # the first finds the triggers
                    counted.clear()
                    with app.fenced(self.lease):
                        app.execute(PAY)
                        app.driver.set_progress_handler(lambda: counted.append(None), 1)
            return len(counted)

        tables = ["BEGIN", *(f"CREATE TABLE t{i} (id)" for i in range(200)), "COMMIT", "VACUUM"]
        self.assertLess(steps(*tables), steps("VACUUM") + 200)
