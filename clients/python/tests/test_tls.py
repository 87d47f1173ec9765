"""Rotates a running client's TLS files, against a server that closes each connection."""

import ssl
import subprocess
import tempfile
import threading
import unittest
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from unittest import mock

import highwater


class Node(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.presented = str(self.connection.getpeercert()["subject"])
        self.wfile.write(b'HTTP/1.0 200 OK\r\nContent-Length: 33\r\n\r\n{"name":"ids","first":7,"last":7}')


class Rotation(unittest.TestCase):
    def test_new_connections_use_the_current_files_or_the_last_valid_ones(self):
        self.enterContext(mock.patch("highwater._transport.policy.Schedule._is_final", return_value=True))  # no retries
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in "old", "new":
            for arguments in "init", "node --id n1 --host 127.0.0.1", f"client --name {name}":
                command = ["highwater", "cert", *arguments.split(), "--dir", root / name]
                subprocess.run(command, check=True, capture_output=True)
        old, new = ({
            field: (root / name / file).read_bytes()
            for field, file in {"ca": "ca.crt", "cert": f"{name}.crt", "key": f"{name}.key"}.items()
        } for name in ("old", "new"))
        both = old["ca"] + new["ca"]

        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=both.decode())
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_cert_chain(root / "old/n1.crt", root / "old/n1.key")
        server = self.enterContext(HTTPServer(("127.0.0.1", 0), Node))
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        self.addCleanup(server.shutdown)

        def write(files):
            for field, content in files.items():
                (root / field).write_bytes(content)

        def connect(client, **files):
            write(files)
            try:
                client.next("ids")
            except highwater.Unavailable as error:
                return str(error)
            return server.presented

        write(old)
        paths = {f"tls_{field}": root / field for field in old}
        client, misnamed = (
            self.enterContext(highwater.Client(f"https://{host}:{server.server_port}", timeout=180, **paths))
            for host in ("127.0.0.1", "localhost")
        )
        self.assertIn("old", connect(client))
        context.load_cert_chain(root / "new/n1.crt", root / "new/n1.key")
        self.assertIn("VERIFY_FAILED", connect(client))
        self.assertIn("old", connect(client, ca=b"\xef\xbb\xbf" + both.replace(b"\n", b"\r\n"), cert=new["cert"]))
        for invalid in b"", both[:-100], old["key"]:
            self.assertIn("new", connect(client, ca=invalid, key=new["key"]))
        (root / "ca").unlink()
        self.assertIn("new", connect(client))
        self.assertIn("mismatch", connect(misnamed, ca=both))
        self.assertIn("VERIFY_FAILED", connect(client, ca=old["ca"]))
