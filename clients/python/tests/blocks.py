"""Runs fenced blocks for test/clients/internal/blocktest, whose type Runner describes the protocol."""

import asyncio
import inspect
import json
import logging
import os
import queue
import re
import signal
import sqlite3
import sys
import threading
import time
import traceback
import warnings
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, nullcontext, suppress
from functools import cache, partial
from types import SimpleNamespace
from typing import Any, NamedTuple

import asyncpg
import MySQLdb.cursors
import psycopg
import psycopg2
import pymysql
from django import setup
from django.conf import settings
from django.db import close_old_connections, connections, transaction
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import highwater.testing
from highwater import Lease
from highwater._system.background import complete

TIMEOUT = 0.02  # seconds
Execute = Callable[[str], Any]
streams: list[Any] = []  # keeps the unread results of a block from the garbage collector
lines: queue.SimpleQueue[str] = queue.SimpleQueue()  # the input, without its cancellations
cancellers: list[Callable[[], object]] = []  # has one while a block is running
sessions: list[Any] = []  # has the session or connection that the next block can continue to use


class Database(NamedTuple):
    kind: str
    guard: str
    address: str
    name: str
    tls: bool

    def connect(self, driver: Any = None, **options: Any) -> Any:
        driver = driver or {"postgresql": psycopg, "mysql": pymysql, "sqlite": sqlite3}[self.kind]
        if self.kind == "mysql":
            options |= self.mysql_options(driver)
            return driver.connect(unix_socket=self.address, user="root", database=self.name, **options)
        return driver.connect(self.address, **options)

    def mysql_options(self, driver: Any) -> dict[str, Any]:
        """PostgreSQL's drivers use TLS if the server offers it."""
        if driver is pymysql:  # which would otherwise load the system's CAs for each connection
            return {"ssl": {"check_hostname": False}} if self.tls else {"ssl_disabled": True}
        return {"ssl": {"cipher": "DEFAULT"}} if self.tls else {}


class TimeLimit(Exception):
    """A signal's handler raises it, as that of a task's soft time limit does."""


def on_signal(*_: object) -> None:
    if cancellers:
        raise TimeLimit


def interrupt(thread: int) -> None:
    """Let PyMySQL begin to wait first. As the manual says, an earlier signal makes it lose count of its responses."""
    while True:
        calls = [frame.f_code for frame, _ in traceback.walk_stack(sys._current_frames()[thread])]
        if any(call.co_name == "readinto" for call in calls) or all("pymysql" not in c.co_filename for c in calls):
            return signal.pthread_kill(thread, signal.SIGUSR1)
        time.sleep(0.001)


def respond(*words: str) -> None:
    os.write(1, " ".join(words).encode() + b"\n")  # in one piece, because two threads respond


def read_input() -> None:
    for line in sys.stdin:
        if line == "cancel\n":
            for cancel in cancellers[:]:
                cancel()
            respond("cancelled")
        else:
            lines.put(line.rstrip("\n"))
    lines.put("")


@contextmanager
def cancellable() -> Iterator[None]:
    task = asyncio.current_task() if asyncio._get_running_loop() else None
    if task:
        cancellers.append(partial(task.get_loop().call_soon_threadsafe, lambda: cancellers and task.cancel()))
    else:
        cancellers.append(partial(interrupt, threading.get_ident()))
    try:
        yield
    finally:
        cancellers.clear()
        if task:
            task.uncancel()


async def settled(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def kept(create: Callable[[], Any]) -> Any:
    """Return the session or connection of the previous block, unless `main` has closed it."""
    if not sessions:
        sessions.append(await settled(create()))
    return sessions[0]


@contextmanager
def catching_duplicate_key() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if not re.match("IntegrityError|UniqueViolation", type(error).__name__):
            raise


async def body(execute: Execute, timeout: Execute, stream: Execute, **calls: Callable[..., Any]) -> None:
    """A step that is not in `calls` is sent as a statement."""
    failure: Exception = RuntimeError("the job failed")
    while True:
        respond("next")
        step, _, statement = lines.get().partition(" ")
        if step == "return":
            return
        if step == "raise":
            raise failure
        if step == "stream":
            streams.append(await settled(stream(statement)))
        elif step == "savepoint":
            savepoint = await settled(calls[step]())
        elif step == "undo":
            await settled(calls[step](savepoint) if step in calls else savepoint.rollback())
        elif step == "duplicate":
            with catching_duplicate_key():
                await settled(execute(statement))
        elif step == "nest":
            with catching_duplicate_key():
                async with AsyncExitStack() as stack:
                    scope = calls[step]()
                    enter = stack.enter_async_context if hasattr(scope, "__aenter__") else stack.enter_context
                    await settled(enter(scope))
                    await body(execute, timeout, stream, **calls)
        elif step == "timeout":
            try:
                await settled(timeout(statement))
            except Exception as error:
                failure = error
        else:
            with suppress(Exception) if step == "error" else nullcontext():
                await settled(calls[step]() if step in calls else execute(statement or step))


@asynccontextmanager
async def reported(execute: Execute, commit: Callable[[], Any] = lambda: None) -> AsyncIterator[None]:
    """Print the outcome of the enclosed block, and then make the ordinary write."""
    try:
        with cancellable():
            yield
        respond("success")
    except (Exception, asyncio.CancelledError) as error:
        notes = "".join(getattr(error, "__notes__", []))
        in_doubt = isinstance(error, highwater.OutcomeUnknown) or "commit" in notes
        respond("unknown" if in_doubt else "rolled-back", type(error).__name__, repr(str(error)[:200]), notes)
    statement = lines.get().partition(" ")[2]
    while streams:
        with suppress(Exception):
            await settled(streams.pop().close())
    try:
        await settled(execute(statement))
        await settled(commit())
        respond("next")
    except Exception as error:
        respond(repr(str(error)))


@contextmanager
def own_commit() -> Iterator[None]:
    """Enclose the commit of a transaction that a block has joined. The helper promises nothing about its errors."""
    try:
        yield
    except Exception as error:
        error.add_note("The application's own commit failed.")
        raise


def time_out(driver: Any, execute: Execute, sql: str) -> None:
    """psycopg has no timeout of its own, and that of mysqlclient takes whole seconds. They use the server's."""
    if isinstance(driver, pymysql.Connection):
        driver._read_timeout = TIMEOUT
    elif isinstance(driver, sqlite3.Connection):
        driver.set_progress_handler(lambda: True, 100_000)
    elif hasattr(driver, "cancel"):  # psycopg 2 or 3
        sql = f"SET LOCAL statement_timeout = '{TIMEOUT}s'; {sql}"
    else:
        sql = f"SET STATEMENT max_statement_time = {TIMEOUT} FOR {sql}"
    try:
        execute(sql)
    finally:
        if isinstance(driver, sqlite3.Connection):
            driver.set_progress_handler(None, 0)


async def open_stream(driver: Any, sql: str) -> Any:
    if isinstance(driver, asyncpg.Connection):
        return await driver.cursor(sql)
    if isinstance(driver, sqlite3.Connection):
        cursor = driver.cursor()
    elif hasattr(driver, "cancel"):
        cursor = driver.cursor("unread")
    else:
        cursor = driver.cursor((pymysql if isinstance(driver, pymysql.Connection) else MySQLdb).cursors.SSCursor)
    await settled(cursor.execute(sql))
    return cursor


def senders(driver: Any, execute: Execute) -> tuple[Execute, Execute, Execute]:
    """Return the first arguments of `body` for a blocking driver."""
    return execute, partial(time_out, driver, execute), partial(open_stream, driver)


def methods(target: Any) -> dict[str, Callable[[], Any]]:
    names = {name: name for name in ("begin", "commit", "rollback", "close")} | {"nest": "transaction"}
    if hasattr(target, "begin_nested"):
        names |= dict.fromkeys(["begin", "savepoint", "nest"], "begin_nested")
    return {step: getattr(target, name) for step, name in names.items() if hasattr(target, name)}


async def dbapi(driver: Any, database: Database, lease: Lease) -> None:
    connection = await kept(partial(database.connect, driver))
    async with reported(lambda sql: connection.cursor().execute(sql), connection.commit):
        with highwater.dbapi.fenced(connection, lease) as cursor:
            await body(*senders(connection, cursor.execute), **methods(connection))


async def autocommit(database: Database, lease: Lease, joined: bool = False) -> None:
    options = {"isolation_level": None} if database.kind == "sqlite" else {"autocommit": True}
    connection = await kept(partial(database.connect, **options))
    if database.kind == "sqlite":
        connection.execute("PRAGMA foreign_keys = ON")
    commit = connection.commit if joined else lambda: None
    async with reported(lambda sql: connection.cursor().execute(sql), commit):
        if joined:
            connection.cursor().execute("BEGIN")
        with highwater.dbapi.fenced(connection, lease) as cursor:
            await body(*senders(connection, cursor.execute), close=connection.close)
        with own_commit():
            commit()


@cache
def engine(database: Database, other_driver: bool) -> Any:
    if database.kind == "sqlite":
        return create_engine(f"sqlite:///{database.address}")
    if database.kind == "mysql":
        driver = MySQLdb if other_driver else pymysql
    else:
        driver = psycopg if other_driver else psycopg2
    url = f"{database.kind}+{driver.__name__.lower()}://"
    return create_engine(url, creator=partial(database.connect, driver), pool_pre_ping=True)


async def orm(
    database: Database, lease: Lease, core: bool = False, joined: bool = False, other_driver: bool = False,
) -> None:
    def execute(sql: str, **options: bool) -> Any:
        return target.execute(text(sql).execution_options(**options))

    def timeout(sql: str) -> None:
        time_out((target if core else target.connection()).connection.driver_connection, execute, sql)

    bind = engine(database, other_driver)
    target = await kept(bind.connect if core else partial(Session, bind))
    async with reported(execute, target.commit):
        with ExitStack() as outer:
            if joined:
                outer.enter_context(target.begin())
            with highwater.sqlalchemy.fenced(target, lease):
                await body(execute, timeout, partial(execute, stream_results=True), **methods(target))
            with own_commit():
                outer.close()


@cache
def alias(database: Database) -> str:
    options = {"ENGINE": f"django.db.backends.{database.kind}", "NAME": database.name}
    if database.kind == "postgresql":
        options["OPTIONS"] = psycopg.conninfo.conninfo_to_dict(database.address)
    elif database.kind == "mysql":
        options |= {"USER": "root", "HOST": database.address, "OPTIONS": database.mysql_options(MySQLdb)}
    else:
        options = {"ENGINE": "django.db.backends.sqlite3", "NAME": database.address}
    connections.settings[database.address] = connections.settings["default"] | options | {"CONN_MAX_AGE": None}
    return database.address


async def django(database: Database, lease: Lease) -> None:
    def execute(sql: str) -> None:
        connection.cursor().execute(sql)

    connection = connections[using := alias(database)]
    await kept(lambda: SimpleNamespace(close=connection.close_if_unusable_or_obsolete))  # as at the end of a request
    async with reported(execute):
        with highwater.django.fenced(lease, using=using):
            await body(
                *senders(connection.connection, execute), begin=connection.savepoint, commit=connection.commit,
                rollback=partial(transaction.set_rollback, True, using), close=close_old_connections,
                savepoint=connection.savepoint, undo=connection.savepoint_rollback,
                nest=partial(transaction.atomic, using),
            )


def limited(execute: Execute) -> Execute:
    return lambda sql: asyncio.wait_for(execute(sql), TIMEOUT)


async def async_driver(connect: Callable[[str], Awaitable[Any]], database: Database, lease: Lease) -> None:
    async def start() -> Any:
        await (savepoint := connection.transaction()).start()
        return savepoint

    connection = await kept(partial(connect, database.address))
    commit, stream = getattr(connection, "commit", lambda: None), partial(open_stream, connection)
    async with reported(connection.execute, commit), highwater.dbapi.fenced_async(connection, lease) as cursor:
        calls = {"begin": start, "savepoint": start} if cursor is connection else {}
        calls |= {"nest": connection.transaction, "close": connection.close}
        await body(cursor.execute, limited(cursor.execute), stream, **calls)


@cache
def async_engine(database: Database) -> Any:
    return create_async_engine(database.address.replace("postgres:", "postgresql+asyncpg:", 1), pool_pre_ping=True)


async def async_orm(database: Database, lease: Lease) -> None:
    async def execute(sql: str) -> None:
        await session.execute(text(sql))

    session = await kept(partial(AsyncSession, async_engine(database)))
    async with reported(execute, session.commit), highwater.sqlalchemy.fenced_async(session, lease):
        await body(execute, limited(execute), lambda sql: session.stream(text(sql)), **methods(session))


HELPERS: dict[str, Callable[[Database, Lease], Any]] = {
    **{driver.__name__: partial(dbapi, driver) for driver in (psycopg, psycopg2, pymysql, sqlite3)},
    "mysqlclient": partial(dbapi, MySQLdb),
    "autocommit": autocommit,
    "joined": partial(autocommit, joined=True),
    "session": orm,
    "session-other-driver": partial(orm, other_driver=True),
    "connection": partial(orm, core=True),
    "joined-session": partial(orm, joined=True),
    "django": django,
    "asyncpg": partial(async_driver, asyncpg.connect),
    "async-psycopg": partial(async_driver, psycopg.AsyncConnection.connect),
    "async-session": async_orm,
}


def main() -> None:
    settings.configure()
    setup()
    logging.getLogger("psycopg").setLevel(logging.ERROR)  # it warns of each rollback that fails
    logging.getLogger("sqlalchemy.pool").setLevel(logging.CRITICAL)  # it logs a stream that outlasts its transaction
    warnings.filterwarnings("ignore", "Previous unbuffered result")  # which PyMySQL then reads itself
    client, loop = highwater.testing.Client(), asyncio.new_event_loop()
    signal.signal(signal.SIGUSR1, on_signal)
    threading.Thread(target=read_input, daemon=True).start()
    for request in map(json.loads, iter(lines.get, "")):
        if not request.pop("continues") and sessions:
            with suppress(Exception):
                loop.run_until_complete(settled(sessions.pop().close()))
        name, lease = request.pop("helper"), client.take_over(request.pop("resource"))
        run = loop.run_until_complete if name.startswith("async") else complete
        run(HELPERS[name](Database(**request), lease))


if __name__ == "__main__":
    main()
