"""Connection settings, from arguments or the CLI's environment variables."""

import os
import re
import ssl
import unicodedata
from collections.abc import Iterable
from pathlib import Path
from typing import Any, TypeAlias
from urllib.parse import urlsplit

from ._errors import BadRequest

File: TypeAlias = str | os.PathLike[str]


def endpoints(value: str | Iterable[str] | None) -> list[str]:
    if value is None:
        value = os.environ.get("HIGHWATER_ENDPOINTS") or "http://127.0.0.1:8400"
    if not isinstance(value, str):
        value = ",".join(map(str, value)) if isinstance(value, Iterable) else str(value)
    urls = [_base_url(entry) for entry in re.findall(r"[^\s,\ufeff]+", value)]
    if not urls:
        raise BadRequest("endpoints must name at least one URL like http://127.0.0.1:8400")
    return urls


def _base_url(endpoint: str) -> str:
    if "@" in endpoint:
        raise BadRequest("endpoints must not contain a user name or password")
    try:
        url = urlsplit(endpoint)
        valid = url.scheme in ("http", "https") and url.hostname and ascii_host(url.hostname) and url.port != 0
    except ValueError:
        valid = False
    if not valid or not endpoint.isprintable() or re.search("[?#]", endpoint) or url.path.strip("/") == "v1":
        raise BadRequest(f"endpoints must be base URLs like http://127.0.0.1:8400, not {endpoint!r}")
    return url.scheme + endpoint[len(url.scheme):].rstrip("/")  # with the scheme in lower case


def ascii_host(host: str) -> str:
    """Encode a name as IDNA 2008 does. Python's older codec would turn "faß.de" into another host, "fass.de"."""
    labels = unicodedata.normalize("NFC", host).split(".")
    return ".".join(
        f"xn--{label.encode('punycode').decode()}" if re.search("[ßς\u200c\u200d]", label) else label
        for label in labels
    ).encode("idna").decode()


class TLS:
    """An SSLContext that can be pickled: the receiving process reads the files again."""

    def __init__(self, urls: list[str], ca: File | None, cert: File | None, key: File | None) -> None:
        self.__setstate__((urls, _path(ca, "CA"), _path(cert, "CERT"), _path(key, "KEY")))

    def __getstate__(self) -> tuple[Any, ...]:
        return self._arguments

    def __setstate__(self, arguments: tuple[Any, ...]) -> None:
        self._arguments = arguments
        self.context = _context(*arguments)


def _path(file: File | None, variable: str) -> Path | None:
    file = file or os.environ.get(f"HIGHWATER_TLS_{variable}")
    return Path(file).absolute() if file else None


def _context(urls: list[str], ca: Path | None, cert: Path | None, key: Path | None) -> ssl.SSLContext:
    if bool(cert) != bool(key):
        raise BadRequest("tls_cert and tls_key must be set together")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["http/1.1"])
    if ca:
        try:
            # Ignoring non-ASCII bytes drops the byte order marks of concatenated files.
            context.load_verify_locations(cadata=ca.read_text("ascii", "ignore"))
        except (OSError, ValueError) as error:
            raise BadRequest(f"tls_ca must be a readable PEM file: {error}") from None
    elif any(url.startswith("https:") for url in urls):
        context.load_default_certs()
    if cert:
        try:
            context.load_cert_chain(cert, key, password="")
        except OSError as error:
            raise BadRequest(f"tls_cert and tls_key must be matching, unencrypted PEM files: {error}") from None
    return context
