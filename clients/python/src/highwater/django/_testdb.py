"""Lets Django's tests suspend a guard or take tokens back, and recognizes the test databases that allow it."""

import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from .._sql import private
from .._sql.suspension import Suspension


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
    # Ignore the number that a parallel test run appends to the name of each copy of the database.
    return str(chosen) in (name, re.sub(r"_\d+(?=(\.\w+)?$)", "", name))


def withdraw_tokens(connection: Any) -> None:
    """Take back a finished fenced block's tokens, so that later writes in the same transaction have none.

    A TestCase runs the whole test in one transaction, in which the tokens would otherwise stay valid.
    """
    if connection.needs_rollback:
        return
    if connection.vendor == "mysql":
        _run(connection, "CALL fence.leave()")
    elif connection.vendor == "postgresql":
        _run(connection, "SELECT set_config('fence.claims_' || slot, '', true) FROM generate_series(0, 63) slot")


@contextmanager
def suspended(connection: Any, forget_marks: bool = False) -> Iterator[None]:
    """Allow writes without tokens. Call it in an atomic block, whose rollback restores the guard after an error."""
    def watch(execute: Callable[..., object], sql: str, *rest: Any) -> object:
        result = execute(sql, *rest)
        suspension.ran(str(sql))
        return result

    suspension = Suspension(connection.vendor, partial(_run, connection), forget_marks)
    try:
        with connection.execute_wrapper(watch):
            yield
    except BaseException:
        # On MySQL, turn the guard back on explicitly after an error. A session variable suspends the guard there, and
        # the rollback to a savepoint does not reset that variable.
        if connection.vendor == "mysql" and not connection.needs_rollback:
            suspension.end()
        raise
    if not connection.needs_rollback:
        suspension.end()


def _run(connection: Any, sql: str) -> list[Any]:
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return list(cursor.fetchall()) if cursor.description else []
