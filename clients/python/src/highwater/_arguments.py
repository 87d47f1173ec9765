"""Validation of arguments, and their conversion to the API's units."""

import hashlib
import json
import math
import os
import re
import socket
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, cast
from urllib.parse import quote

from ._errors import BadRequest

type Duration = float | timedelta
"""Seconds, or a timedelta."""

MAX_NAME = 512  # bytes
MAX_POOL_NAME = MAX_NAME - len("/1023")
MAX_TOKEN = 10**15 - 1


def seconds(field: str, value: Duration, least: float) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not least <= value <= 86400:
        raise BadRequest(f"{field} must be {least} to 86400 seconds, not {value!r}")
    return value


def wait(value: Duration) -> float:
    try:
        return math.inf if value == math.inf else seconds("wait", value, 0)
    except BadRequest:
        raise BadRequest(f"wait must be 0 to 86400 seconds or math.inf, not {value!r}") from None


def max_hold(value: Duration | None) -> float:
    """Return the argument `max_hold` in seconds, or math.inf for no limit.

    Unlike other durations, it can exceed a day, because the cluster never sees it.
    """
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if value is not None and (isinstance(value, bool) or not isinstance(value, (int, float)) or not value >= 0):
        raise BadRequest(f"max_hold must be a positive number of seconds, or None for no limit, not {value!r}")
    return value or math.inf


def replacing(value: int | None, limit: int | None) -> int | None:
    if value is not None and limit is not None:
        raise BadRequest("replacing cannot be combined with limit")
    return None if value is None else count("replacing", value, MAX_TOKEN)


def string(field: str, value: str) -> str:
    if not isinstance(value, str):
        raise BadRequest(f"{field} must be a string, not {type(value).__name__}")
    return value


def text(field: str, value: str, limit: int) -> str:
    if re.search(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]", string(field, value)):
        raise BadRequest(f"{field} must be a Unicode string without control characters")
    if not 1 <= len(value.encode()) <= limit:
        raise BadRequest(f"{field} must be 1 to {limit} bytes long, not {len(value.encode())}")
    return value


def name(field: str, value: str, limit: int = MAX_NAME) -> str:
    # Refuse empty and dot segments, because URL normalization, as in a proxy, would turn a request for "a/../b" into a
    # valid request for "b".
    if {"", ".", ".."} & set(text(field, value, limit).split("/")):
        raise BadRequest(f"{field} must not have an empty, '.' or '..' segment: {value!r}; see name_segment")
    return value


def name_segment(text: str | int) -> str:
    """Turn any text, such as a URL, into one valid name segment of at most 128 bytes.

    Different texts give different segments, and the Go and TypeScript clients give the same result. An integer stands
    for its decimal digits.
    """
    data = string("text", str(text) if type(text) is int else cast(str, text)).encode("utf-8", "surrogatepass")
    escaped = quote(data, safe="")
    if escaped not in ("", ".", "..") and len(escaped) <= 128:
        return escaped
    return f"{escaped[:63]}={hashlib.sha256(data).hexdigest()}"


def count(field: str, value: int, most: int, least: int = 1) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not least <= value <= most:
        raise BadRequest(f"{field} must be an integer from {least} to {most}, not {value!r}")
    return value


def acquire_body(
    ttl: Duration, holder: str | None, metadata: Mapping[str, Any] | None, limit: int | None, min_hold: Duration,
) -> dict[str, Any]:
    if holder is None:
        holder = os.environ.get("HIGHWATER_HOLDER", "").strip() or f"{socket.gethostname()}:{os.getpid()}"
    body = {"holder": text("holder", holder, 256), "ttl_ms": round(seconds("ttl", ttl, 1) * 1000)}
    if limit is not None:
        body["limit"] = count("limit", limit, 1024)
    if min_hold_ms := round(seconds("min_hold", min_hold, 0) * 1000):
        body["min_hold_ms"] = min_hold_ms
    if metadata is not None:
        try:
            # The metadata is copied, because every attempt must send the same body even if the caller changes it.
            body["metadata"] = json.loads(json.dumps({**metadata}, allow_nan=False, ensure_ascii=False).encode())
        except (TypeError, ValueError) as error:
            raise BadRequest(f"metadata must be a JSON object: {error}") from None
    return body
