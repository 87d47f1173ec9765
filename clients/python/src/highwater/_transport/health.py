"""What the calls of one client have learned about its cluster. A port of client/internal/policy/cluster.go."""

import math
from collections.abc import Callable
from typing import Self

SLOW_RESPONSE = 0.25  # the latency from which a response counts as slow
# The size of the client's retry budget. A call that fails takes one unit for each attempt after its first, and a call
# that gets a final response returns one unit. While the budget is empty, reads and ordinary writes are retried more
# slowly.
FULL_BUDGET = 10
MEMORY = 30.0  # the seconds for which the measured latency and the used retry budget are kept without an update
# The seconds between writes that are sent although they will probably time out, to notice a recovery.
PROBE_INTERVAL = 0.5
# For how many seconds after the last write the measured latency is trusted. After that, the client no longer refuses a
# write because of a slowdown that may have ended.
STALE_AFTER = 4.0


class Health:
    """The preferred endpoint, the latency and the retry budget, which a client's calls share.

    This class reads no clock: every `now` is in seconds since an arbitrary origin. `random` returns numbers in [0, 1).
    """

    def __init__(self, endpoints: int, random: Callable[[], float]) -> None:
        # The number of endpoints that the user listed, which come first. Any further endpoints are other addresses of
        # their names, perhaps of one load balancer.
        self.listed = endpoints
        self.endpoints = endpoints
        self.random = random
        self.preferred = 0  # the endpoint at which calls begin
        self.latency = 0.0  # a recent peak of the response time
        # The latency during a lasting slowdown, and otherwise zero. A slowdown counts as lasting once a write that
        # began after a slow response is slow too. A leader election does not cause that, because it delays only the
        # writes that are already in flight.
        self.sustained = 0.0
        self.budget = FULL_BUDGET
        self._last_write = 0.0  # when an attempt of a write last began
        # When the client last sent a write that would probably miss its deadline, to find out whether the cluster is
        # fast again. It is reset once that write, or a later call, gets a final response.
        self._last_probe = -math.inf
        self._slow_since = math.inf  # when responses became slow, or when `recheck` last returned True
        self._sampled = 0.0
        self._charged = 0.0

    def current(self, now: float) -> Self:
        """Forget the latency and refill the retry budget if they have not been updated for MEMORY, and return self."""
        if now >= self._sampled + MEMORY:
            self.latency, self.sustained, self._slow_since = 0, 0, math.inf
        if now >= self._charged + MEMORY:
            self.budget = FULL_BUDGET
        return self

    def resize(self, endpoints: int) -> None:
        """Set the number of endpoints. A call in progress may still name an endpoint that is gone."""
        self.endpoints, self.preferred = endpoints, self.preferred % endpoints

    def avoid(self, endpoint: int) -> None:
        if self.preferred == endpoint:
            self.preferred = (endpoint + 1) % self.endpoints

    def admit(self, now: float, queued: float, left: float) -> bool:
        """Report whether a write is worth sending.

        The write has waited `queued` seconds in the client, and has `left` seconds to finish.
        """
        if left < min(queued, 2 * self.current(now).latency):
            return False
        if left < self.sustained and now - max(self._last_write, self._sampled) >= STALE_AFTER:
            self.sustained = 0
        return left >= self.sustained or now - self._last_probe >= PROBE_INTERVAL

    def wrote(self, now: float, hopeless: bool) -> None:
        """Record that an attempt of a write begins.

        `hopeless` means that the write has less time left than responses are taking. Such a write is sent only as a
        probe of whether the cluster is fast again, and postpones the next probe. Other writes do not count as probes,
        because they may be slow just because they are large.
        """
        self._last_write = now
        if hopeless:
            self._last_probe = now

    def recheck(self, now: float) -> bool:
        """Report whether the next call should ignore the high latency, and try another endpoint early.

        That shows whether only the preferred endpoint is slow. During a slowdown, this is true once per MEMORY.
        """
        if due := now >= self._slow_since + MEMORY:
            self._slow_since = now
        return due

    def sample(self, now: float, sent: float) -> None:
        """Update the measured latency with an attempt that began at `sent` and has just got a final response."""
        self.current(now)
        self._sampled, took = now, now - sent
        if sent >= self._last_probe:
            self._last_probe = -math.inf
        if took < SLOW_RESPONSE:
            self.latency, self.sustained, self._slow_since = took, 0, math.inf
            return
        if sent >= self._slow_since:
            self.sustained = min(took, self.latency)
        self.latency, self._slow_since = max(took, (3 * self.latency + took) / 4), min(self._slow_since, now)

    def refund(self) -> None:
        self.budget = min(self.budget + 1, FULL_BUDGET)

    def charge(self, now: float, attempts: int) -> None:
        self.budget, self._charged = max(self.current(now).budget - attempts, 0), now
