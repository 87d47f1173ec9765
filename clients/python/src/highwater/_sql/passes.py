"""Remembers for which resources the guard's triggers were recently found intact, on MariaDB and MySQL.

Results are kept by scope: the prefix of a resource's name that decides which tables the resource belongs to. The guard
chooses the prefix's length.
"""

import time

_LASTS = 5.0  # the seconds for which a successful check of the triggers is not repeated
# When the triggers were last found intact, by database and by prefix of the resource's name.
_passed_at: dict[tuple[object, bytes], float] = {}


def cover(database: object, name: bytes) -> bool:
    oldest, passes = time.monotonic() - _LASTS, _passed_at.copy().items()
    return any(at > oldest and where == database and name.startswith(scope) for (where, scope), at in passes)


def add(database: object, scope: bytes) -> None:
    now = time.monotonic()
    for key, at in _passed_at.copy().items():  # a copy, because other threads change the dictionary
        if now - at >= _LASTS:
            _passed_at.pop(key, None)
    _passed_at[database, scope] = now
