"""Connections as instrumentation and frameworks hand them to an application."""

import psycopg
import psycopg2.extensions
import psycopg2.extras
import pymysql

from test_fenced import CONNECT, POSTGRES


class Proxy:
    """Like the proxies of wrapt, on which OpenTelemetry and Datadog build."""

    def __init__(self, wrapped):
        object.__setattr__(self, "_wrapped", wrapped)

    __class__ = property(lambda self: self._wrapped.__class__)
    __dict__ = property(lambda self: vars(self._wrapped))

    def __getattr__(self, name):
        return getattr(self._wrapped, name)

    def __setattr__(self, name, value):
        setattr(self._wrapped, name, value)

    def __aenter__(self):  # wrapt defines this whether or not the wrapped object has it
        return self._wrapped.__aenter__()


class Commenting(pymysql.Connection):
    def query(self, sql, unbuffered=False):
        return super().query(f"/* route='/bills' */ {sql}", unbuffered)


class Psycopg2(psycopg2.extensions.connection):
    """Its `transaction` has nothing to do with that of psycopg 3."""

    transaction = "the application's own attribute"


CUSTOMIZED = {
    "postgresql": [
        lambda: Proxy(psycopg.connect(POSTGRES, cursor_factory=psycopg.ClientCursor)),
        lambda: CONNECT["postgresql"](connection_factory=Psycopg2, cursor_factory=psycopg2.extras.NamedTupleCursor),
    ],
    "mysql": [lambda: Proxy(CONNECT["mysql"]()), lambda: Commenting(**CONNECT["mysql"].keywords)],
}
