"""Opens a TCP connection to whichever of a name's addresses accepts it first.

asyncio can race addresses too, but leaves the winning socket open if it is cancelled at that moment.
"""

import asyncio
import itertools
import socket
from collections import deque
from collections.abc import Callable
from typing import Any

from .._system.background import spawn

NEXT_ADDRESS_DELAY = 0.25  # the delay before another address is tried concurrently


async def dial(addresses: list[Any], new_socket: Callable[[int], socket.socket]) -> socket.socket:
    """Return a connected socket. `addresses` are results of getaddrinfo, and `new_socket` takes an address family."""
    loop, untried = asyncio.get_running_loop(), deque(_alternating(addresses))
    connecting: dict[asyncio.Task[None], socket.socket] = {}
    failure: BaseException = OSError("the name has no address")
    try:
        while untried or connecting:
            if untried:
                family, *_, address = untried.popleft()
                try:
                    candidate = new_socket(family)
                except OSError as error:
                    failure = error
                    continue
                candidate.setblocking(False)
                connecting[spawn(loop.sock_connect(candidate, address))] = candidate
            delay = NEXT_ADDRESS_DELAY if untried else None
            done, _ = await asyncio.wait(connecting, timeout=delay, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if not (refusal := task.exception()):
                    return connecting.pop(task)
                failure = refusal
                connecting.pop(task).close()
        raise failure
    finally:
        for task, candidate in connecting.items():
            _abandon(task, candidate)


def _alternating(addresses: list[Any]) -> list[Any]:
    """Alternate between IPv6 and IPv4, because often all addresses of one family are unreachable."""
    preferred = [each for each in addresses if each[0] == addresses[0][0]]
    others = [each for each in addresses if each[0] != addresses[0][0]]
    return [each for pair in itertools.zip_longest(preferred, others) for each in pair if each]


def _abandon(task: asyncio.Task[None], candidate: socket.socket) -> None:
    def close(_: object) -> None:
        if not task.cancelled():
            task.exception()  # retrieve the exception, which asyncio would otherwise log
        candidate.close()

    task.cancel()
    task.add_done_callback(close)
