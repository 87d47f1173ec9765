"""Follows SQLAlchemy's statements on MariaDB and MySQL, which do not show whether a transaction has written."""

import re
from typing import Any

from sqlalchemy import event
from sqlalchemy.engine import Engine

_KEY = "highwater_has_work"
_SELECT = re.compile(r"[\s(]*SELECT\b", re.IGNORECASE)
_WRITE = re.compile(r"\b(INSERT|UPDATE|DELETE|REPLACE|CALL|LOAD|EXECUTE)\b", re.IGNORECASE)
_LOCK = re.compile(r"\b(FOR\s+(UPDATE|SHARE)|IN\s+SHARE\s+MODE)\b", re.IGNORECASE)


def has_work(connection: Any) -> bool | None:
    """Report whether the open transaction has written or locked rows, or None if it began before this import."""
    state: bool | None = connection.info.get(_KEY)
    return state


def _is_followed(connection: Any) -> bool:
    return connection.dialect.name in ("mysql", "mariadb")


def _begin(connection: Any) -> None:
    if _is_followed(connection):
        connection.info[_KEY] = False


def _begin_twophase(connection: Any, _xid: object) -> None:
    if _is_followed(connection):
        connection.info[_KEY] = True  # it cannot be restarted


def _execute(connection: Any, _cursor: object, statement: str, *_: object) -> None:
    if _is_followed(connection) and not has_work(connection):
        if _LOCK.search(statement) or not _SELECT.match(statement) and _WRITE.search(statement):
            connection.info[_KEY] = True


event.listen(Engine, "begin", _begin)
event.listen(Engine, "begin_twophase", _begin_twophase)
event.listen(Engine, "before_cursor_execute", _execute)
