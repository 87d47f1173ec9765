"""Classifies SQL statements by their text."""

import re

_VERB = re.compile(r"(?:[\s(]|/\*(?!M?!).*?\*/|--[^\n]*\n)*+(\w*)", re.DOTALL)
_COMMITS = set("""alter analyze begin check commit create drop flush grant lock optimize rename repair revoke start
    truncate""".split())
_TEMPORARY = re.compile(r"\s+(or\s+replace\s+)?temporary\b")


def commits_on_mysql(sql: str) -> bool:
    """Report whether a statement commits the open transaction, as DDL does even if it fails."""
    verb = _VERB.match(start := text(sql[:2000]))
    return bool(verb and verb[1] in _COMMITS and not _TEMPORARY.match(start, verb.end()))


def text(sql: str | bytes | bytearray) -> str:
    return (sql if isinstance(sql, str) else bytes(sql).decode(errors="replace")).lower()
