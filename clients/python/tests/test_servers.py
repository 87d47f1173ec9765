"""servers/shop.py loses no write under real servers, each on two hosts. python_test.go provides the database."""

import http.client
import os
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import highwater
from counters import latest, new_counter, run
from events import PATIENCE, eventually
from test_fenced import CONNECT

HOSTS, CALLS = range(2), 8
AT_GATE = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
Call = Callable[[int, str, float, str], bool]  # takes a host, a counter, a wait and a seal, and reports success
client = highwater.Client(timeout=60)


def queued(name: str) -> int:
    try:
        with client.hold(f"counts/{name}"):
            raise AssertionError("the lease was released before the commit")
    except highwater.LeaseHeld as error:
        return int(error.problem.get("queue_length", 0))


class Servers(unittest.TestCase):
    def start(self, *command: object, **options: Any) -> subprocess.Popen[bytes]:
        directory = Path(__file__).parent / "servers"
        process = subprocess.Popen([*map(str, command)], cwd=directory, start_new_session=True, **options)
        self.enterContext(process)
        self.addCleanup(os.killpg, process.pid, signal.SIGKILL)
        return process

    def check(self, call: Call, *seals: str, waiters: int = 2) -> None:
        """The first call stops between its hold and its commit, until the others have arrived."""
        for seal in seals:
            with self.subTest("competing callers", seal=seal), ThreadPoolExecutor(1 + waiters) as pool:
                name = new_counter("postgresql")
                with closing(CONNECT["postgresql"]()) as gate:
                    gate.cursor().execute("SELECT pg_advisory_lock(hashtext(%s))", (name,))
                    calls = [pool.submit(call, 0, name, PATIENCE, seal)]
                    eventually("the first hold to end", lambda: calls[0].done() or run("postgresql", AT_GATE))
                    calls += [pool.submit(call, number % 2, name, PATIENCE, seal) for number in range(1, CALLS)]
                    eventually("the others to queue", lambda: any(c.done() for c in calls) or queued(name) == waiters)
                successes, writes = sum(c.result() for c in calls), run("postgresql", latest(name)) - 100
                self.assertEqual((successes, writes), (CALLS, CALLS))
        with self.subTest("one sequential caller"):
            name = new_counter("postgresql")
            self.assertEqual([call(number % 2, name, 0, "none") for number in range(CALLS)], [True] * CALLS)

    def serve(self, arguments: str) -> Callable[..., bool]:
        """Return a function that takes a route and the arguments of a Call."""
        def post(route: str, host: int, name: str, wait: float, seal: str) -> bool:
            with closing(http.client.HTTPConnection("127.0.0.1", ports[host], timeout=PATIENCE)) as connection:
                connection.request("POST", f"{route}/{name}?wait={wait}&seal={seal}")
                return connection.getresponse().status == 200

        ports = []
        for _ in HOSTS:
            with socket.create_server(("127.0.0.1", 0)) as listener:
                command = f"-m {arguments.format(listener.fileno())} --log-level warning".split()
                self.start(sys.executable, *command, pass_fds=[listener.fileno()])
                ports.append(listener.getsockname()[1])
        return post

    def start_redis(self) -> str:
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "redis.sock")
        self.start("redis-server", "--port", 0, "--unixsocket", path, "--save", "", stdout=subprocess.DEVNULL)
        eventually("Redis to listen", path.exists)
        return str(path)

    def test_uvicorn(self) -> None:
        post = self.serve("uvicorn shop:asgi --fd {}")
        for route, seals in ("/django/view", ["own"]), ("/def", ["own", "engine"]), ("/async", ["engine"]):
            with self.subTest(route):
                self.check(partial(post, route), "none", *seals)

    def test_gunicorn_with_processes(self) -> None:
        post = self.serve("gunicorn shop:wsgi --preload --workers 3 --bind fd://{}")
        self.check(partial(post, "/view"), "none", "own")

    def test_gunicorn_with_threads(self) -> None:
        self.check(partial(self.serve("gunicorn shop:wsgi --threads 3 --bind fd://{}"), "/view"), "none", "own")

    def test_rq(self) -> None:
        import redis
        import rq

        def call(library: str, host: int, *arguments: object) -> bool:
            job = rq.Queue(f"host{host}", connection=broker).enqueue("shop.job", library, *arguments)
            return bool(job.latest_result(timeout=PATIENCE).return_value)

        broker = self.enterContext(redis.Redis(unix_socket_path=(path := self.start_redis()), socket_timeout=None))
        for host in HOSTS:  # --config imports the module before the worker forks for each job
            worker = f"worker --quiet --config shop --url unix://{path} host{host}"
            self.start(sys.executable, "-m", "rq.cli", *worker.split())
        for library in "django", "sqlalchemy":
            with self.subTest(library):
                self.check(partial(call, library), "none", "own", waiters=1)  # a worker runs one job at a time

    def test_celery_prefork(self) -> None:
        from celery import Celery

        def call(library: str, host: int, *arguments: object) -> bool:
            with Celery(broker=f"redis+socket://{path}", backend=f"redis+socket://{path}") as app, suppress(Exception):
                return bool(app.send_task("job", (library, *arguments), queue=f"host{host}").get(PATIENCE))
            return False

        path = self.start_redis()
        for host in HOSTS:
            worker = f"worker --pool prefork --concurrency 3 --queues host{host} --without-mingle --without-gossip"
            environment = os.environ | {"CELERY_SOCKET": path, "C_FORCE_ROOT": "1"}
            self.start(sys.executable, *f"-m celery --quiet --app shop.celery {worker}".split(), env=environment)
        for library in "django", "sqlalchemy":
            with self.subTest(library):
                self.check(partial(call, library), "none", "own")
