"""The line "hold N" has N hosts each wait for a lease and release it. With "once N", they complete one run."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from highwater import Client


def hold(_):
    with client.hold("job", wait=60):
        pass


def once(run):
    client.run_once("job", run, lambda _: None, wait=60)


with Client() as client, ThreadPoolExecutor(100) as threads:
    for call, hosts in map(str.split, sys.stdin):
        list(threads.map({"hold": hold, "once": once}[call], [str(time.time_ns())] * int(hosts)))
        print("done", flush=True)
