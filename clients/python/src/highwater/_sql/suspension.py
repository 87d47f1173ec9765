"""Suspends a guard, so that a test can write without tokens.

This is no way around a guard in production: each statement either needs the privileges of the guard's owner, or gives
no extra access.
"""

from collections.abc import Callable
from typing import Any

Run = Callable[[str], list[Any]]  # runs a statement, and returns its rows
_REASON = "highwater.testing"
_MAINTAIN = f"CALL fence.maintenance('{_REASON}')"
_TRIGGERS = "SELECT name, sql FROM sqlite_master WHERE type = 'trigger' AND name GLOB 'fence_*'"


class Suspension:
    """Suspends a guard until `end` is called.

    Create it in a transaction, whose rollback restores the guard after an error.
    """

    def __init__(self, database: str, run: Run, forget_marks: bool) -> None:
        self._run, self._is_maintenance = run, False
        self.end: Callable[[], object] = lambda: None
        if database == "postgresql":
            self._postgresql(forget_marks)
        elif database in ("mysql", "mariadb"):
            self._mysql()
        elif database == "sqlite":
            self._sqlite(forget_marks)

    def ran(self, sql: str) -> None:
        """Suspend the guard again if the statement has ended the suspension. Call this after each test statement."""
        # On MariaDB, a SET statement ends the suspension that fence.maintenance has begun, so call that procedure
        # again.
        if self._is_maintenance and sql.upper().startswith("SET "):
            self._run(_MAINTAIN)

    def _postgresql(self, forget_marks: bool) -> None:
        run = self._run
        if not run("SELECT 1 WHERE to_regclass('fence.maintenance_log') IS NOT NULL"):
            return
        if forget_marks:
            run("ALTER TABLE fence.high_water DISABLE TRIGGER fence_never_lower")
            run("DELETE FROM fence.high_water")
            run("ALTER TABLE fence.high_water ENABLE ALWAYS TRIGGER fence_never_lower")
        # Insert the row that fence.maintenance would add. Calling that function instead would require the guard's
        # migration to name a maintainer role only for the tests.
        if run(f"""
            INSERT INTO fence.maintenance_log (xid, at, role, reason, tables)
            SELECT pg_current_xact_id(), now(), current_user, '{_REASON}', ARRAY(SELECT root::oid FROM fence.protected)
            ON CONFLICT DO NOTHING RETURNING 1"""):
            self.end = lambda: run(
                f"DELETE FROM fence.maintenance_log WHERE xid = pg_current_xact_id() AND reason = '{_REASON}'"
            )

    def _mysql(self) -> None:
        """Suspend the guard with fence.maintenance. Keep the marks, because their table belongs to the whole server."""
        if self._run("SHOW TRIGGERS WHERE left(`Trigger`, 5) = 'fence'"):
            self._run(_MAINTAIN)
            self._is_maintenance, self.end = True, lambda: self._run("SELECT NULL INTO @fence_maintenance")

    def _sqlite(self, forget_marks: bool) -> None:
        def restore() -> None:
            present = {name for name, _ in self._run(_TRIGGERS)}
            for definition in (definition for name, definition in triggers if name not in present):
                self._run(definition)

        triggers, self.end = self._run(_TRIGGERS), restore
        for name, _ in triggers:
            self._run('DROP TRIGGER "{}"'.format(name.replace('"', '""')))
        if triggers and forget_marks:
            self._run("DELETE FROM fence_high_water")
