"""The scopes that have lately passed the check for lost triggers on MariaDB and MySQL.

A scope is the beginning of a resource's name that decides which tables it belongs to. The guard chooses its length.
"""

import time

_LASTS = 5.0  # seconds
_passed_at: dict[tuple[object, bytes], float] = {}  # by database and scope


def cover(database: object, name: bytes) -> bool:
    oldest, passes = time.monotonic() - _LASTS, _passed_at.copy().items()
    return any(at > oldest and where == database and name.startswith(scope) for (where, scope), at in passes)


def add(database: object, scope: bytes) -> None:
    now = time.monotonic()
    for key, at in _passed_at.copy().items():  # other threads change the dictionary
        if now - at >= _LASTS:
            _passed_at.pop(key, None)
    _passed_at[database, scope] = now
