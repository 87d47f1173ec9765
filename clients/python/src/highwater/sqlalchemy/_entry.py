"""What a block or a seal requires of the Session or Connection that it starts on.

SQLAlchemy keeps no record of what the application has read, and little of who began a transaction. Recording both would
mean changing its classes, and then guessing what the application meant. So these functions refuse where it is unclear.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from sqlalchemy import event, inspect, orm
from sqlalchemy.engine import Connection
from sqlalchemy.orm import Session

from .._errors import Refusal
from .._sql import private
from .._sql.guard import just_before


def require_no_objects(target: Any, sealing: bool) -> None:
    """Refuse a Session that holds loaded or pending objects.

    An expired object is allowed, because the block loads it again.
    """
    if not isinstance(target, Session):
        return
    loaded = [state.obj() for state in target.identity_map.all_states() if _has_values(state)]
    if objects := [*target.new, *target.deleted, *loaded]:
        save = "flush()" if _is_managed(target) else "commit()"
        raise Refusal(
            f"the session holds a loaded or pending {type(objects[0]).__name__} from before the fenced block, which "
            f"may be outdated. Call session.{save} and session.expire_all() {just_before(sealing)}. "
            + ("" if _is_managed(target) else "That commit also saves the changes so far. ")
            + "From then on, read no attribute and load nothing until you are inside the block"
        )


@contextmanager
def refusing_detached(session: Any) -> Iterator[None]:
    def attaching(_session: object, instance: object) -> None:
        if inspect(instance, raiseerr=True).key:
            raise Refusal(
                f"the fenced block attaches a {type(instance).__name__} that was loaded elsewhere, and may be "
                "outdated. Load it inside the block, or refer to it by its primary key"
            )

    event.listen(session, "before_attach", attaching)
    try:
        yield
    finally:
        event.remove(session, "before_attach", attaching)


def is_explicit(target: Any, sealing: bool = False) -> bool:
    """Report whether the application will end the open transaction of a Session or Connection."""
    if (transaction := target.get_transaction()) is None:
        return False
    if _is_managed(target):
        return True
    if isinstance(target, Session):
        # The origin AUTOBEGIN proves that the session began the transaction by itself. The origin BEGIN does not prove
        # that the application will end the transaction, because begin_nested() on an idle session also gives BEGIN. So
        # any origin other than AUTOBEGIN leads to the Refusal below.
        if transaction.origin is orm.SessionTransactionOrigin.AUTOBEGIN:
            return False
    elif lender := _lender(target):
        return is_explicit(lender, sealing)
    elif hasattr(transaction, "xid"):  # only the application can have begun a two-phase transaction
        return True
    name = "session" if isinstance(target, Session) else "connection"
    raise Refusal(
        f"the {name} is in a transaction that the application may want to commit itself. Commit or roll back "
        f"{just_before(sealing)}, or begin the transaction with `with {name}.begin()`"
    )


def committed_by(target: Any) -> set[Any]:
    """Return the connections that are in a transaction which the target's commit would commit."""
    if not isinstance(target, Session):
        return {target} if target.in_transaction() else set()
    joined = private.joined_connections(outer).values() if (outer := target.get_transaction()) else ()
    found = {each for each, own, commits, _ in joined if commits and own is each.get_transaction()}
    # With control_fully, the session also commits the open transactions of connections that it has not used yet.
    if target.join_transaction_mode == "control_fully":
        binds = target.bind, *private.table_binds(target)
        found |= {each for each in binds if isinstance(each, Connection) and each.in_transaction()}
    return found


def has_begin_hooks(target: Any, connection: Any) -> bool:
    """Report whether the application can run statements at the start of a transaction that a block begins."""
    hooks = connection.dispatch.begin_twophase if is_two_phase(connection) else connection.dispatch.begin
    return bool(hooks or target is not connection and target.dispatch.after_begin)


def is_two_phase(connection: Any) -> bool:
    return hasattr(connection.get_transaction(), "xid")


def _is_managed(target: Any) -> bool:
    return bool(target.in_nested_transaction() or private.entered_transaction(target))


def _lender(connection: Any) -> Any:
    """Return the Session that has begun the connection's transaction, if any."""
    for session in private.sessions():
        outer = session.get_transaction()
        if entry := outer and (private.joined_connections(outer) or {}).get(connection):
            _, own, commits, _ = entry
            return session if commits and own is connection.get_transaction() else None
    return None


def _has_values(state: Any) -> bool:
    return bool(state.modified or not state.dict.keys().isdisjoint(state.manager))
