"""Rolls back a failed block of a Session or Connection, and invalidates a connection on which that fails."""

from contextlib import ExitStack, suppress
from typing import Any
from weakref import WeakSet

from sqlalchemy.engine import TwoPhaseTransaction
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import SessionTransaction

from .._sql import drivers
from .._sql.block import Block
from .._sql.guard import Guard
from .._sql.rollback import closing_on_failure, left_behind, may_be_pending
from .._system.background import complete

_failed: WeakSet[Any] = WeakSet()  # the transactions and savepoints of failed blocks


def require_none_left(target: Any) -> None:
    """Refuse a transaction or savepoint that a failed block could not end.

    It would be mistaken for the application's own, and nobody would commit it.
    """
    if target.get_transaction() in _failed or target.get_nested_transaction() in _failed:
        raise left_behind()


class Rollback:
    _connection: Any = None  # None until the block has a connection

    def __init__(self, block: Block) -> None:
        self._block = block

    def bind(self, connection: Any, guard: Guard) -> None:
        self._connection, self._guard = connection, guard
        self._is_own = not guard.origin.joined and not isinstance(connection.get_transaction(), TwoPhaseTransaction)

    def run(self, transaction: Any) -> None:
        """Roll back a transaction or a savepoint of SQLAlchemy, which can be None."""
        with ExitStack() as steps:  # the steps run in reverse order, even after an interruption
            if transaction:
                _failed.add(transaction)
                steps.callback(self._roll_back, transaction)
            steps.callback(lambda: complete(self._roll_back_driver()))
            for savepoint in reversed(_savepoints_in(transaction)):
                steps.callback(_roll_back_inner, savepoint)

    def _has_connection(self) -> bool:
        return self._connection is not None and not (self._connection.closed or self._connection.invalidated)

    def _roll_back(self, transaction: Any) -> None:
        with suppress(Exception):  # must not hide the block's error
            try:
                transaction.rollback()
            except DBAPIError as failure:
                if self._has_connection() and complete(may_be_pending(self._block, self._guard, failure)):
                    self._block.abandon(self._connection.invalidate)

    async def _roll_back_driver(self) -> None:
        """Roll back the driver's connection, before SQLAlchemy's own rollback.

        SQLAlchemy's rollback is not enough, for two reasons. After a failed commit, it sends nothing to the database.
        And a Session reports a failed rollback only once its connection is back in the pool, too late to discard it.
        """
        if not (self._has_connection() and self._is_own):
            return
        async with closing_on_failure(self._block, self._guard, self._connection.invalidate):
            self._connection.connection.rollback()
        # If the driver's connection is closed, SQLAlchemy has not noticed, so keep its pool from reusing it.
        if drivers.is_closed(self._guard.origin.driver):
            self._connection.invalidate()


def _savepoints_in(transaction: Any) -> list[Any]:
    """Return the open savepoints of a Session's outermost transaction, from the innermost.

    The Session would roll back to them itself, but if that failed, it would stay in the transaction.
    """
    savepoints = []
    if isinstance(transaction, SessionTransaction) and not transaction.nested:
        inner = transaction.session.get_nested_transaction()
        while inner and inner is not transaction:
            savepoints.append(inner)
            inner = inner.parent
    return savepoints


def _roll_back_inner(savepoint: Any) -> None:
    with suppress(Exception):  # the rollback of the whole transaction follows
        savepoint.rollback()
