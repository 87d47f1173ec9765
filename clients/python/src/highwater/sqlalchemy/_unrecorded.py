"""What strict mode requires of a Session or Connection, in place of recording its use."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from sqlalchemy import event, inspect
from sqlalchemy.orm import Session

from .. import _strict
from .._errors import Refusal
from .._sql.history import History


def require_no_objects(target: Any) -> None:
    """An object that has expired is allowed, because the block loads it again."""
    if not isinstance(target, Session):
        return
    loaded = [state.obj() for state in target.identity_map.all_states() if _has_values(state)]
    if objects := [*target.new, *target.deleted, *loaded]:
        raise _strict.refusal(
            f"the session holds a loaded or pending {type(objects[0]).__name__} from before the fenced block",
            "Before you take the lease, read the keys that you need, and call session.commit(), which also saves the "
            "changes so far, and session.expire_all(). Load everything else inside the block",
        )


@contextmanager
def refusing_detached(session: Any) -> Iterator[None]:
    def attaching(_session: object, instance: object) -> None:
        if inspect(instance, raiseerr=True).key:
            raise _strict.refusal(
                f"the fenced block attaches a {type(instance).__name__} that was loaded elsewhere",
                "Load it inside the block, or refer to it by its primary key",
            )

    event.listen(session, "before_attach", attaching)
    try:
        yield
    finally:
        event.remove(session, "before_attach", attaching)


def unknown_owner(target: Any) -> Refusal:
    name = "session" if isinstance(target, Session) else "connection"
    return _strict.refusal(
        f"the {name} is in a transaction that the application may want to commit itself",
        f"Commit it before you take the lease, or begin it with `with {name}.begin()`",
    )


def new_history(target: Any, connection: Any) -> History:
    """Return the history of a transaction that the block has just begun. Only a hook can have run anything in it."""
    history = History(mysql=connection.dialect.name != "postgresql")
    history.has_work = bool(connection.dispatch.begin or target is not connection and target.dispatch.after_begin)
    return history


def _has_values(state: Any) -> bool:
    return bool(state.modified or not state.dict.keys().isdisjoint(state.manager))
