"""Connections of each helper to each database, behind one interface."""

import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from typing import Any

import psycopg
import sqlalchemy
from django.db import connections
from sqlalchemy.orm import Session

import highwater
import highwater.testing
from test_fenced import CONNECT, DIALECTS, MYSQLCLIENT, POSTGRES, committed

SERVERS = ("postgresql", "mysql")
client = highwater.testing.Client()


@dataclass
class Writer:
    """A connection of one helper, with its own invoice."""

    database: str
    fenced: Callable[..., Any]
    execute: Callable[[str], Any]
    target: Any = None  # what the helper is given, unless it is Django's
    invoice: str = ""

    def take_over(self) -> highwater.Lease:
        self.invoice = self.invoice or uuid.uuid4().hex
        return client.take_over(f"invoices/{self.invoice}")

    def pay(self, amount: int) -> None:
        self.execute(f"INSERT INTO payments VALUES ('{self.invoice}', {amount})")

    def committed(self) -> list[int]:
        return committed(self.database, self.invoice)


def dbapi(stack: ExitStack, database: str, connect: Callable[[], Any] | None = None) -> Writer:
    connection = (connect or CONNECT[database])()
    stack.callback(lambda: getattr(connection, "open", True) and connection.close())
    return Writer(database, partial(highwater.dbapi.fenced, connection), connection.cursor().execute, connection)


def django(stack: ExitStack, database: str) -> Writer:
    connection = stack.enter_context(closing(connections[database]))
    fenced = partial(highwater.django.fenced, using=database)
    return Writer(database, fenced, lambda sql: connection.cursor().execute(sql))


def orm(stack: ExitStack, database: str) -> Writer:
    engine = sqlalchemy.create_engine(DIALECTS[database], creator=CONNECT[database])
    stack.callback(engine.dispose)
    session = stack.enter_context(Session(engine))
    fenced = partial(highwater.sqlalchemy.fenced, session)
    return Writer(database, fenced, lambda sql: session.execute(sqlalchemy.text(sql)), session)


def psycopg3(stack: ExitStack, database: str) -> Writer:
    return dbapi(stack, database, partial(psycopg.connect, POSTGRES))


def mysqlclient(stack: ExitStack, database: str) -> Writer:
    return dbapi(stack, database, MYSQLCLIENT)


Helper = Callable[[ExitStack, str], Writer]


def helpers(*databases: str) -> Iterator[tuple[Helper, str]]:
    for database in databases:
        yield dbapi, database
        yield django, database
        yield orm, database
        if database == "postgresql":
            yield psycopg3, database
        if database == "mysql":
            yield mysqlclient, database
