"""Runs fenced blocks for internal/testkit/blocktest, whose type Runner describes the protocol."""

import asyncio
import inspect
import json
import logging
import sqlite3
import sys
from collections.abc import Awaitable, Callable
from contextlib import nullcontext, suppress
from functools import cache, partial
from typing import Any, NamedTuple

import asyncpg
import MySQLdb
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


async def body(execute: Callable[[str], Any], **calls: Callable[[], Any]) -> None:
    """A step that is not in `calls` is sent as a statement."""
    while True:
        step, _, statement = input("next\n").partition(" ")
        if step == "return":
            return
        if step == "raise":
            raise RuntimeError("the job failed")
        with suppress(Exception) if step == "error" else nullcontext():
            result = calls[step]() if step in calls else execute(statement or step)
            if inspect.isawaitable(result):
                await result


def methods(target: Any) -> dict[str, Callable[[], Any]]:
    return {name: getattr(target, name) for name in ("begin", "commit", "rollback", "close") if hasattr(target, name)}


def dbapi(driver: Any, database: Database, lease: Lease) -> None:
    connection = database.connect(driver)
    try:
        with highwater.dbapi.fenced(connection, lease) as cursor:
            complete(body(cursor.execute, **methods(connection)))
    finally:
        with suppress(Exception):
            connection.close()


def autocommit(database: Database, lease: Lease, joined: bool = False) -> None:
    connection = database.connect(**{"isolation_level": None} if database.kind == "sqlite" else {"autocommit": True})
    try:
        if database.kind == "sqlite":
            connection.execute("PRAGMA foreign_keys = ON")
        if joined:
            connection.cursor().execute("BEGIN")
        with highwater.dbapi.fenced(connection, lease) as cursor:
            complete(body(cursor.execute, close=connection.close))
        connection.commit()
    finally:
        with suppress(Exception):
            connection.close()


@cache
def engine(database: Database) -> Any:
    if database.kind == "sqlite":
        return create_engine(f"sqlite:///{database.address}", future=True)
    driver = psycopg2 if database.kind == "postgresql" else pymysql
    url = f"{database.kind}+{driver.__name__}://"
    return create_engine(url, creator=partial(database.connect, driver), future=True, pool_pre_ping=True)


def orm(database: Database, lease: Lease, core: bool = False, joined: bool = False) -> None:
    target = engine(database).connect() if core else Session(engine(database), future=True)
    with target, target.begin() if joined else nullcontext(), highwater.sqlalchemy.fenced(target, lease):
        complete(body(lambda sql: target.execute(text(sql)), **methods(target) | {"begin": target.begin_nested}))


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


def django(database: Database, lease: Lease) -> None:
    connection = connections[using := alias(database)]
    with highwater.django.fenced(lease, using=using):
        complete(body(
            lambda sql: connection.cursor().execute(sql), begin=connection.savepoint, commit=connection.commit,
            rollback=partial(transaction.set_rollback, True, using), close=close_old_connections,
        ))


async def async_driver(connect: Callable[[str], Awaitable[Any]], database: Database, lease: Lease) -> None:
    connection = await connect(database.address)
    try:
        async with highwater.dbapi.fenced_async(connection, lease) as cursor:
            calls = {"begin": lambda: connection.transaction().start()} if cursor is connection else {}
            await body(cursor.execute, close=connection.close, **calls)
    finally:
        await connection.close()


@cache
def async_engine(database: Database) -> Any:
    return create_async_engine(database.address.replace("postgres:", "postgresql+asyncpg:", 1), pool_pre_ping=True)


async def async_orm(database: Database, lease: Lease) -> None:
    async with AsyncSession(async_engine(database)) as session, highwater.sqlalchemy.fenced_async(session, lease):
        await body(lambda sql: session.execute(text(sql)), **methods(session) | {"begin": session.begin_nested})


HELPERS: dict[str, Callable[[Database, Lease], Any]] = {
    **{driver.__name__: partial(dbapi, driver) for driver in (psycopg, psycopg2, pymysql, sqlite3)},
    "mysqlclient": partial(dbapi, MySQLdb),
    "autocommit": autocommit,
    "joined": partial(autocommit, joined=True),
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
    client, loop = highwater.testing.Client(), asyncio.new_event_loop()
    for request in map(json.loads, sys.stdin):
        helper, lease = HELPERS[request.pop("helper")], client.take_over(request.pop("resource"))
        try:
            if coroutine := helper(Database(**request), lease):
                loop.run_until_complete(coroutine)
            print("success")
        except Exception as error:
            notes = "".join(getattr(error, "__notes__", []))
            in_doubt = isinstance(error, highwater.OutcomeUnknown) or "commit" in notes
            print("unknown" if in_doubt else "rolled-back", type(error).__name__, repr(str(error)[:200]), notes)


if __name__ == "__main__":
    main()
