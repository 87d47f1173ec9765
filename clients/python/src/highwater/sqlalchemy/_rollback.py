"""Rolls back a failed block of a Session or Connection, and invalidates a connection on which that fails."""

from contextlib import suppress
from typing import Any

from sqlalchemy.engine import TwoPhaseTransaction
from sqlalchemy.exc import DBAPIError

from .._sql import drivers
from .._sql.block import Block
from .._sql.guard import Guard
from .._sql.rollback import closing_on_failure, may_be_pending
from .._system.background import complete


class Rollback:
    _connection: Any = None  # until the block has one

    def __init__(self, block: Block) -> None:
        self._block = block

    def bind(self, connection: Any, guard: Guard) -> None:
        self._connection, self._guard = connection, guard
        self._is_own = not guard.origin.joined and not isinstance(connection.get_transaction(), TwoPhaseTransaction)

    def run(self, transaction: Any) -> None:
        """Roll back a transaction or a savepoint of SQLAlchemy, which can be None."""
        try:
            if self._has_connection() and self._is_own:
                complete(self._roll_back_driver())
        finally:
            if transaction:
                with suppress(Exception):  # must not hide the block's error
                    self._roll_back(transaction)

    def _has_connection(self) -> bool:
        return self._connection is not None and not (self._connection.closed or self._connection.invalidated)

    def _roll_back(self, transaction: Any) -> None:
        try:
            transaction.rollback()
        except DBAPIError as failure:
            if self._has_connection() and complete(may_be_pending(self._block, self._guard, failure)):
                self._block.abandon(self._connection.invalidate)

    async def _roll_back_driver(self) -> None:
        """Precede SQLAlchemy's own rollback.

        That sends nothing after a failed commit. And once a Session reports a failure, its connection is in the pool.
        """
        async with closing_on_failure(self._block, self._guard, self._connection.invalidate):
            self._connection.connection.rollback()
        if drivers.is_closed(self._guard.origin.driver):  # which SQLAlchemy has not seen
            self._connection.invalidate()
