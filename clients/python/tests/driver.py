"""The driver of the behaviour scenarios, for the real and testing clients.

test/clients/scenarios/driver_test.go has its protocol.
"""

import asyncio
import contextlib
import json
import math
import sys
import threading
from concurrent.futures import Future
from typing import Any

import highwater
import highwater.testing

mode = sys.argv[1]
package: Any = highwater.testing if mode.startswith("testing") else highwater
asynchronous = mode.endswith("asyncio")
timeout = int(sys.argv[2]) / 1000 if sys.argv[2:] else 60
client = (package.AsyncClient if asynchronous else package.Client)(timeout=timeout)
loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def call(result: Any) -> Any:
    return asyncio.run_coroutine_threadsafe(result, loop).result() if asynchronous else result


class Hold:
    """A block that runs in the background until `leave` is set."""

    def __init__(self, command: dict[str, Any]) -> None:
        self.scope = client.hold(
            command["name"], holder=command["holder"], ttl=command["ttl_ms"] / 1000, metadata=command["metadata"],
            wait=math.inf if command["wait_ms"] < 0 else command["wait_ms"] / 1000,
            limit=command["limit"] or None, min_hold=command["min_hold_ms"] / 1000,
            replacing=command["token"] or None, max_hold=command["max_hold_ms"] / 1000,
        )
        self.lease: Future[Any] = Future()
        self.leave: Future[None] = Future()
        self.left: Future[None] = Future()
        threading.Thread(target=self.run, daemon=True).start()

    def run(self) -> None:
        try:
            call((self.hold_async if asynchronous else self.hold)())
            self.left.set_result(None)
        except highwater.HighwaterError as error:
            self.left.set_exception(error)
            if not self.lease.done():
                self.lease.set_exception(error)

    def hold(self) -> None:
        with self.scope as lease:
            self.lease.set_result(lease)
            self.leave.result()

    async def hold_async(self) -> None:
        self.task = asyncio.current_task()
        with contextlib.suppress(asyncio.CancelledError):
            async with self.scope as lease:
                self.lease.set_result(lease)
                await asyncio.shield(asyncio.wrap_future(self.leave))


class Run:
    """A call of run_once, whose work raises or returns when `leave` is set."""

    def __init__(self, command):
        self.lease, self.leave, self.left = Future(), Future(), Future()
        threading.Thread(target=self.run, args=[command], daemon=True).start()

    def run(self, command):
        try:
            ran = call(client.run_once(
                command["name"], command["run"], self.work_async if asynchronous else self.work,
                holder=command["holder"], ttl=command["ttl_ms"] / 1000,
                wait=math.inf if command["wait_ms"] < 0 else command["wait_ms"] / 1000,
            ))
            self.left.set_result("ran" if ran else "skipped")
        except InterruptedError:
            self.left.set_result("failed")
        except highwater.HighwaterError as error:
            self.left.set_exception(error)
        if not self.lease.done():
            self.lease.set_exception(self.left.exception() or highwater.HighwaterError("skipped"))

    def work(self, lease):
        self.lease.set_result(lease)
        self.leave.result()

    async def work_async(self, lease):
        self.lease.set_result(lease)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.shield(asyncio.wrap_future(self.leave))


holds: dict[object, Any] = {}
problem: dict[str, Any] = {}  # of the latest error


def perform(command: dict[str, Any]) -> str:
    key, name = command["id"], command["name"]
    match command["op"]:
        case "hold":
            holds[key] = Hold(command)
            return "started"
        case "granted":
            return f"held {holds[key].lease.result().token}"
        case "slot":
            granted = holds[key].lease.result()
            return f"slot {'none' if granted.slot is None else granted.slot} {granted.resource}"
        case "lost":
            call(holds[key].lease.result().lost.wait())
            return "lost"
        case "progress":
            holds[key].lease.result().progress()
            return "progressed"
        case "leave":
            holds[key].leave.set_result(None)
            holds[key].left.result()
            return "done"
        case "cancel":
            loop.call_soon_threadsafe(holds[key].task.cancel)
            holds[key].left.result()
            return "cancelled"
        case "once":
            holds[key] = Run(command)
            return "started"
        case "finish":
            leave = holds[key].leave
            leave.set_exception(InterruptedError()) if name == "failure" else leave.set_result(None)
            return holds[key].left.result()
        case "reserve":
            terms = {"holder": command["holder"], "ttl": command["ttl_ms"] / 1000, "metadata": command["metadata"]}
            return f"held {call(client.reserve(name, **terms))}"
        case "release":
            call(client.release(name, command["token"]))
            return "released"
        case "get":
            if not (lease := call(client.get(name))):
                return "free"
            metadata = json.dumps(lease.metadata, ensure_ascii=False, separators=(",", ":"))
            return f"held {lease.token} {lease.holder} {metadata}"
        case "next":
            values = call(client.next_range(name, command["count"]))
            return f"values {values[0]} {values[-1]}"
        case "ensure":
            call(client.ensure_sequence(name, above=command["above"]))
            return "ensured"
        case "segment":
            return f"segment {highwater.name_segment(name)}"
        case "revoke":
            client.revoke(name)
            return "revoked"
        case "take_over":
            rival = client.take_over(name)
            return f"held {rival.token} slot {'none' if rival.slot is None else rival.slot}"
        case "problem":
            return json.dumps(problem)
    raise ValueError(command)


for line in sys.stdin.buffer:
    try:
        print(perform(json.loads(line)))
    except highwater.HighwaterError as error:
        problem = error.problem
        print("error", error.code, error)
