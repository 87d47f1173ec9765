"""Starts to record what a fenced block must know of a database library, as soon as that library is imported.

Any later would be too late: a block that has missed the application's `begin()` would commit its transaction.
"""

import importlib.util
import sys
from collections.abc import Callable
from functools import partial
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from ._holding.lease import BaseLease, held
from .dbapi import _recording

_MODULES = "pymysql.connections", "MySQLdb.connections", "sqlalchemy"


def holding(lease: BaseLease) -> None:
    """Call this when a hold's block starts."""
    held.add(lease)
    if f"{__package__}.sqlalchemy._reads" in sys.modules:
        importlib.import_module(".sqlalchemy._reads", __package__).holding(lease)  # waits for another thread's import


def _record(module: Any) -> None:
    if not isinstance(module, ModuleType):  # absent, or a mock
        return
    if module.__name__ == "sqlalchemy":
        if hasattr(module.engine.Connection, "get_transaction"):  # since 1.4
            importlib.import_module(".sqlalchemy", __package__)
    elif module.__name__ in _MODULES and not hasattr(module.Connection, "_highwater_history"):
        _recording.record(module.Connection)


def _run_and_record(run: Callable[[ModuleType], None], module: ModuleType) -> None:
    run(module)
    _record(module)


class _Finder:
    """Lets the other finders find a library, and records it once their loader has run it."""

    _is_searching = False  # the import system's lock guards it

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if name not in _MODULES or self._is_searching or name in sys.modules:
            return None
        self._is_searching = True
        try:
            spec = importlib.util.find_spec(name)
        finally:
            self._is_searching = False
        if spec and (run := getattr(spec.loader, "exec_module", None)):
            setattr(spec.loader, "exec_module", partial(_run_and_record, run))
        return spec


def install() -> None:
    sys.meta_path.insert(0, _Finder())
    for name in _MODULES:
        _record(sys.modules.get(name))
