"""The seal request of the HTTP guard, `highwater fence proxy`."""

import http.client
import json
from contextlib import closing
from urllib.parse import SplitResult, quote, urlsplit

from .._errors import BadRequest, GuardBusy, HighwaterError, StaleToken, Unavailable
from . import seal_attempt
from .lease import BaseLease

PATH = "/.highwater/fence/seal"
TIMEOUT = 60.0  # seconds; long, because the proxy responds to a seal only after older requests have finished


def seal_url(target: str) -> SplitResult:
    try:
        url = urlsplit(target)
        if url.hostname and url.port != 0 and "@" not in url.netloc and target.isprintable() and " " not in target:
            return url
    except ValueError:
        pass
    raise BadRequest("seal must be a URL like http://127.0.0.1:8080, without a user name or password")


def seal(url: SplitResult, lease: BaseLease) -> None:
    resource, token, origin = lease.resource, lease.token, f"{url.scheme}://{url.netloc}"
    headers: dict[str, str | bytes] = {
        "Fencing-Token": str(token), "Fencing-Resource": quote(resource, safe=""),
        "Fencing-Holder": lease.holder.encode(), "Fencing-Sole-Resource": "true",
    }
    connect = http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection
    seal_attempt.extend(TIMEOUT)
    try:
        with closing(connect(url.netloc, timeout=seal_attempt.time_left())) as connection:
            connection.connect()
            with seal_attempt.using(connection.sock.fileno):
                connection.request("POST", PATH, headers=headers)
                response = connection.getresponse()
                body = response.read(65536)
    except (OSError, http.client.HTTPException) as error:
        raise Unavailable(f"cannot seal {resource!r} at {origin}: {error}") from error
    if response.status == 204:
        return
    try:
        problem = json.loads(body)
        code, detail = problem["type"].removeprefix("urn:highwater:problem:"), problem.get("detail", problem["title"])
    except (ValueError, LookupError, TypeError, AttributeError):
        code, detail = "", f"the HTTP {response.status} response is not from a Highwater proxy"
    message = f"cannot seal {resource!r} with token {token} at {origin}: {detail}"
    if code in ("stale-token", "token-conflict"):
        raise StaleToken(message, resource=resource, token=token, high_water=problem.get("high_water", token))
    if code in ("draining", "too-busy"):
        raise GuardBusy(message, resource=resource, token=token, retry_after_ms=problem.get("retry_after_ms", 1000))
    raise HighwaterError(message)
