"""Waiting for what happens in the background."""

import time

PATIENCE = 180  # seconds for any one event; only a failing test waits this long


def eventually(what, happened):
    deadline = time.monotonic() + PATIENCE
    while not (result := happened()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(0.01)
    return result
