"""Hooks into database drivers, to notice when a fenced block ends its own transaction.

They cover the cases in which the server cannot be asked afterwards.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Any

from .._errors import OutcomeUnknown
from .._sql import drivers
from .._sql.block import Block
from .._sql.guard import Guard
from .._system.background import complete

_IDLE, _OPEN, _ABORTED = 0, 2, 3  # transaction states of libpq


@contextmanager
def _before_each_call(driver: Any, method: str, hook: Callable[..., None]) -> Iterator[None]:
    def hooked(*args: Any, **kwargs: Any) -> Any:
        # Call the hook only during the block. The application may have kept this wrapper, and can call it later.
        if is_running:
            hook(*args, **kwargs)
        return original(*args, **kwargs)

    original, attributes, is_running = getattr(driver, method), getattr(driver, "__dict__", {}), True
    own, attributes[method] = attributes.get(method), hooked
    try:
        yield
    finally:
        is_running = False
        attributes.update({method: own}) if own else attributes.pop(method)


@contextmanager
def on_mysql(driver: Any, guard: Guard) -> Iterator[None]:
    """Call `guard.before_commit` and `guard.before_statement` before the fenced block's commits and statements.

    The guard object must inspect the transaction beforehand, because the server cannot say later which transaction a
    commit has ended.
    """
    with _before_each_call(driver, "commit", lambda: complete(guard.before_commit())):
        with (_on_connector if drivers.is_connector(driver) else _on_mysqldb)(driver, guard):
            yield


@contextmanager
def _on_mysqldb(driver: Any, guard: Guard) -> Iterator[None]:
    """On mysqlclient and PyMySQL, call `guard.before_statement` before each statement of the fenced block.

    Refuse the statement if the driver has reconnected, because the new session has no token. Both drivers send every
    statement through the connection's `query` method, which this function wraps.
    """
    session = driver.thread_id()  # thread_id() does not query the server

    def check(sql: str = "", *_args: object, **_kwargs: object) -> None:
        if driver.thread_id() != session:
            raise OutcomeUnknown(
                "the driver reconnected inside the fenced block, and the new session has no token; ping or "
                "reconnect before the block"
            )
        complete(guard.before_statement(sql))

    with _before_each_call(driver, "query", check):
        yield


@contextmanager
def _on_connector(driver: Any, guard: Guard) -> Iterator[None]:
    """Make MariaDB's or MySQL's connector fail instead of reconnecting, because the new session would have no token.

    Detecting a reconnection at the next statement is not possible, because these connectors have no method through
    which every statement passes.
    """
    def refuse(*_args: object, **_kwargs: object) -> None:
        raise OutcomeUnknown(
            "the driver would reconnect inside the fenced block, and the new session would have no token; ping or "
            "reconnect before the block"
        )

    def check(query: str = "", *_args: object, **_kwargs: object) -> None:
        complete(guard.before_statement(query))

    if drivers.is_from(driver, "mariadb"):
        with _before_each_call(driver, "reconnect", refuse):
            yield
    else:
        own = drivers.unpooled(driver)
        with _before_each_call(own, "connect", refuse), _before_each_call(own, "cmd_query", check):
            yield


@contextmanager
def without_auto_reconnect(driver: Any) -> Iterator[None]:
    """Turn off the automatic reconnection of MariaDB's connector.

    After an ignored error, the connector would run the next statement in a new session, which has no token.
    """
    was_on, driver.auto_reconnect = driver.auto_reconnect, False
    try:
        yield
    finally:
        if not drivers.is_closed(driver):
            driver.auto_reconnect = was_on


def on_psycopg(driver: Any, block: Block) -> AbstractContextManager[None]:
    """On psycopg 3, notice if the fenced block commits or rolls back its own transaction.

    This checks the transaction's status before each call of the connection's `wait`. Every operation calls that, even a
    new BEGIN, so the block cannot hide the end of its transaction by beginning another.
    """
    def check(*_args: object, **_kwargs: object) -> None:
        block.committed_inside |= driver.pgconn.transaction_status == _IDLE

    # Watch only if libpq already shows the transaction as open. In a pipeline its status can lag, and would wrongly
    # suggest that the block has ended the transaction.
    is_current = driver.pgconn.transaction_status == _OPEN
    return _before_each_call(driver, "wait", check) if is_current else nullcontext()


@contextmanager
def on_psycopg2(driver: Any, block: Block) -> Iterator[None]:
    """On psycopg2, notice if the block has ended its fenced transaction and then failed in a later one.

    The aborted transaction accepts no query, so a named cursor that was created beforehand tells instead: psycopg2
    itself refuses the cursor after commit() or rollback(). Creating the cursor sends nothing to the server.
    """
    cursor = None
    with suppress(TypeError):  # raised if a subclass's cursor() takes no name
        cursor = driver.cursor("highwater_block")
    try:
        yield
    finally:
        if cursor is not None and driver.info.transaction_status == _ABORTED:
            try:
                cursor.scroll(0)
            except driver.Error as error:
                block.committed_inside |= isinstance(error, driver.ProgrammingError)
