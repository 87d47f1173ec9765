"""Fuzzes the response parser. FUZZ_SEED and FUZZ_RUNS select other inputs."""

import http.client
import io
import os
import random
import unittest
from typing import Any

from highwater._response import MAX_RESPONSE, parse

SEED, RUNS = int(os.environ.get("FUZZ_SEED", 0)), int(os.environ.get("FUZZ_RUNS", 500))
FRAGMENTS = [b"\r\n", b"\r\n\r\n", b"\r", b"\n", b"0", b"-1", b"f" * 20, b" ", b":", b";", b"\xff", b"HTTP/1.1 200 "]
DECOYS = [b"X-Content-Length: 1", b"Via: transfer-encoding: chunked", b"Proxy-Connection: close", b"Empty:"]


def generate(rng: random.Random) -> bytes:
    """Return a valid response."""
    status = rng.choice([200, 201, 204, 304, 409, 503])
    parts = [] if status in (204, 304) else rng.choices(FRAGMENTS, k=rng.randrange(6))
    fields = rng.sample([*DECOYS, b"Connection: close", b"Highwater-Wait-Refresh: true"], rng.randrange(4))
    body, framing = b"".join(parts), rng.choice(["length", "chunks", "close"])
    if framing == "length":
        fields.append(b"Content-Length:%s%d" % (rng.choice([b"", b" ", b"\t "]), len(body)))
    elif framing == "chunks" and parts:
        fields.append(b"Transfer-Encoding: chunked")
        body = b"".join(b"%X%s\r\n%s\r\n" % (len(part), rng.choice([b"", b";a=b"]), part) for part in parts)
        body += b"0\r\n%s\r\n" % rng.choice([b"", b"Trailing: field\r\n"])
    rng.shuffle(fields)
    lines = [b"HTTP/1.%d %d%s" % (rng.randrange(2), status, rng.choice([b"", b" ", b" Some Reason"]))]
    lines += [rng.choice([field, field.lower(), field.upper()]) for field in fields]
    return rng.choice([b"", b"HTTP/1.1 100 Continue\r\n\r\n"]) + b"\r\n".join([*lines, b"", body])


class Recording:
    """A socket for http.client."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def makefile(self, _: str) -> io.BytesIO:
        return io.BytesIO(self._data)


class Parser(unittest.TestCase):
    def test_valid_responses_agree_with_the_standard_library(self) -> None:
        rng = random.Random(SEED)
        for data in (generate(rng) for _ in range(RUNS)):
            recording: Any = Recording(data)
            expected = http.client.HTTPResponse(recording)
            expected.begin()
            framed = expected.chunked or expected.length is not None
            self.assertEqual(parse(data, False) is not None, framed, data)
            response = parse(data, not framed)
            assert response, data
            self.assertEqual(
                (response.status, response.body, response.reusable, response.wait_refresh),
                (expected.status, expected.read(), not expected.will_close, "highwater-wait-refresh" in expected.msg),
                data,
            )
            for length in range(len(data)):
                self.assertIsNone(parse(data[:length], framed), data[:length])

    def test_corrupt_responses_are_refused_or_end_where_they_claim(self) -> None:
        rng = random.Random(SEED)
        for _ in range(20 * RUNS):
            data = generate(rng)
            for _ in range(rng.randrange(1, 4)):
                at = rng.randrange(len(data) + 1)
                data = data[:at] + rng.choice([b"", *FRAGMENTS]) + data[at + rng.randrange(4):]
            try:
                response = parse(data, False)
            except ValueError:
                continue
            if response and response.reusable:
                self.assertIsNone(parse(data[:-1], False), data)
                longer = parse(data + b"x", False)
                self.assertEqual(longer and (longer.body, longer.reusable), (response.body, False), data)

    def test_ambiguous_framing_is_refused(self) -> None:
        for rest in [
            b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", b"Content-Length: -1\r\n\r\n",
            b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", b"Transfer-Encoding: gzip\r\n\r\n",
            b"Transfer-Encoding: chunked\r\n\r\n-1\r\n", b"Transfer-Encoding: chunked\r\n\r\n1\r\nabc",
            b"\r\n" + b" " * MAX_RESPONSE,
        ]:
            self.assertRaises(ValueError, parse, b"HTTP/1.1 200 OK\r\n" + rest, False)
