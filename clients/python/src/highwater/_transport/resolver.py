"""Name lookups that remember their results, so that a slow or silent resolver delays only the first contact."""

import _socket
import asyncio
import contextlib
import ipaddress
import math
import os
import socket
from typing import Any

from .._system import greenlets, native

PATIENCE = 0.05  # how long a lookup may delay a connection if earlier addresses are known
MIN_INTERVAL = 0.25  # the fewest seconds between two lookups of one name


class Name:
    """The lookups of one host and port.

    Each address has a slot, or index, which it keeps while other addresses come and go.
    """

    def __init__(self, host: str, port: int) -> None:
        self._loop = asyncio.get_running_loop()
        self._query = host, port, 0, socket.SOCK_STREAM
        self._numeric = _is_address(host)
        self._addresses: list[Any] = []
        self._lookup: asyncio.Future[Exception | None] | None = None
        self._started = -math.inf

    @property
    def slots(self) -> int:
        return max(len(self._addresses), 1)

    async def addresses(self, slot: int) -> list[Any]:
        """Return the name's addresses in the order to try them, beginning with the address at index `slot`.

        A failover uses the next higher index. The other addresses therefore follow in descending order, so that this
        connection and the failover do not fall back to the same node.
        """
        lookup = self.refresh()
        if not self._addresses:
            if error := await asyncio.shield(lookup):
                raise error
        elif not lookup.done() and (patience := self._started + PATIENCE - native.now()) > 0:
            await asyncio.wait([lookup], timeout=patience)
        known = self._addresses
        return [known[(slot - i) % len(known)] for i in range(len(known))]

    def refresh(self) -> asyncio.Future[Exception | None]:
        """Start a lookup, unless one is running or recent, and return the latest lookup.

        The lookup runs on a new thread instead of an executor. An executor stops with the main thread, and would use
        greenlets in a monkey-patched process.
        """
        if self._lookup is None or self._lookup.done() and native.now() >= self._started + MIN_INTERVAL:
            self._lookup, self._started = self._loop.create_future(), native.now()
            if not self._numeric:
                with contextlib.suppress(RuntimeError):  # no thread can start while the interpreter exits
                    native.start_thread(self._resolve)
                    return self._lookup
            self._resolve()
        return self._lookup

    def _resolve(self) -> None:
        lookup, failure = self._lookup, None
        assert lookup
        try:
            found = (_socket if greenlets.library() else socket).getaddrinfo(*self._query)
            self._addresses = _keep_slots(self._addresses, found)
        except Exception as error:
            failure = error
        self._loop.call_soon_threadsafe(lookup.set_result, failure)


def _keep_slots(old: list[Any], found: list[Any]) -> list[Any]:
    slots = list(dict.fromkeys(found))
    for slot, address in enumerate(old[:len(slots)]):
        if address in slots:
            slots[slots.index(address)], slots[slot] = slots[slot], address
    return slots


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


_names: dict[tuple[int, str, int], Name] = {}  # by process, host and port


def name(host: str, port: int) -> Name:
    """Return the lookups of a host and port, which all clients share. Call this on the background thread."""
    key = os.getpid(), host, port
    if key not in _names:
        _names[key] = Name(host, port)
    return _names[key]
