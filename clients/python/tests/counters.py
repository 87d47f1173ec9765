"""A guarded counter on each database, and holders that use it through each helper."""

import asyncio
import math
import subprocess
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import psycopg
import sqlalchemy
from django.db import connections
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, declarative_base

import highwater
from test_fenced import CONNECT, DIALECTS, MYSQL, POSTGRES, SQLITE

ASYNCPG = POSTGRES.replace("postgres:", "postgresql+asyncpg:", 1)
LEVELS = {
    "postgresql": ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"],
    "mysql": ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"],
    "sqlite": ["SERIALIZABLE"],
}
Base: Any = declarative_base()


class Count(Base):
    """A counter's value is that of its latest row."""

    __tablename__ = "counts"
    name = sqlalchemy.Column(sqlalchemy.String(64), primary_key=True)
    serial = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    amount = sqlalchemy.Column(sqlalchemy.Integer)


def run(database: str, sql: str) -> Any:
    """Commit a statement on a new connection, and return its first value."""
    with closing(CONNECT[database]()) as connection:
        if database == "sqlite":
            connection.execute("PRAGMA recursive_triggers = ON")
        value = _first(connection.cursor(), sql)
        connection.commit()
        return value


def _first(cursor: Any, sql: str) -> Any:
    cursor.execute(sql)
    rows = cursor.fetchall() if cursor.description else None
    return rows[0][0] if rows else None


for _database, _target in {
    "postgresql": POSTGRES, "mysql": f"mysql://root@/shop?socket={MYSQL}", "sqlite": f"sqlite:{SQLITE}",
}.items():
    run(_database, "CREATE TABLE IF NOT EXISTS notes (note varchar(64))")
    run(_database, "CREATE TABLE IF NOT EXISTS counts (name varchar(64), serial int, amount int, "
                   "PRIMARY KEY (name, serial))")
    _guard = "--table", "counts", "--resource", "'counts/' || name", "--allow-insert"
    subprocess.run(["highwater", "fence", "install", _target, *_guard], check=True, capture_output=True)


def new_counter(database: str) -> str:
    name = uuid.uuid4().hex
    run(database, f"INSERT INTO counts VALUES ('{name}', 0, 100)")
    return name


def latest(name: str) -> str:
    return f"SELECT amount FROM counts WHERE name = '{name}' ORDER BY serial DESC LIMIT 1"


def unaware(lease: highwater.BaseLease) -> highwater.Lease:
    """Return the lease as a stalled holder sees it: still held."""
    return highwater.Lease(replace(lease._grant, ttl=3600, expiry=math.inf))


@dataclass
class Holder:
    fenced: Callable[..., Any]
    seal: object
    query: Callable[[str], Any]  # returns the first value
    read: Callable[[str], Any]
    reset: Callable[[], object]  # ends its transaction, and discards what it has loaded

    def write(self, name: str, amount: int, serial: int = 0) -> None:
        """Update the first row or add a later one. A database notices no conflict between added rows."""
        self.query(
            f"INSERT INTO counts VALUES ('{name}', {serial}, {amount})" if serial
            else f"UPDATE counts SET amount = {amount} WHERE name = '{name}'"
        )

    def add(self, lease: highwater.BaseLease, amount: int, serial: int = 0) -> None:
        name = lease.resource.removeprefix("counts/")
        with self.fenced(lease):
            self.write(name, self.read(name) + amount, serial)


def _set_level(connection: Any, database: str, level: str | None) -> None:
    if level and database != "sqlite":
        scope = "SESSION CHARACTERISTICS AS" if database == "postgresql" else "SESSION"
        connection.cursor().execute(f"SET {scope} TRANSACTION ISOLATION LEVEL {level}")
        connection.commit()


def dbapi(stack: ExitStack, database: str, level: str | None = None, connect: Any = None) -> Holder:
    connection = (connect or CONNECT[database])()
    stack.callback(lambda: getattr(connection, "open", True) and connection.close())
    _set_level(connection, database, level)
    query = partial(_first, connection.cursor())
    fenced = partial(highwater.dbapi.fenced, connection)
    return Holder(fenced, connection, query, lambda name: query(latest(name)), connection.commit)


def psycopg3(stack: ExitStack, database: str, level: str | None = None) -> Holder:
    return dbapi(stack, database, level, partial(psycopg.connect, POSTGRES))


def django(stack: ExitStack, database: str, level: str | None = None) -> Holder:
    connection = stack.enter_context(closing(connections[database]))
    _set_level(connection, database, level)
    query = partial(_first, connection.cursor())
    fenced = partial(highwater.django.fenced, using=database)
    return Holder(fenced, database, query, lambda name: query(latest(name)), connection.commit)


def engine(stack: ExitStack, database: str, level: str | None = None) -> Any:
    created = sqlalchemy.create_engine(
        DIALECTS[database], creator=CONNECT[database], isolation_level=level,
    )
    stack.callback(created.dispose)
    return created


def _query(target: Any, sql: str) -> Any:
    result = target.execute(sqlalchemy.text(sql))
    return result.scalar() if sql.startswith("SELECT") else None


def _read(session: Any, name: str, kept: list[Count]) -> Any:
    kept.append(session.query(Count).filter_by(name=name).order_by(Count.serial.desc()).first())  # stays in the cache
    return kept[-1].amount


def _reset(session: Any) -> None:
    session.commit()
    session.expire_all()


def core(stack: ExitStack, database: str, level: str | None = None) -> Holder:
    connection = stack.enter_context(engine(stack, database, level).connect())
    query, fenced = partial(_query, connection), partial(highwater.sqlalchemy.fenced, connection)
    return Holder(fenced, connection, query, lambda name: query(latest(name)), connection.commit)


def orm(stack: ExitStack, database: str, level: str | None = None, expire: bool = True) -> Holder:
    session = stack.enter_context(Session(engine(stack, database, level), expire_on_commit=expire))
    fenced = partial(highwater.sqlalchemy.fenced, session)
    return Holder(fenced, session, partial(_query, session), partial(_read, session, kept=[]), partial(_reset, session))


def orm_without_expiry(stack: ExitStack, database: str, level: str | None = None) -> Holder:
    return orm(stack, database, level, expire=False)


def asyncpg(stack: ExitStack, database: str, level: str | None = None) -> Holder:
    complete = stack.enter_context(asyncio.Runner()).run
    pool = create_async_engine(ASYNCPG, isolation_level=level)
    session = AsyncSession(pool, expire_on_commit=False)
    stack.callback(lambda: (complete(session.close()), complete(pool.dispose())))
    kept: list[Count] = []

    @contextmanager
    def fenced(lease: highwater.BaseLease) -> Iterator[None]:
        block = highwater.sqlalchemy.fenced_async(session, lease)
        with ExitStack() as exits:
            complete(block.__aenter__())
            exits.push(lambda *exception: complete(block.__aexit__(*exception)))
            yield

    return Holder(
        fenced, fenced, lambda sql: complete(session.run_sync(_query, sql)),
        lambda name: complete(session.run_sync(_read, name, kept)), lambda: complete(session.run_sync(_reset)),
    )


Helper = Callable[..., Holder]


def helpers(database: str) -> list[Helper]:
    common: list[Helper] = [dbapi, django, core, orm, orm_without_expiry]
    return common + [psycopg3, asyncpg] if database == "postgresql" else common
