"""Connection settings, from arguments or the CLI's environment variables."""

import os
import re
import unicodedata
from collections.abc import Iterable
from urllib.parse import urlsplit

from .._errors import BadRequest

type File = str | os.PathLike[str]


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
