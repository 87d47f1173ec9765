"""Notes the commits of a fenced block, and refuses any that follows the end of the block's transaction.

A Session gives up its connection when its transaction ends, so the guard cannot be asked afterwards. Its next statement
begins a transaction that has no token, and whose writes a cooperative guard would accept.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from sqlalchemy import event

from .._sql.block import Block, ended_inside
from .._sql.statements import commits_on_mysql


@contextmanager
def watching(target: Any, connection: Any, block: Block) -> Iterator[None]:
    """Watch the commits of a Session or Connection during a block whose tokens were presented on `connection`."""
    outer, root = target.get_transaction(), connection.get_transaction()

    def listen(source: Any, name: str, listener: Callable[..., None]) -> None:
        if not event.contains(source, name, listener):
            event.listen(source, name, listener)
            listeners.callback(event.remove, source, name, listener)

    def watch(used: Any) -> None:
        listen(used, "commit", connection_commits)
        if used.dialect.name in ("mysql", "mariadb"):
            listen(used, "before_cursor_execute", executes)

    def executes(_connection: object, _cursor: object, sql: str, *_: object) -> None:
        block.committed_inside |= commits_on_mysql(sql)

    def connection_commits(used: Any) -> None:
        # The application is committing inside the fenced block. Refuse if the fenced transaction has already ended,
        # because the transaction that is open now has no token. Always refuse on SQLite, whose guard fails a commit
        # while a token is presented.
        if not root.is_active or used.dialect.name == "sqlite":
            # Roll back here, because after a failed commit, SQLAlchemy assumes that the database has done so.
            used.connection.rollback()
            raise ended_inside(block.committed_inside)
        block.committed_inside = True

    def session_began(_session: object, _transaction: object, used: Any) -> None:
        if not outer.is_active:
            watch(used)

    def session_commits(_: object) -> None:
        if not outer.is_active:
            raise ended_inside(block.committed_inside)

    def session_committed(_: object) -> None:
        # The block has committed only if the Session's outermost transaction has ended, and not just a savepoint.
        block.committed_inside |= not outer.is_active

    with ExitStack() as listeners:
        watch(connection)
        if target is not connection:
            listen(target, "after_begin", session_began)
            listen(target, "before_commit", session_commits)
            listen(target, "after_commit", session_committed)
        yield


@contextmanager
def noting_success(connection: Any, block: Block) -> Iterator[None]:
    """Enclose the block's own commit, and mark the block as committed if an error comes only after the commit.

    A Session can fail at that point: in a hook, or in another database's commit.
    """
    def sends(*_: object) -> None:
        sent.append(True)

    sent: list[bool] = []
    name = "commit_twophase" if hasattr(connection.get_transaction(), "xid") else "commit"
    event.listen(connection, name, sends)
    try:
        yield
    except BaseException:
        # The commit has succeeded if the transaction is gone: after a failed commit, it stays until its rollback.
        if sent and connection.get_transaction() is None:
            block.committed()
        raise
    finally:
        event.remove(connection, name, sends)
