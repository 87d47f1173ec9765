"""Runs AsyncClients against scripted nodes in simulated time. It replaces the clock, so it needs its own process."""

import asyncio
import functools
import itertools
import json
import random
import selectors
from types import SimpleNamespace
from unittest import mock

import h11

import highwater
from highwater._transport.connection import Response
from highwater._system.native import now
from highwater._transport.pool import Pool

ENDPOINTS = [f"http://n{i}.invalid" for i in (1, 2, 3)]


class Clock(selectors.SelectSelector):
    """Advances instead of waiting."""

    CLOCK_BOOTTIME = time = 0

    def select(self, timeout):
        assert timeout is not None and self.time < 1000, "the simulation is stuck"
        self.time += timeout + 1e-7
        return []

    def monotonic(self, *_):
        return self.time

    clock_gettime = monotonic


def simulated(test):
    @functools.wraps(test)
    def run(self):
        clock = Clock()
        loop = asyncio.SelectorEventLoop(clock)
        loop.time, loop.call_soon_threadsafe = clock.monotonic, loop.call_soon
        errors = []
        loop.set_exception_handler(lambda _, context: errors.append(context))
        with (
            mock.patch("highwater._system.native._time", clock),
            mock.patch("highwater._system.background.loop", lambda: loop),
            mock.patch("highwater._client._disconnect"), mock.patch("resource.getrlimit", lambda _: (8192, 8192)),
            asyncio.Runner(loop_factory=lambda: loop) as runner,
        ):
            runner.run(test(self))
        self.assertEqual(errors, [])

    return run


def response(status, body=None, headers=None):
    head = h11.Response(status_code=status, headers=list((headers or {}).items()))
    return Response(head, bytearray(json.dumps(body).encode() if body else b""))


def refusal(status, code, headers=None, **fields):
    return response(status, {"type": f"urn:highwater:problem:{code}", "status": status, **fields}, headers)


def never(*_):
    return asyncio.Future()


class Nodes:
    """`script` takes a request, and returns an awaitable of its response, or of None for a success."""

    def __init__(self, script):
        self.script, self.requests, self.open, self.most_open = script, [], set(), 0
        self.tokens, self.random = itertools.count(1), random.Random(1)

    def client(self, endpoints=ENDPOINTS, **options):
        client = highwater.AsyncClient(endpoints, **options)
        cluster = client._runtime().cluster
        cluster.health.random = self.random.random
        cluster.endpoints = [Endpoint(self, base, client._key) for base in endpoints]
        return client

    def success(self, request):
        def result(token, ttl_ms=0, **_):
            return {"resource": request.name, "token": token, "remaining_ms": ttl_ms, "released": True}

        if request.op == "next":
            return {"name": request.name, "first": 7, "last": 7}
        if "operations" in request.body:
            return {"results": [result(**each) for each in request.body["operations"]]}
        return result(next(self.tokens), **request.body)


class Endpoint(Pool):
    def __init__(self, nodes, base, api_key):
        super().__init__(base, api_key, None)
        self.nodes = nodes

    def prepare(self):
        pass

    def take(self, urgent):
        return Connection(self.nodes, self.base)


class Connection:
    def __init__(self, nodes, base):
        self.nodes, self.base = nodes, base

    def send(self, method, path, key, content, receiver):
        nodes, body = self.nodes, json.loads(content or "{}")
        op = "release" if method == "DELETE" else "next" if "count" in body else "acquire"
        request = SimpleNamespace(
            op=body["operations"][0]["op"] if "operations" in body else op,
            name=path.rpartition("/")[2], key=key, body=body, endpoint=self.base, at=now(),
        )
        nodes.requests.append(request)
        nodes.open.add(self)
        nodes.most_open = max(nodes.most_open, len(nodes.open))

        async def respond():
            reply = await nodes.script(request) or response(200, nodes.success(request))
            nodes.open.remove(self)
            receiver(reply)

        self.task = asyncio.create_task(respond())

    def close(self):
        self.nodes.open.remove(self)
        self.task.cancel()


async def hold(client, name="a", until=0, **options):
    async with client.hold(name, **options):
        await asyncio.sleep(until - now())
