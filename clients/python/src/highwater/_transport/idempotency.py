"""Generates idempotency keys."""

import secrets
import string

from .._system.native import unix_ns

_DIGITS = string.digits + string.ascii_lowercase


def new_key() -> str:
    """Return the Unix time in milliseconds, in base 36, followed by 120 random bits.

    Nodes store keys in order, so the time keeps recent ones together.
    """
    ms, time = unix_ns() // 1_000_000, ""
    while ms > 0:
        ms, digit = divmod(ms, 36)
        time = _DIGITS[digit] + time
    return time + secrets.token_hex(15)
