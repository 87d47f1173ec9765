"""The process's limit on file descriptors."""

import math
import sys

if sys.platform != "win32":
    import resource


def share_of_files(n: int) -> float:
    """Return one nth of the process's limit on file descriptors, and at least 1."""
    if sys.platform == "win32":
        return 512 // n  # on Windows, select handles at most 512 sockets
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return math.inf if files < 0 else max(files // n, 1)
