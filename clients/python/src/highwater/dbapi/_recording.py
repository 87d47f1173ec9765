"""Records the statements of PyMySQL and mysqlclient, which have no hooks. It changes nothing that they do."""

import re
from functools import partial, wraps
from typing import Any

from .._sql.history import KEPT, LONG, History, of_driver, text
from .._system.native import tick

_COMMENT = re.compile(r"/\*(?!m?!).*?\*/", re.DOTALL)  # as instrumentation adds
_BOUNDARY = re.compile(
    r"\s*((?P<begin>begin(\s+work)?|start\s+transaction[\w\s,]*)"
    r"|(commit|rollback)(\s+work)?|(create|alter|drop|truncate)\s+table\b[^;]*)[\s;]*"
)


def record(kind: Any) -> None:
    """Wrap the methods of a driver's connection class that send a statement or end a transaction."""
    kind._highwater_history = None
    create, send, set_autocommit = kind.__init__, kind.query, kind.autocommit
    form, select = (str, "SELECT") if hasattr(kind, "connect") else (bytes, b"SELECT")

    @wraps(send)
    def query(self: Any, sql: Any = None, *args: Any, **options: Any) -> Any:
        history = self._highwater_history
        if (
            history and history.is_blank and type(sql) is form and sql[:6] == select and len(sql) <= LONG
            and len(history.queries) < KEPT
        ):
            history.queries.append((tick(), sql, None))  # a call of add would cost as much as all the rest
            return send(self, sql, *args, **options) if args or options else send(self, sql)
        sql = options.pop("query", sql)  # mysqlclient's name for it
        history = history or _start(self, complete=False)
        if not isinstance(sql, (str, bytes, bytearray)) or history.add(sql):
            return send(self, sql, *args, **options)
        result = send(self, sql, *args, **options)
        if len(sql) < 10_000 and (boundary := _BOUNDARY.fullmatch(_COMMENT.sub(" ", text(sql)))):
            _start(self, explicit=bool(boundary["begin"]))
        return result

    @wraps(set_autocommit)
    def autocommit(self: Any, *args: Any, **options: Any) -> None:
        was_on = self.get_autocommit()
        set_autocommit(self, *args, **options)
        if self.get_autocommit() != was_on and not (was_on and of_driver(self).explicit):
            _start(self)

    @wraps(create)
    def init(self: Any, *args: Any, **options: Any) -> None:
        create(self, *args, **options)
        self._highwater_connect = partial(kind, *args, **options)  # mysqlclient does not keep its settings

    def starting(method: Any, explicit: bool) -> Any:
        def start(self: Any, *args: Any, **options: Any) -> Any:
            result = method(self, *args, **options)
            _start(self, explicit=explicit)
            return result

        return wraps(method)(start)

    def ending(method: Any) -> Any:
        def end(self: Any) -> None:
            method(self)
            if (history := self._highwater_history) and history.is_blank:
                history.queries.clear()
            else:
                _start(self)

        return wraps(method)(end)

    kind.query, kind.autocommit, kind.begin = query, autocommit, starting(kind.begin, explicit=True)
    kind.commit, kind.rollback = ending(kind.commit), ending(kind.rollback)
    if hasattr(kind, "connect"):
        kind.connect = starting(kind.connect, explicit=False)
    else:
        kind.__init__ = starting(init, explicit=False)


def _start(connection: Any, complete: bool = True, explicit: bool = False) -> History:
    previous = connection._highwater_history
    connection._highwater_history = history = History(True, complete)
    history.explicit, history.is_blank = explicit, complete and not explicit
    if previous and previous.on_end:
        previous.on_end()
    return history
