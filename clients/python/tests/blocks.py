"""Runs fenced blocks for internal/testkit/blocktest, whose type Runner describes the protocol."""

import asyncio
import inspect
import json
import logging
import sqlite3
import sys
import warnings
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext, suppress
from functools import cache, partial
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


class Database(NamedTuple):
    kind: str
    guard: str
    address: str
    name: str

    def connect(self, driver: Any = None, **options: Any) -> Any:
        driver = driver or {"postgresql": psycopg, "mysql": pymysql, "sqlite": sqlite3}[self.kind]
        if self.kind == "mysql":
            return driver.connect(unix_socket=self.address, user="root", database=self.name, **options)
        return driver.connect(self.address, **options)


async def settled(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def body(execute: Execute, timeout: Execute, stream: Execute, **calls: Callable[[], Any]) -> None:
    """A step that is not in `calls` is sent as a statement."""
    failure: Exception = RuntimeError("the job failed")
    while True:
        step, _, statement = input("next\n").partition(" ")
        if step == "return":
            return
        if step == "raise":
            raise failure
        if step == "stream":
            streams.append(await settled(stream(statement)))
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
        yield
        print("success")
    except Exception as error:
        notes = "".join(getattr(error, "__notes__", []))
        in_doubt = isinstance(error, highwater.OutcomeUnknown) or "commit" in notes
        print("unknown" if in_doubt else "rolled-back", type(error).__name__, repr(str(error)[:200]), notes)
    statement = input().partition(" ")[2]
    while streams:
        with suppress(Exception):
            await settled(streams.pop().close())
    try:
        await settled(execute(statement))
        await settled(commit())
        print("next")
    except Exception as error:
        print(repr(str(error)))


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
    return {name: getattr(target, name) for name in ("begin", "commit", "rollback", "close") if hasattr(target, name)}


async def dbapi(driver: Any, database: Database, lease: Lease) -> None:
    connection = database.connect(driver)
    async with reported(lambda sql: connection.cursor().execute(sql), connection.commit):
        with highwater.dbapi.fenced(connection, lease) as cursor:
            await body(*senders(connection, cursor.execute), **methods(connection))
    with suppress(Exception):
        connection.close()


async def autocommit(database: Database, lease: Lease, joined: bool = False) -> None:
    connection = database.connect(**{"isolation_level": None} if database.kind == "sqlite" else {"autocommit": True})
    if database.kind == "sqlite":
        connection.execute("PRAGMA foreign_keys = ON")
    if joined:
        connection.cursor().execute("BEGIN")
    commit = connection.commit if joined else lambda: None
    async with reported(lambda sql: connection.cursor().execute(sql), commit):
        with highwater.dbapi.fenced(connection, lease) as cursor:
            await body(*senders(connection, cursor.execute), close=connection.close)
        commit()
    with suppress(Exception):
        connection.close()


@cache
def lasting_connection(database: Database) -> Any:
    return database.connect(autocommit=True)


async def reused(database: Database, lease: Lease) -> None:
    """Keep one connection for all blocks, so that a count of round trips leaves out those of connecting."""
    connection = lasting_connection(database)
    async with reported(lambda sql: connection.cursor().execute(sql)):
        with highwater.dbapi.fenced(connection, lease) as cursor:
            await body(*senders(connection, cursor.execute))


@cache
def engine(database: Database) -> Any:
    if database.kind == "sqlite":
        return create_engine(f"sqlite:///{database.address}", future=True)
    driver = psycopg2 if database.kind == "postgresql" else pymysql
    url = f"{database.kind}+{driver.__name__}://"
    return create_engine(url, creator=partial(database.connect, driver), future=True, pool_pre_ping=True)


async def orm(database: Database, lease: Lease, core: bool = False, joined: bool = False) -> None:
    def execute(sql: str, **options: bool) -> Any:
        return target.execute(text(sql).execution_options(**options))

    def timeout(sql: str) -> None:
        time_out((target if core else target.connection()).connection.driver_connection, execute, sql)

    with engine(database).connect() if core else Session(engine(database), future=True) as target:
        async with reported(execute, target.commit):
            with target.begin() if joined else nullcontext(), highwater.sqlalchemy.fenced(target, lease):
                calls = methods(target) | {"begin": target.begin_nested}
                await body(execute, timeout, partial(execute, stream_results=True), **calls)


@cache
def alias(database: Database) -> str:
    options = {"ENGINE": f"django.db.backends.{database.kind}", "NAME": database.name}
    if database.kind == "postgresql":
        options["OPTIONS"] = psycopg.conninfo.conninfo_to_dict(database.address)
    elif database.kind == "mysql":
        options |= {"USER": "root", "HOST": database.address}
    else:
        options = {"ENGINE": "django.db.backends.sqlite3", "NAME": database.address}
    connections.settings[name := database.kind + database.guard] = connections.settings["default"] | options
    return name


async def django(database: Database, lease: Lease) -> None:
    def execute(sql: str) -> None:
        connection.cursor().execute(sql)

    connection = connections[using := alias(database)]
    async with reported(execute):
        with highwater.django.fenced(lease, using=using):
            await body(
                *senders(connection.connection, execute), begin=connection.savepoint, commit=connection.commit,
                rollback=partial(transaction.set_rollback, True, using), close=close_old_connections,
            )


def limited(execute: Execute) -> Execute:
    return lambda sql: asyncio.wait_for(execute(sql), TIMEOUT)


async def async_driver(connect: Callable[[str], Awaitable[Any]], database: Database, lease: Lease) -> None:
    connection = await connect(database.address)
    commit, stream = getattr(connection, "commit", lambda: None), partial(open_stream, connection)
    async with reported(connection.execute, commit), highwater.dbapi.fenced_async(connection, lease) as cursor:
        calls = {"begin": lambda: connection.transaction().start()} if cursor is connection else {}
        await body(cursor.execute, limited(cursor.execute), stream, close=connection.close, **calls)
    with suppress(Exception):
        await connection.close()


@cache
def async_engine(database: Database) -> Any:
    return create_async_engine(database.address.replace("postgres:", "postgresql+asyncpg:", 1), pool_pre_ping=True)


async def async_orm(database: Database, lease: Lease) -> None:
    async def execute(sql: str) -> None:
        await session.execute(text(sql))

    async with AsyncSession(async_engine(database)) as session:
        async with reported(execute, session.commit), highwater.sqlalchemy.fenced_async(session, lease):
            calls = methods(session) | {"begin": session.begin_nested}
            await body(execute, limited(execute), lambda sql: session.stream(text(sql)), **calls)


HELPERS: dict[str, Callable[[Database, Lease], Any]] = {
    **{driver.__name__: partial(dbapi, driver) for driver in (psycopg, psycopg2, pymysql, sqlite3)},
    "mysqlclient": partial(dbapi, MySQLdb),
    "autocommit": autocommit,
    "joined": partial(autocommit, joined=True),
    "reused": reused,
    "session": orm,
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
    for request in map(json.loads, sys.stdin):
        name, lease = request.pop("helper"), client.take_over(request.pop("resource"))
        run = loop.run_until_complete if name.startswith("async") else complete
        run(HELPERS[name](Database(**request), lease))


if __name__ == "__main__":
    main()
