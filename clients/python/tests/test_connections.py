"""What proxies and failing nodes do to a connection."""

import gzip
import socket
import threading
import unittest
import zlib
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import highwater
from highwater._transport.resolver import _keep_slots

PATIENCE = 180  # seconds for any one event; only a failing test waits this long

BODY = b'{"name":"ids","first":7,"last":7}'
OK = b"HTTP/1.1 200 OK\r\n"
REFUSAL = b'HTTP/1.1 403 Forbidden\r\n\r\n{"type":"urn:highwater:problem:forbidden"}'


def sized(body: bytes, header: bytes = b"Server: test") -> bytes:
    return OK + b"%s\r\nContent-Length: %d\r\n\r\n%s" % (header, len(body), body)


SIZED = sized(BODY)


class Connections(unittest.TestCase):
    """The test plays the node, while another thread makes the calls."""

    def setUp(self) -> None:
        self.caller = self.enterContext(ThreadPoolExecutor(1))
        self.listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.listener.settimeout(PATIENCE)
        self.enterContext(mock.patch("highwater._transport.policy.Schedule._hedge_delay", return_value=PATIENCE))
        self.enterContext(mock.patch("highwater._transport.failover.MAX_ATTEMPT", PATIENCE))
        self.enterContext(mock.patch("highwater._transport.pool.IDLE_TIMEOUT", PATIENCE))
        self.client = highwater.Client(f"http://127.0.0.1:{self.listener.getsockname()[1]}", timeout=PATIENCE)

    def receive(self, connection: socket.socket | None = None) -> socket.socket:
        """Read a request from the connection, or from a new one."""
        connection = connection or self.enterContext(self.listener.accept()[0])
        connection.settimeout(PATIENCE)
        request = b""
        while not request.endswith(b"}"):
            data = connection.recv(4096)
            self.assertTrue(data, "the client closed the connection")
            request += data
        return connection

    def test_responses_of_every_framing_share_one_connection(self) -> None:
        padded = b" " * 200_000 + BODY  # takes several reads
        connection = None
        for response in [
            SIZED,
            b"HTTP/1.1 103 Early Hints\r\n\r\n" + SIZED,
            OK + b"Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n" % (len(padded), padded),
            OK + b"\r\n" + BODY,
        ]:
            value = self.caller.submit(self.client.next, "ids")
            connection = self.receive(connection)
            connection.sendall(response)
            if response.startswith(OK + b"\r\n"):
                connection.close()
            self.assertEqual(value.result(), 7)

    def exchange(self, response: bytes = SIZED, connection: socket.socket | None = None) -> socket.socket:
        value = self.caller.submit(self.client.next, "ids")
        connection = self.receive(connection)
        connection.sendall(response)
        self.assertEqual(value.result(), 7)
        return connection

    def test_a_response_that_a_proxy_has_changed_is_decoded(self) -> None:
        connection = None
        for response in [
            sized(gzip.compress(BODY), b"Content-Encoding: gzip"),
            sized(zlib.compress(BODY), b"Content-Encoding: deflate"),
            sized(zlib.compress(BODY, wbits=-15), b"Content-Encoding: Deflate"),
            sized(gzip.compress(zlib.compress(BODY)), b"Content-Encoding: identity, deflate, GZIP"),
            sized(b"\xef\xbb\xbf" + BODY),
            sized(BODY, b"Set-Cookie: " + b"x" * 90_000),
        ]:
            connection = self.exchange(response, connection)

    def test_an_old_connection_is_used_if_no_new_one_can_be_opened(self) -> None:
        connection = self.exchange()
        self.listener.close()
        with mock.patch("highwater._transport.pool.IDLE_TIMEOUT", 0):
            self.exchange(connection=connection)

    def test_an_old_connection_is_replaced_if_a_new_one_can_be_opened(self) -> None:
        old = self.exchange()
        with mock.patch.multiple("highwater._transport.pool", IDLE_TIMEOUT=0, FALLBACK_DELAY=PATIENCE):
            self.exchange()
        self.assertEqual(old.recv(1), b"")

    def test_a_failing_resolver_delays_only_the_first_contact(self) -> None:
        address, finished = self.listener.getsockname(), threading.Event()
        self.addCleanup(finished.set)
        refusing = self.enterContext(socket.socket())
        refusing.bind(("127.0.0.1", 0))
        found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", each) for each in (refusing.getsockname(), address)]
        self.enterContext(mock.patch("highwater._transport.resolver.MIN_INTERVAL", 0))
        self.client = highwater.Client(f"http://node.test:{address[1]}", timeout=PATIENCE)
        lookups: list[Any] = [lambda *_: found, socket.gaierror(), lambda *_: finished.wait() and found]
        for lookup in lookups:
            with mock.patch("socket.getaddrinfo", side_effect=lookup):
                self.exchange(sized(BODY, b"Connection: close"))

    def test_addresses_keep_their_slots(self) -> None:
        slots: list[str] = []
        for found, expected in ("abac", "abc"), ("cab", "abc"), ("dcba", "abcd"), ("bcd", "dbc"), ("cef", "fec"):
            slots = _keep_slots(slots, list(found))
            self.assertEqual("".join(slots), expected)

    def test_endpoints_of_different_clusters_are_reported_once(self) -> None:
        self.client = highwater.Client([self.client._endpoints[0]] * 2, timeout=PATIENCE)
        failure = b"HTTP/1.1 503 Unavailable\r\nHighwater-Cluster: a1\r\nContent-Length: 0\r\n\r\n"
        with self.assertLogs("highwater") as logs:
            for _ in range(2):
                value = self.caller.submit(self.client.next, "ids")
                for response in failure, sized(BODY, b"Highwater-Cluster: b2"):
                    with self.receive() as connection:
                        connection.sendall(response.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
                self.assertEqual(value.result(), 7)
        self.assertEqual(len(logs.output), 1)
        self.assertIn("belong to different clusters (a1, b2)", logs.output[0])

    def test_endpoints_are_normalized(self) -> None:
        with mock.patch("ssl.SSLContext.load_default_certs") as load:
            client = highwater.Client("HTTPS://Faß.example/")
        load.assert_called_once()
        head = client._runtime().cluster.endpoints[0].head("GET", "/", "", 0)  # type: ignore[attr-defined]
        self.assertIn((b"host", b"xn--fa-hia.example"), list(head.headers))

    def test_a_connection_that_cannot_be_reused_is_closed(self) -> None:
        timeout = b"HTTP/1.1 408 Request Timeout\r\n\r\n"
        closing = SIZED.replace(OK, OK + b"Connection: close\r\n")
        for response, later in (closing, b""), (SIZED + timeout, b""), (SIZED, timeout):
            value = self.caller.submit(self.client.next, "ids")
            connection = self.receive()
            connection.sendall(response)
            self.assertEqual(value.result(), 7)
            if later:
                connection.sendall(later)
            self.assertEqual(connection.recv(1), b"")

    def test_a_broken_response_is_an_unknown_outcome(self) -> None:
        for response in b"", SIZED[:20], SIZED[:-1], b"SSH-2.0\r\n\r\n":
            value = self.caller.submit(self.client.next, "ids")
            for reply in response, REFUSAL:  # the refusal ends the retries
                with self.receive() as connection:
                    connection.sendall(reply)
            self.assertRaises(highwater.OutcomeUnknown, value.result)
