"""What proxies and failing nodes do to a connection."""

import socket
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import highwater

PATIENCE = 180  # seconds for any one event; only a failing test waits this long

BODY = b'{"name":"ids","first":7,"last":7}'
OK = b"HTTP/1.1 200 OK\r\n"
SIZED = OK + b"Content-Length: %d\r\n\r\n%s" % (len(BODY), BODY)
REFUSAL = b'HTTP/1.1 403 Forbidden\r\n\r\n{"type":"urn:highwater:problem:forbidden"}'


class Connections(unittest.TestCase):
    """The test plays the node, while another thread makes the calls."""

    def setUp(self) -> None:
        self.caller = self.enterContext(ThreadPoolExecutor(1))
        self.listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.listener.settimeout(PATIENCE)
        self.enterContext(mock.patch("highwater._failover.HEDGE", PATIENCE))
        self.enterContext(mock.patch("highwater._connection.IDLE_TIMEOUT", PATIENCE))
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
