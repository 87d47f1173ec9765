"""The SQL that presents tokens to SQLite's guard."""

from contextlib import suppress

from .._errors import Refusal
from .._holding.lease import BaseLease
from .guard import Guard, Outcome, claim


class SQLite(Guard):
    _GUARDS = (
        "SELECT count(*) FROM sqlite_master, (SELECT ',' || %s || ',' AS names) "
        "WHERE (type = 'trigger' AND name GLOB 'fence_*' OR type = 'view' AND names <> ',,') "
        "AND (names = ',,' OR instr(names, ',' || lower(tbl_name) || ','))"
    )
    _COOPERATIVE = "SELECT 1 FROM sqlite_master WHERE name = 'fence_cooperative'"

    async def configure(self, in_transaction: bool) -> None:
        self.database = (await self.query("PRAGMA database_list", ()))[2]
        await self.query("PRAGMA recursive_triggers = ON", ())
        if not in_transaction:
            await self.query("PRAGMA foreign_keys = ON", ())
            await self.query("PRAGMA synchronous = EXTRA", ())
            return
        (foreign_keys,), (synchronous,) = [await self.query(f"PRAGMA {p}", ()) for p in ("foreign_keys", "synchronous")]
        if not foreign_keys or synchronous < 2:
            raise Refusal(
                "the connection needs PRAGMA foreign_keys = ON and PRAGMA synchronous = EXTRA, which SQLite cannot "
                "change inside a transaction: run them after connecting, and only then set autocommit = False"
            )

    async def enter(self, lease: BaseLease) -> None:
        await self.query("INSERT INTO fence_claim (resource, token, holder) VALUES (%s, %s, %s)", claim(lease))

    async def mark(self, resource: str) -> int | None:
        sql = "SELECT coalesce((SELECT token FROM fence_high_water WHERE resource = %s), least) FROM fence_settings"
        with suppress(Exception):  # must not hide the rejection
            return int((await self.query(sql, (resource,)))[0])
        return None

    async def outcome(self) -> Outcome:
        # A claim cannot be committed.
        return "open" if await self.query("SELECT 1 FROM fence_claim", ()) else "unknown"

    async def leave(self) -> None:
        await self.query("DELETE FROM fence_claim", ())
