"""Uses every helper, and prints what the client has changed in other libraries. python_test.go provides the databases.

The argument "first" imports the client before the libraries, and "last" imports it after them. "planted"
makes changes that the check must find.
"""

import asyncio
import builtins
import importlib
import json
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from types import ModuleType
from typing import Any

LIBRARIES = (
    "MySQLdb.connections", "asyncpg", "django.db.models", "django.db.transaction", "psycopg", "psycopg2", "pymysql",
    "sqlalchemy.dialects.mysql", "sqlalchemy.dialects.postgresql", "sqlalchemy.ext.asyncio", "sqlalchemy.orm",
    "sqlite3",
)


def members() -> Iterator[tuple[str, Any]]:
    """Yield the attributes of each module that is neither the client's nor a test's, and those of its classes."""
    for name, module in list(sys.modules.items()):
        if isinstance(module, ModuleType) and "/clients/python/" not in (vars(module).get("__file__") or ""):
            for key, value in list(vars(module).items()):
                yield f"{name}.{key}", value
                if issubclass(type(value), type) and value.__module__ == name:
                    yield from ((f"{name}.{key}.{each}", member) for each, member in list(vars(value).items()))


def is_ours(value: Any) -> bool:
    """A wrapper takes the name and module of what it wraps, but not its code."""
    module = value.__globals__.get("__name__") if type(value) is type(is_ours) else type(value).__module__
    return str(module).partition(".")[0] == "highwater"


def import_machinery() -> list[object]:
    return [*sys.meta_path, *sys.path_hooks, builtins.__import__]


def class_listeners() -> Iterator[str]:
    from sqlalchemy.event import registry

    for listeners in list(registry._collection_to_key.values()):
        yield from (f"a listener of {key[1]}" for listener, key in listeners.items() if is_ours(listener()))


def use_every_helper() -> None:
    import asyncpg

    import highwater.testing
    from counters import LEVELS, dbapi, helpers, new_counter
    from test_fenced import MYSQLCLIENT, POSTGRES

    async def with_asyncpg() -> None:
        connection, leases = await asyncpg.connect(POSTGRES), highwater.testing.AsyncClient()
        async with connection.transaction(), leases.hold("footprint") as lease:
            async with highwater.dbapi.fenced_async(connection, lease):
                pass
        await connection.close()

    highwater.Client()
    with ExitStack() as stack:
        holders = [(database, helper(stack, database)) for database in LEVELS for helper in helpers(database)]
        for database, holder in [*holders, ("mysql", dbapi(stack, "mysql", connect=MYSQLCLIENT))]:
            with highwater.testing.Client().hold(f"counts/{new_counter(database)}", seal=holder.seal) as lease:
                holder.add(lease, 7)
    asyncio.run(with_asyncpg())


def plant_changes() -> None:
    import pymysql
    from sqlalchemy import event, orm

    from highwater import name_segment

    sys.meta_path.append(importlib.machinery.BuiltinImporter)
    pymysql.Connection.ping = name_segment
    event.listen(orm.Session, "after_flush", name_segment)


def main(order: str) -> None:
    machinery = import_machinery()
    if order == "first":
        importlib.import_module("highwater")
    for library in LIBRARIES:
        importlib.import_module(library)
    before = {name: value for name, value in members() if type(value) is type(is_ours)}
    plant_changes() if order == "planted" else use_every_helper()
    after = dict(members())
    changes = [name for name, value in after.items() if is_ours(value) or "_highwater" in name]
    changes += [name for name, value in before.items() if after.get(name) is not value]
    changes += ["the import system"] * (import_machinery() != machinery)
    json.dump(sorted({*changes, *class_listeners()}), sys.stdout)


if __name__ == "__main__":
    main(sys.argv[1])
