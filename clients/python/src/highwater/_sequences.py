"""Starts a sequence above an application's own data. A port of client/sequences_ensure.go."""

from collections.abc import Awaitable, Callable
from typing import Any

from ._errors import BadRequest, HighwaterError
from ._transport import api
from ._transport.http import Request

MAX_ABOVE = 10**15 - 2  # the largest `above` that leaves the sequence one value to issue

Send = Callable[[Request[Any]], Awaitable[Any]]


async def ensure(send: Send, name: str, above: int) -> None:
    try:
        last, needs_start = await send(api.get_sequence(name))
    except HighwaterError as error:
        if error.code != "sequence-unknown":
            raise
        last, needs_start = None, True
    if needs_start:
        try:
            return await _start_at_least(send, name, max(above, last or 0) + 1)
        except HighwaterError as error:
            if error.code != "sequence-exists":
                raise
        last, _ = await send(api.get_sequence(name))  # another process has started the sequence first
    if last is not None and last < above:
        behind = HighwaterError(
            f"sequence {name!r} would next issue {last + 1}, which is not above {above}; "
            'stop the programs that use it, delete it with "highwater sequence delete", and try again'
        )
        behind.code = "sequence-exists"
        raise behind


async def _start_at_least(send: Send, name: str, start: int) -> None:
    """Start the sequence at `start`, or at the lowest start that the cluster allows if that is higher.

    For a sequence that was deleted, or frozen before its first value, only a refusal reveals the lowest start.
    """
    try:
        await send(api.start_sequence(name, start))
    except BadRequest as error:
        lowest = error.problem.get("lowest_start", 0)
        if error.problem.get("field") != "start" or not start < lowest <= MAX_ABOVE + 1:
            raise
        await send(api.start_sequence(name, lowest))
