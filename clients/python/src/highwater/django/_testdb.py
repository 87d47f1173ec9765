"""What Django's tests may do to a guard. All of it takes the privileges of the guard's owner, or grants nothing."""

import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from .._sql import private

_REASON = "highwater.testing"


def is_test_database(connection: Any) -> bool:
    """Whether a test runner is active, and the connection leads to a database that it created."""
    utils = sys.modules.get("django.test.utils")
    if not utils or not hasattr(private.test_state(utils), "saved_data"):
        return False
    if connection.vendor == "sqlite" and connection.is_in_memory_db():
        return True
    name, chosen = str(connection.settings_dict["NAME"]), connection.settings_dict["TEST"]["NAME"]
    if not chosen:
        return name.startswith("test_")
    return str(chosen) in (name, re.sub(r"_\d+(?=(\.\w+)?$)", "", name))  # parallel runs number their copies


def withdraw_tokens(connection: Any) -> None:
    """A token can last until the transaction ends, which in a TestCase is the end of the test."""
    if connection.needs_rollback:
        return
    if connection.vendor == "mysql":
        _run(connection, "CALL fence.leave()")
    elif connection.vendor == "postgresql":
        _run(connection, "SELECT set_config('fence.claims_' || slot, '', true) FROM generate_series(0, 63) slot")


@contextmanager
def suspended(connection: Any, forget_marks: bool = False) -> Iterator[None]:
    """Allow writes without tokens. Call it in an atomic block, whose rollback restores the guard after an error."""
    suspend = {"postgresql": _postgresql, "mysql": _mysql, "sqlite": _sqlite}.get(connection.vendor)
    if suspend:
        with suspend(connection, forget_marks):
            yield
    else:
        yield


@contextmanager
def _postgresql(connection: Any, forget_marks: bool) -> Iterator[None]:
    if not _run(connection, "SELECT 1 WHERE to_regclass('fence.maintenance_log') IS NOT NULL"):
        yield
        return
    if forget_marks:
        _run(connection, """
            ALTER TABLE fence.high_water DISABLE TRIGGER fence_never_lower;
            DELETE FROM fence.high_water;
            ALTER TABLE fence.high_water ENABLE ALWAYS TRIGGER fence_never_lower""")
    # The row is what fence.maintenance would add, so the migration need not name a maintainer for the tests' sake.
    added = _run(connection, f"""
        INSERT INTO fence.maintenance_log (xid, at, role, reason, tables)
        VALUES (pg_current_xact_id(), now(), current_user, '{_REASON}', ARRAY(SELECT root::oid FROM fence.protected))
        ON CONFLICT DO NOTHING RETURNING 1""")
    yield
    if added:
        _run(connection, f"DELETE FROM fence.maintenance_log WHERE xid = pg_current_xact_id() AND reason = '{_REASON}'")


@contextmanager
def _mysql(connection: Any, forget_marks: bool) -> Iterator[None]:
    """The guard's tables belong to the whole server, so this uses ordinary maintenance and leaves the marks."""
    if not _run(connection, "SHOW TRIGGERS WHERE `Trigger` LIKE 'fence%'"):
        yield
        return
    begin = f"CALL fence.maintenance('{_REASON}')"

    def resume(execute: Callable[..., object], sql: str, *rest: Any) -> object:
        result = execute(sql, *rest)
        if sql.upper().startswith("SET "):  # on MariaDB that ends maintenance
            _run(connection, begin)
        return result

    _run(connection, begin)
    try:
        with connection.execute_wrapper(resume):
            yield
    finally:
        if not connection.needs_rollback:
            _run(connection, "SELECT NULL INTO @fence_maintenance")


@contextmanager
def _sqlite(connection: Any, forget_marks: bool) -> Iterator[None]:
    triggers = _run(connection, "SELECT name, sql FROM sqlite_master WHERE type = 'trigger' AND name GLOB 'fence_*'")
    for name, _ in triggers:
        _run(connection, 'DROP TRIGGER "{}"'.format(name.replace('"', '""')))
    if triggers and forget_marks:
        _run(connection, "DELETE FROM fence_high_water")
    yield
    for _, definition in triggers:
        _run(connection, definition)


def _run(connection: Any, sql: str) -> list[Any]:
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return list(cursor.fetchall()) if cursor.description else []
