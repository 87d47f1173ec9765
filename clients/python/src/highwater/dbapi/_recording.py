"""Records the statements of PyMySQL and mysqlclient, which have no hooks. It changes nothing that they do."""

import re
from functools import partial, wraps
from typing import Any

from .._sql.history import History, of_driver, text

_COMMENT = re.compile(r"/\*(?!m?!).*?\*/", re.DOTALL)  # as instrumentation adds
_BOUNDARY = re.compile(
    r"\s*((?P<begin>begin(\s+work)?|start\s+transaction[\w\s,]*)"
    r"|(commit|rollback)(\s+work)?|(create|alter|drop|truncate)\s+table\b[^;]*)[\s;]*"
)


def record(kind: Any) -> None:
    """Wrap the methods of a driver's connection class that send a statement or end a transaction."""
    kind._highwater_history = None
    create, send, set_autocommit = kind.__init__, kind.query, kind.autocommit

    @wraps(send)
    def query(self: Any, *args: Any, **options: Any) -> Any:
        sql = args[0] if args else next(iter(options.values()), "")
        history = self._highwater_history or _start(self, complete=False)
        if not isinstance(sql, (str, bytes, bytearray)) or history.add(sql):
            return send(self, *args, **options)
        result = send(self, *args, **options)
        if len(sql) < 10_000 and (boundary := _BOUNDARY.fullmatch(_COMMENT.sub(" ", text(sql)))):
            _start(self).explicit = bool(boundary["begin"])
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

    def ending(method: Any, explicit: bool) -> Any:
        @wraps(method)
        def end(self: Any, *args: Any, **options: Any) -> Any:
            result = method(self, *args, **options)
            _start(self).explicit = explicit
            return result

        return end

    kind.query, kind.autocommit = query, autocommit
    if not hasattr(kind, "connect"):
        kind.__init__ = init
    for name in "connect" if hasattr(kind, "connect") else "__init__", "begin", "commit", "rollback":
        setattr(kind, name, ending(getattr(kind, name), explicit=name == "begin"))


def _start(connection: Any, complete: bool = True) -> History:
    if previous := connection._highwater_history:
        previous.ended = True
    connection._highwater_history = history = History(True, complete)
    return history
