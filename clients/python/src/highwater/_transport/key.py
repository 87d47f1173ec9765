"""The API key or token that requests present."""

import codecs
import contextlib
import os
import re
from pathlib import Path

from .._errors import BadRequest
from .._system.native import now
from .settings import File

MAX_AGE = 1.0  # the seconds for which an API key is used without reading its file again
MAX_SIZE = 64 << 10


class Key:
    """The API key that requests present: a fixed string, or the last valid content of a file."""

    def __init__(self, api_key: str | None, api_key_file: File | None) -> None:
        if api_key and api_key_file:
            raise BadRequest("api_key and api_key_file must not both be set")
        field = "api_key_file"
        if api_key is None and not api_key_file:
            api_key = os.environ.get("HIGHWATER_API_KEY", "")
            if not api_key.strip():
                field = "HIGHWATER_API_KEY_FILE"
                api_key_file = os.environ.get(field, "").strip()
        self._read_at: float | None = now()
        self.path: Path | None = None
        if api_key_file:
            try:
                # Symbolic links are not resolved, because Kubernetes replaces the file by redirecting a link.
                self.path = Path(api_key_file).absolute()
                self._value = _read(self.path)
            except (OSError, TypeError, ValueError) as error:
                # The error omits the path, in case the user has passed the API key itself as the path.
                reason = error.strerror if isinstance(error, OSError) else error
                raise BadRequest(f"{field} must name a file with an API key or a token: {reason}") from None
            return
        key = re.fullmatch(r"[\s\ufeff]*([!-~]*)\s*", api_key) if isinstance(api_key, str) else None
        if key is None:
            raise BadRequest("api_key must be an ASCII string without spaces or control characters")
        self._value = key[1]

    def current(self) -> str:
        """Return the API key, or "" for none. While its file is unreadable, empty or invalid, keep the previous key."""
        read_at = self._read_at
        if self.path and (read_at is None or not 0 <= now() - read_at < MAX_AGE):
            self._read_at = now()
            with contextlib.suppress(OSError, ValueError):
                if self.path.is_file():  # read only a regular file, because a pipe would block
                    self._value = _read(self.path)
        return self._value

    def expire(self) -> None:
        """Make the next request read the file."""
        self._read_at = None


def _read(path: Path) -> str:
    with path.open("rb") as file:
        data = file.read(MAX_SIZE + 1)
    text = data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8", "replace")
    key = re.sub(r"""^(["'])(.*)\1$""", r"\2", text.lstrip("\ufeff").strip())
    if len(data) > MAX_SIZE or not re.fullmatch("[!-~]+", key):
        raise ValueError("the file must have one line of ASCII without spaces, of at most 64 KiB")
    return key
