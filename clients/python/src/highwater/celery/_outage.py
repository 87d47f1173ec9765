"""Keeps an outage of the cluster from occupying a worker, whose other tasks may need no lease."""

import threading
import time
from weakref import WeakKeyDictionary

from .._client import Client
from .._errors import HighwaterError, Unavailable
from ._runs import LONGEST_DELAY

# For how many seconds the cluster is assumed to be down after a request has timed out. It exceeds the longest time for
# which a job is postponed, so the outage is still remembered when that job is tried again.
_MEMORY = 2 * LONGEST_DELAY


class Outage:
    """After a request has timed out, jobs are postponed at once, while a thread finds out when the cluster responds."""

    def __init__(self) -> None:
        self._until = 0.0
        self._probe: threading.Thread | None = None

    def suspect(self, client: Client, resource: str) -> None:
        """Assume after a timeout that the cluster is down, and start a thread that checks whether it responds.

        A seal can also time out on its database. The cluster then responds to the check, which ends the assumption.
        """
        self._until = time.monotonic() + _MEMORY
        self.continues(client, resource)

    def continues(self, client: Client, resource: str) -> bool:
        if time.monotonic() >= self._until:
            return False
        if not (self._probe and self._probe.is_alive()):
            self._probe = threading.Thread(target=self._ask, args=(client, resource), daemon=True)
            self._probe.start()
        return True

    def _ask(self, client: Client, resource: str) -> None:
        try:
            client.get(resource)
        except HighwaterError as error:
            self._until = time.monotonic() + _MEMORY if isinstance(error, Unavailable) else 0
        else:
            self._until = 0


outages: WeakKeyDictionary[Client, Outage] = WeakKeyDictionary()
