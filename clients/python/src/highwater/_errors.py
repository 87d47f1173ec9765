"""The errors that callers can catch."""

from typing import Any


class HighwaterError(Exception):
    """The base class of this package's errors."""

    code = "internal"
    """The API's error code, such as `lease-held`. An error that no node sends has a code of the client's own."""

    def __init__(self, message: str, /, **problem: Any) -> None:
        """Create an error with a message. The keyword arguments become `problem`."""
        super().__init__(message)
        self.problem = problem
        """The fields of the node's response, if there was one."""


class BadRequest(HighwaterError, ValueError):
    """An argument or setting is invalid. The message names it."""

    code = "bad-request"


class Refusal(BadRequest):
    """A fenced block was refused. If the block had not started, the open transaction is unchanged."""


class Unauthenticated(HighwaterError):
    """The API key is missing or unknown."""

    code = "unauthenticated"


class Forbidden(HighwaterError):
    """The API key lacks the permission."""

    code = "forbidden"


class LeaseHeld(HighwaterError):
    """The resource did not become available within the wait."""

    code = "lease-held"


class LeaseLost(HighwaterError):
    """The lease has ended or could not be renewed in time. Stop working on the resource."""

    code = "lease-lost"


class _GuardError(HighwaterError):
    @property
    def resource(self) -> str:
        """The resource whose token the transaction presented."""
        return str(self.problem.get("resource", ""))

    @property
    def token(self) -> int:
        """The token that the transaction presented."""
        return int(self.problem.get("token", 0))


class StaleToken(LeaseLost, _GuardError):
    """A guard rejected the token because another holder has taken over."""

    code = "stale-token"

    @property
    def high_water(self) -> int | None:
        """The guard's mark: the highest token that it has accepted for the resource."""
        return self.problem.get("high_water")


class Evicted(_GuardError):
    """The database ended the session of a fenced block, as it does for a newer token. The block was rolled back."""

    code = "evicted"


class GuardBusy(_GuardError):
    """Another transaction blocks the guard and could not be ended. Nothing was written; retry with the same lease."""

    code = "guard-busy"


class ClientClosed(HighwaterError):
    """The client was closed before or during the call. A request that was already sent may have been applied."""

    code = "closed"


class TooBusy(HighwaterError):
    """The cluster is at a limit. The request was not applied."""

    code = "too-busy"


class Unavailable(HighwaterError):
    """No node served the request in time. It was not applied, unless this is an OutcomeUnknown."""

    code = "no-leader"


class OutcomeUnknown(Unavailable):
    """The request, or a fenced block's commit, may have been applied. A lease granted this way expires by itself."""

    code = "outcome-unknown"


_PREFIX = "urn:highwater:problem:"
_BY_CODE: dict[str, type[HighwaterError]] = {
    kind.code: kind
    for kind in (BadRequest, Unauthenticated, Forbidden, LeaseHeld, LeaseLost, TooBusy, Unavailable, OutcomeUnknown)
}
_BY_CODE["token-unknown"] = LeaseLost


def from_problem(body: object, name: str) -> HighwaterError | None:
    """Return the error that a node reported about the named resource or sequence, or None if body is anything else."""
    if not isinstance(body, dict) or not str(body.get("type")).startswith(_PREFIX):
        return None
    code = body["type"].removeprefix(_PREFIX)
    kind = _BY_CODE.get("outcome-unknown" if body.get("applied") == "unknown" else code, HighwaterError)
    message, field = str(body.get("detail") or body.get("title") or code), str(body.get("field", ""))
    if kind is LeaseLost and "reason" in body:
        message += f" ({body['reason']})"
    if body.get("reason") in ("min-hold", "lock_delay"):
        message += f" ({int(body.get('remaining_ms', 0)) / 1000} s left)"
    if field not in message:
        message = f"{field} {message}"
    if kind is LeaseHeld and "holder" in body:
        message = f"{name!r} is held by {body['holder']!r}"
    elif name:
        message = f"{name!r}: {message}"
    error = kind(message, **body)
    if kind is HighwaterError:
        error.code = code
    return error
