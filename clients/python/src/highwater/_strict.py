"""Strict mode, in which the package changes no other library, and refuses what it would have had to record."""

import os

from ._errors import BadRequest, Refusal

_VARIABLE = "HIGHWATER_PYTHON_STRICT"
_VALUES = {"true": True, "1": True, "false": False, "0": False, "": False}


def _setting() -> bool:
    value = os.environ.get(_VARIABLE, "")
    if (enabled := _VALUES.get(value.strip().lower())) is None:
        raise BadRequest(f"{_VARIABLE} must be true, false, 1 or 0, not {value!r}")
    return enabled


ENABLED = _setting()


def refusal(problem: str, remedy: str) -> Refusal:
    return Refusal(f"{problem}, which strict mode ({_VARIABLE}) cannot check. {remedy}")


def unknown_snapshot() -> Refusal:
    return refusal(
        "the open transaction may have a snapshot that misses an earlier holder's writes",
        "End the transaction before you take the lease, and read inside the fenced block; or use READ COMMITTED",
    )
