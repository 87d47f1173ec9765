"""Finds the status, body and end of an HTTP/1.1 response (RFC 9112).

http.client cannot read from an event loop, and h11 costs as much CPU time as the rest of the client.
"""

import re
from dataclasses import dataclass

MAX_RESPONSE = 16 << 20  # bytes

_STATUS = re.compile(rb"HTTP/1\.([01]) ([1-5]\d\d)[ \r]")
_FIELD = re.compile(rb"\r\n(connection|content-length|transfer-encoding|highwater-wait-refresh):([^\r]*)")
_CHUNK_SIZE = re.compile(rb"([0-9a-fA-F]{1,16})[ \t]*(?:;[^\r\n]*)?")


@dataclass
class Response:
    status: int
    body: bytes
    wait_refresh: bool  # whether it has the header Highwater-Wait-Refresh
    reusable: bool  # whether the connection can carry another request


def parse(data: bytes, closed: bool) -> Response | None:
    """Parse all that a connection has received since a request. `closed` says that nothing more will arrive.

    Returns None if the response is incomplete, and raises ValueError if it is invalid.
    """
    if len(data) > MAX_RESPONSE:
        raise ValueError("the response is too large")
    start = status = 0
    while status < 200:  # interim responses precede the final one
        blank = data.find(b"\r\n\r\n", start)
        if blank < 0:
            return None
        head, start = data[start:blank + 2], blank + 4
        line = _STATUS.match(head)
        if not line:
            raise ValueError("the response is not HTTP/1.1")
        version, status = line[1], int(line[2])

    fields: dict[bytes, bytes] = {}
    for name, value in _FIELD.findall(head.lower()):
        fields[name] = fields[name] + b"," + value.strip() if name in fields else value.strip()
    framed = (b"", start) if status in (204, 304) else _body(data, start, fields, closed)
    if framed is None:
        return None
    body, end = framed
    reusable = version == b"1" and end == len(data) and not closed and b"close" not in fields.get(b"connection", b"")
    return Response(status, body, b"highwater-wait-refresh" in fields, reusable)


def _body(data: bytes, start: int, fields: dict[bytes, bytes], closed: bool) -> tuple[bytes, int] | None:
    """Return the body and the offset at which the response ends, or None if it is incomplete."""
    length, encoding = fields.get(b"content-length"), fields.get(b"transfer-encoding")
    if encoding is not None:
        if encoding != b"chunked" or length is not None:
            raise ValueError("the response's Transfer-Encoding must be chunked, without a Content-Length")
        return _chunks(data, start)
    if length is None:
        return (data[start:], len(data)) if closed else None
    if not length.isdigit():
        raise ValueError("the response's Content-Length must be one number")
    end = start + int(length)
    return (data[start:end], end) if end <= len(data) else None


def _chunks(data: bytes, start: int) -> tuple[bytes, int] | None:
    chunks: list[bytes] = []
    while (line_end := data.find(b"\r\n", start)) >= 0:
        line = _CHUNK_SIZE.fullmatch(data, start, line_end)
        if not line:
            raise ValueError("the response has an invalid chunk size")
        size = int(line[1], 16)
        if size == 0:
            blank = data.find(b"\r\n\r\n", line_end)  # after any trailer fields
            return (b"".join(chunks), blank + 4) if blank >= 0 else None
        end = line_end + 2 + size
        if end + 2 > len(data):
            break
        if not data.startswith(b"\r\n", end):
            raise ValueError("the response has a chunk that exceeds its size")
        chunks.append(data[line_end + 2:end])
        start = end + 2
    return None
