"""TLS settings that are reloaded when their files change."""

import contextlib
import os
import ssl
from pathlib import Path
from typing import Any

from .._errors import BadRequest
from .settings import File


class TLS:
    """The last valid CA bundle, and the last valid pair of certificate and key. A pickle has only their paths."""

    def __init__(self, urls: list[str], ca: File | None, cert: File | None, key: File | None) -> None:
        self.__setstate__((urls, _path(ca, "CA"), _path(cert, "CERT"), _path(key, "KEY")))

    def __getstate__(self) -> tuple[Any, ...]:
        return self._urls, self._ca, self._cert, self._key

    def __setstate__(self, arguments: tuple[list[str], Path | None, Path | None, Path | None]) -> None:
        self._urls, self._ca, self._cert, self._key = arguments
        if bool(self._cert) != bool(self._key):
            raise BadRequest("tls_cert and tls_key must be set together")
        try:
            self._bundle = self._last_read = _verified(_read(self._ca)) if self._ca else ""
        except (OSError, ValueError) as error:
            raise BadRequest(f"tls_ca must be a readable PEM file: {error}") from None
        self._loaded = self._contents()
        try:
            self._context = self._new_context()
        except OSError as error:
            raise BadRequest(f"tls_cert and tls_key must be matching, unencrypted PEM files: {error}") from None

    def current(self) -> ssl.SSLContext:
        """Read the files again, and return the context for a new connection."""
        if (text := _read_again(self._ca)) and text != self._last_read:
            self._last_read = text
            with contextlib.suppress(OSError, ValueError):
                self._bundle = _verified(text)
                # Add the new CAs to the existing context, in case building a new context fails below. That fails while
                # the certificate's or TLS key's file is invalid, because module ssl loads those only from files. A
                # context cannot drop CAs, so the old CAs stay trusted until a new context is built.
                self._context.load_verify_locations(cadata=text)
        if (contents := self._contents()) != self._loaded and None not in contents:
            with contextlib.suppress(OSError):
                self._context, self._loaded = self._new_context(), contents
        return self._context

    def _contents(self) -> tuple[str | None, ...]:
        return self._bundle, _read_again(self._cert), _read_again(self._key)

    def _new_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.set_alpn_protocols(["http/1.1"])
        if self._cert:
            context.load_cert_chain(self._cert, self._key, password="")
        if self._ca:
            context.load_verify_locations(cadata=self._bundle)
        elif any(url.startswith("https:") for url in self._urls):
            context.load_default_certs()
        return context


def _path(file: File | None, variable: str) -> Path | None:
    file = file or os.environ.get(f"HIGHWATER_TLS_{variable}")
    # Symbolic links are not resolved, because Kubernetes replaces the file by redirecting a link.
    return Path(file).absolute() if file else None


def _read(path: Path) -> str:
    return path.read_text("ascii", "ignore")  # "ignore" drops the byte order marks of concatenated files


def _read_again(path: Path | None) -> str | None:
    """Return the file's text, "" if there is no path, or None if it is unreadable or is a pipe, which would block."""
    if not path:
        return ""
    try:
        return _read(path) if path.is_file() else None
    except OSError:
        return None


def _verified(bundle: str) -> str:
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=bundle)
    return bundle
