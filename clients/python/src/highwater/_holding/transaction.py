"""The database transactions that have presented a lease. It is not released while one of them is open."""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Literal
from weakref import WeakSet

# A fate is empty while the transaction is open, and "decided" if the application knows how it ended.
Fate = Literal["", "decided", "rolled back", "closed", "unknown"]
_LOSSES = {
    "closed": "were lost: their session or connection was closed without a commit",
    "rolled back": "were rolled back after their block had ended, by the application or by its connection pool",
    "unknown": "may be lost: their connection was closed, and its driver does not show whether it had committed",
}


class Transaction:
    """`poll` runs on any thread, so it must not use the connection's socket."""

    database: object = None  # as its guard identifies it
    id: object = None  # tells it from the next one on its connection, if polling can miss the gap between them
    wrote = False  # a fenced block has finished in it

    def __init__(self, connection: object, poll: Callable[[], Fate] = lambda: "", shared: bool = False) -> None:
        self.connection, self._poll = connection, poll
        self.on_end: dict[object, Callable[[], object]] = {}
        self.shared = shared  # it is a test's, and spans requests that each believe that they have committed
        self._fate: dict[str, Fate] = {}  # the first thread to set it decides

    def is_open(self) -> bool:
        if not self._fate:
            try:
                fate = self._poll()
            except Exception:  # drivers raise once they are closed
                fate = "unknown"
            if fate:
                self.end(fate)
        return not self._fate

    def end(self, fate: Fate = "decided") -> None:
        self._fate.setdefault("fate", fate)
        with suppress(KeyError):
            while True:
                self.on_end.popitem()[1]()

    def loss(self, resource: str) -> tuple[int, str] | None:
        """Return a log level and a message if it has ended, and fenced writes may have vanished unnoticed."""
        if not self.wrote or (fate := self._fate.get("fate")) not in _LOSSES:
            return None
        return logging.ERROR if fate == "closed" else logging.WARNING, (
            f"the fenced writes for {resource!r} {_LOSSES[fate]}. In a transaction that the application began, a "
            "fenced block is a savepoint, and is not committed until the application commits"
        )

    def intercept(self, owner: Any, name: str, hook: Callable[..., Any]) -> None:
        """Until the end, pass one object's method and its arguments to a hook. A class written in C prevents that."""
        with suppress(AttributeError, TypeError):
            method, attributes = getattr(owner, name), vars(owner)
            restore = {name: method} if name in attributes else {}
            attributes[name] = lambda *args, **options: hook(method, *args, **options)
            self.on_end[name] = lambda: (attributes.pop(name, None), attributes.update(restore))

    def ends_with(self, owner: Any, **fates: Fate) -> "Transaction":
        """Name the methods that end it."""
        for name, fate in fates.items():
            def hook(method: Any, *args: Any, _fate: Fate = fate, **options: Any) -> Any:
                if _fate != "decided" and self.is_open():
                    self.end(_fate)
                try:
                    return method(*args, **options)
                finally:
                    self.end()

            self.intercept(owner, name, hook)
        return self


@dataclass
class Claims:
    """Where a token has been presented. A hold that continues an earlier one's lease shares them."""

    transactions: list[Transaction] = field(default_factory=list)  # those that are open, or whose loss is unreported
    inherited: list[Transaction] = field(default_factory=list)  # those that were open when this hold began
    commits: dict[object, int] = field(default_factory=dict)  # by database: the last one, with PostgreSQL's ID
    sealed_through: WeakSet[object] = field(default_factory=WeakSet)  # connections and sessions of MySQL

    def open(self) -> list[Transaction]:
        return [each for each in self.transactions[:] if each.is_open()]

    def add(self, transaction: Transaction) -> None:
        for each in self.transactions[:]:
            if not each.is_open() and not each.loss(""):
                with suppress(ValueError):  # another thread was faster
                    self.transactions.remove(each)
        if transaction not in self.transactions:
            self.transactions.append(transaction)
