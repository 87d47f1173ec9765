"""Holds and releases a lock on one thread. system/worker.go describes the arguments and the report."""

import json
import sys
import time
import uuid
from collections.abc import Callable

Cycle = Callable[[], int]
"""Holds and releases the lock, and returns its token."""


def highwater_cycle(address: str, name: str) -> Cycle:
    import highwater

    client = highwater.Client(f"http://{address}")

    def cycle() -> int:
        with client.hold(name) as lease:
            return lease.token

    return cycle


def kazoo_cycle(address: str, name: str) -> Cycle:
    from kazoo.client import KazooClient  # type: ignore[import]

    client = KazooClient(address)
    client.start()
    lock = client.Lock(f"/{name}")  # reused, because a new Lock spends a request on its parent znode

    def cycle() -> int:
        with lock:
            return int(lock.node[-10:]) + 1  # the znode's sequence number

    return cycle


def main(library: str, address: str, tasks: str, warm_up: str, duration: str) -> None:
    if tasks != "1":
        sys.exit(f"tasks must be 1, not {tasks}")
    cycle = {"highwater": highwater_cycle, "kazoo": kazoo_cycle}[library](address, f"load-{uuid.uuid4().hex}")
    highest = 0

    def run(seconds: float) -> dict[str, object]:
        nonlocal highest
        latencies = []
        began = last = time.perf_counter()
        while last - began < seconds:
            token = cycle()
            if token <= highest:
                sys.exit(f"token did not increase: {token} after {highest}")
            now = time.perf_counter()
            latencies.append(now - last)
            highest, last = token, now
        return {"seconds": last - began, "latencies": latencies}

    print(json.dumps([run(float(warm_up)), run(float(duration))]))


if __name__ == "__main__":
    main(*sys.argv[1:])
