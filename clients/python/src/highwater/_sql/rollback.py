"""Decides whether a connection must be closed after its rollback has failed.

On a connection that stayed in the block's transaction, the next commit would save the block's changes, and a later
write under autocommit would be lost. But a rollback also fails if the server has already rolled back, as after a
deadlock, and the application may then retry on that connection.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

from .._errors import Refusal
from . import drivers
from .block import Block
from .guard import Guard
from .mysql import MySQL, has_begun
from .postgresql import PostgreSQL

_IDLE = 0  # libpq's status for a connection that is outside a transaction


@asynccontextmanager
async def closing_on_failure(
    block: Block, guard: Guard, close: Callable[[], object] | None = None,
) -> AsyncIterator[None]:
    """Enclose a rollback, and close the connection if the rollback fails and changes may be pending.

    The rollback's error must not hide the block's error, so only an interruption is raised.
    """
    try:
        yield
    except BaseException as failure:
        if await may_be_pending(block, guard, failure):
            block.abandon(close or (lambda: drivers.close(guard.origin.driver)))
        if not isinstance(failure, Exception):
            raise


async def may_be_pending(block: Block, guard: Guard, failure: BaseException) -> bool:
    """Report whether the connection may still have changes that the failed rollback should have undone."""
    driver, code = guard.origin.driver, drivers.code(failure)
    if drivers.is_disconnected(driver, failure) or drivers.was_closed(driver) or is_idle(driver):
        return False
    # On PostgreSQL, an error from the server aborts the transaction, so its changes can never commit. If the
    # application began that transaction, leave the connection open for the application to roll back.
    if isinstance(guard, PostgreSQL):
        return not (code and guard.origin.joined)
    if code != "1305" and "no such savepoint" not in str(failure):
        return True
    # The rollback failed because the savepoint is gone, so its transaction has ended. The block may have begun another
    # transaction since, and made changes in it.
    if block.committed_inside:
        # Leave the connection open. The block's error already says that writes may be committed, and the application
        # will end any transaction that the block has begun.
        return False
    with suppress(Exception):  # an ORM can refuse statements until the application has rolled back
        return not isinstance(guard, MySQL) or await has_begun(guard.query)
    return False


def left_behind() -> Refusal:
    return Refusal("an earlier fenced block failed and could not end its transaction; close the session or connection")


def is_idle(driver: Any) -> bool:
    """Report whether the driver knows that it is outside a transaction. MySQL's drivers do not know after an error."""
    if hasattr(driver, "executescript"):  # only sqlite3 has this method
        return not driver.in_transaction
    if hasattr(driver, "fetchrow"):  # only asyncpg has this method
        return not driver.is_in_transaction()
    return getattr(getattr(driver, "info", None), "transaction_status", None) == _IDLE
