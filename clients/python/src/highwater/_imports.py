"""Starts to record what a fenced block must know of a database library, as soon as that library is imported.

Any later would be too late: a block that has missed the application's `begin()` would commit its transaction.
In strict mode, none of this happens.
"""

import importlib.util
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, cast

from . import _strict
from ._holding.lease import BaseLease, held
from .dbapi import _recording

_MODULES = "pymysql.connections", "MySQLdb.connections", "sqlalchemy"


def holding(lease: BaseLease) -> None:
    """Call this when a hold's block starts."""
    if _strict.ENABLED:
        return
    held.add(lease)
    if f"{__package__}.sqlalchemy._reads" in sys.modules:
        importlib.import_module(".sqlalchemy._reads", __package__).holding(lease)  # waits for another thread's import


def _record(module: Any) -> None:
    if not isinstance(module, ModuleType):  # a mock
        return
    if module.__name__ == "sqlalchemy":
        if not module.__version__.startswith(("0.", "1.")):  # the helpers refuse these
            importlib.import_module(".sqlalchemy", __package__)
    elif not hasattr(module.Connection, "_highwater_history"):
        _recording.record(module.Connection)


def record_imported() -> None:
    """Record the libraries that the finder has missed, because they or another finder came before it."""
    for name in _MODULES:
        if sys.modules.get(name) and not _strict.ENABLED:
            _record(importlib.import_module(name))  # waits for another thread's import


class _Loader:
    """Stands in for a library's loader, which must not be changed: it may be shared, read-only or a proxy."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        if module.__loader__ is self:
            module.__loader__ = module.__spec__.loader = self._loader
        self._loader.exec_module(module)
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
        if spec and hasattr(spec.loader, "exec_module"):
            spec.loader = cast(Any, _Loader(spec.loader))
        return spec


def install() -> None:
    if not _strict.ENABLED:
        sys.meta_path.insert(0, _Finder())
        record_imported()
