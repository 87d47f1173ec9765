"""MariaDB's and MySQL's own connectors give the same results as other drivers. python_test.go provides the database."""

import subprocess
import unittest
import uuid
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any

import mariadb
import mysql.connector
import sqlalchemy
from django.db import connections
from sqlalchemy.orm import Session

import highwater
import highwater.testing
from test_eviction import succeed
from test_fenced import CONNECT, MYSQL
from writers import Writer, client, dbapi, django, mysqlclient

OPTIONS = {"unix_socket": MYSQL, "user": "root", "database": "shop"}
MARIADB = partial(mariadb.connect, **OPTIONS)
CONNECTOR = partial(mysql.connector.connect, **OPTIONS, ssl_disabled=True)
ERRORS = mariadb.Error, mysql.connector.Error
type Helper = Callable[[ExitStack], Writer]


def driver(connect: Callable[[], Any], stack: ExitStack) -> Writer:
    connection = connect()
    stack.callback(close, connection)

    def execute(sql: str) -> None:
        with closing(connection.cursor()) as cursor:
            cursor.execute(sql)

    return Writer("mysql", partial(highwater.dbapi.fenced, connection), execute, connection)


def close(connection: Any) -> None:
    with suppress(*ERRORS):  # a pool fails to reset a session that has ended
        connection.close()


def pooled() -> Any:
    return CONNECTOR(pool_name=uuid.uuid4().hex, pool_size=1)


def orm(dialect: str, options: str, stack: ExitStack) -> Writer:
    engine = sqlalchemy.create_engine(f"mysql+{dialect}://root@/shop?unix_socket={MYSQL}{options}")
    stack.callback(engine.dispose)
    session = stack.enter_context(Session(engine))
    fenced = partial(highwater.sqlalchemy.fenced, session)
    return Writer("mysql", fenced, lambda sql: session.execute(sqlalchemy.text(sql)), session)


DRIVERS = [
    partial(driver, connect) for connect in (
        MARIADB, partial(MARIADB, autocommit=True, reconnect=True),
        CONNECTOR, partial(CONNECTOR, autocommit=True), pooled,
    )
]
HELPERS = [*DRIVERS, partial(orm, "mariadbconnector", ""), partial(orm, "mysqlconnector", "&ssl_disabled=true")]


def end_session(session: int) -> None:
    """End a session as an eviction does, without its wait."""
    with closing(CONNECT["mysql"]()) as admin:
        admin.kill(session)


class Connectors(unittest.TestCase):
    def each(self, test: Callable[[Writer], None], helpers: Iterable[Helper] = HELPERS) -> None:
        """Run a test, which can wait for the guard, on each helper at once."""
        def run(helper: Helper) -> None:
            with ExitStack() as stack:
                test(helper(stack))

        with ThreadPoolExecutor(10) as pool:
            for helper, future in {helper: pool.submit(run, helper) for helper in helpers}.items():
                with self.subTest(helper):
                    future.result()

    def test_a_block_commits_or_rolls_back_and_a_stale_token_is_rejected(self) -> None:
        def test(writer: Writer) -> None:
            stale, lease = writer.take_over(), writer.take_over()
            with writer.fenced(lease):
                writer.pay(1)
            with self.assertRaises(KeyError), writer.fenced(lease):
                writer.pay(2)
                raise KeyError
            with self.assertRaises(highwater.StaleToken), writer.fenced(stale):
                writer.pay(3)
            self.assertEqual(writer.committed(), [1])

        self.each(test)

    def test_an_evicted_holder_is_told(self) -> None:
        def test(writes_again: bool, stalled: Writer) -> None:
            with self.assertRaises(highwater.Evicted), stalled.fenced(stalled.take_over()):
                stalled.pay(1)
                succeed("mysql", stalled.invoice, 2)
                if writes_again:
                    stalled.pay(3)
            self.assertEqual(stalled.committed(), [2])

        for writes_again in True, False:
            self.each(partial(test, writes_again))

    def test_a_busy_seal_is_retried(self) -> None:
        def test(writer: Writer) -> None:
            holder, attempts = highwater.testing.Client(), []

            def seal(lease: highwater.Lease) -> None:
                attempts.append(lease)
                with ExitStack() as stack:
                    if len(attempts) == 1:  # an equal token is never evicted
                        stack.enter_context(dbapi(stack, "mysql").fenced(lease))
                    with writer.fenced(lease):
                        pass

            with holder.hold(uuid.uuid4().hex, wait=60, seal=[seal, writer.target]):
                self.assertEqual(len(attempts), 2)

        self.each(test)

    def test_an_end_of_the_transaction_inside_a_block_is_noticed(self) -> None:
        def test(writer: Writer) -> None:
            with writer.fenced(writer.take_over()):
                writer.pay(1)
                writer.target.commit()
            with self.assertRaises(highwater.OutcomeUnknown), writer.fenced(writer.take_over()):
                writer.pay(2)
                writer.target.rollback()
            with self.assertRaisesRegex(highwater.HighwaterError, "closed the"), writer.fenced(writer.take_over()):
                writer.pay(3)
                writer.target.close()
            self.assertEqual(writer.committed(), [1])

        self.each(test, DRIVERS[:-1])

    def test_an_unread_result_leaves_no_pending_write(self) -> None:
        def test(writer: Writer) -> None:
            with self.assertRaises(KeyError), writer.fenced(writer.take_over()):
                writer.pay(1)
                writer.target.cursor(buffered=False).execute("SELECT 1 UNION SELECT 2")
                raise KeyError
            with suppress(*ERRORS):  # the helper may have closed it
                writer.target.commit()
            self.assertEqual(writer.committed(), [])

        self.each(test, DRIVERS)

    def test_a_block_cannot_continue_in_a_new_session(self) -> None:
        def test(writer: Writer) -> None:
            session = writer.target.connection_id
            with self.assertRaises(highwater.OutcomeUnknown), writer.fenced(writer.take_over()):
                end_session(session)
                for _ in range(2):  # after the first error, MariaDB's connector would reconnect by itself
                    self.assertRaises(ERRORS, writer.execute, "DO 0")
                writer.target.reconnect()
            writer.target.reconnect()
            with writer.fenced(writer.take_over()):
                writer.pay(1)
            self.assertEqual(writer.committed(), [1])

        self.each(test, DRIVERS)
        with closing(MARIADB(reconnect=True)) as connection:
            with highwater.dbapi.fenced(connection, client.take_over(uuid.uuid4().hex)):
                pass
            self.assertTrue(connection.auto_reconnect)

    def test_a_reconnection_at_the_end_of_a_block_is_no_commit(self) -> None:
        for helper in dbapi, mysqlclient, django:
            with self.subTest(helper), ExitStack() as stack:
                writer = helper(stack, "mysql")
                writer.execute("COMMIT")  # so that a new session's count of commits differs
                connection = writer.target or connections["mysql"].connection
                with self.assertRaises(highwater.OutcomeUnknown), writer.fenced(writer.take_over()):
                    writer.pay(1)
                    end_session(connection.thread_id())
                    with suppress(connection.OperationalError):  # mysqlclient reconnects only at the second attempt
                        connection.ping(True)
                    connection.ping(True)
                self.assertEqual(writer.committed(), [])

    def test_a_table_of_an_earlier_database_is_explained(self) -> None:
        name = f"test_{uuid.uuid4().hex}"
        admin = dbapi(self.enterContext(ExitStack()), "mysql")
        fence = partial(subprocess.run, check=True, capture_output=True)
        table = f"mysql://root@/{name}?socket={MYSQL}", "--table", "jobs"
        for sql in f"CREATE DATABASE {name}", f"CREATE TABLE {name}.jobs (id int)":
            admin.execute(sql)
        fence(["highwater", "fence", "install", *table, "--resource", f"'{name}/' || id"])
        self.addCleanup(fence, ["highwater", "fence", "uninstall", *table])
        for sql in f"DROP DATABASE {name}", f"CREATE DATABASE {name}":
            admin.execute(sql)
        with closing(MARIADB(database=name)) as connection:
            with self.assertRaisesRegex(mariadb.Error, f"uninstall --table {name}.jobs") as caught:
                with highwater.dbapi.fenced(connection, client.take_over(f"{name}/1")):
                    pass
        self.assertIn("an earlier database of this name", caught.exception.__notes__[0])
