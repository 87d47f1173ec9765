"""When and where the attempts of a call are sent. It does no I/O and reads no clock. Times are in seconds.

A port of client/internal/policy/call.go. clients/writing-a-client.md states the rules, and
clients/testdata/retries.json defines them.
"""

import math
from dataclasses import dataclass
from typing import Literal

from .health import Health

# The usual time after which a silent attempt is hedged: it stays open while another attempt goes to the next endpoint.
HEDGE_DELAY = 0.5
MIN_DELAY = 0.1  # the shortest that a delay gets when it is scaled down to fit a short timeout
LONG_HEDGE_DELAY, MAX_HEDGE_DELAY = 4.0, 8.0
# The bounds of the backoff after each round, in which every endpoint is tried once. The first round has no backoff.
MIN_BACKOFF, MAX_BACKOFF = 0.025, 1.0
# During a failover, nodes send a Retry-After of NODE_RETRY_AFTER. A call whose timeout is below SHORT_TIMEOUT cannot
# afford that delay, and retries sooner.
SHORT_TIMEOUT, NODE_RETRY_AFTER = 4.0, 1.0
# The longest Retry-After that a waiting acquire or a release obeys. After a longer pause, the acquire could lose its
# position in the queue, and the release could run out of time for a retry.
BRIEF_RETRY_AFTER = 4.0
# The smallest cluster that the client assumes. One or two configured endpoints may be load balancers with more nodes
# behind them.
MIN_NODES = 3
# How long a call keeps retrying after 401 responses, if its API key may still be accepted: by another node, or once the
# key's file has been replaced.
KEY_GRACE = 10.0

# The kind of a call. The withdrawal of an acquire counts as a release.
Kind = Literal["read", "write", "wait", "renewal", "release"]

Outcome = Literal[
    "decided",  # a refusal, such as lease-held, that is the outcome of the whole call, earlier attempts included
    "rejected",  # a refusal that a retry would not change, such as a bad request
    "denied",  # a 403: the API key lacks a permission, so a retry is useless
    "key-unknown",  # a 401 from one node; another node may know the API key
    "key-refused",  # a 401 for an API key from a file, which may since have been replaced
    "busy",  # a limit of the node or of the cluster is reached
    "unavailable",  # another attempt may succeed
    "unknown",  # the attempt may have been applied, or may yet be
    "queued",  # a waiting acquire is still in the queue, and must be resent
]


@dataclass
class Verdict:
    """What an unsuccessful attempt proves."""

    outcome: Outcome
    retry_after: float = 0
    position: int = 0  # the position in the queue, if the outcome is "queued"


@dataclass(eq=False)
class Plan:
    """The number, endpoint, start time and reason of one attempt."""

    number: int  # counted from 1
    endpoint: int
    sent: float
    # Whether an earlier attempt failed or got no response. False for a first attempt, and for a wait's routine repeat.
    retry: bool = False
    hedge: bool = False  # whether the previous attempt is still open, without a response
    reconnect: bool = False  # prefer a new connection: behind a TCP balancer, the idle ones may lead to a failed node


def refresh_interval(waiters: int) -> float:
    """Return the time after which a waiting acquire is refreshed, which means sent to the same node again.

    A wait is repeated because a frozen node looks like a long wait. Each refresh is a write, so the interval grows with
    the number of waiters.
    """
    return min(max(0.005 * waiters, 1), 30)


def next_backoff(backoff: float) -> float:
    return min(max(2 * backoff, MIN_BACKOFF), MAX_BACKOFF)


class Schedule:
    """Decides when and where the attempts of one call are sent, but sends nothing itself.

    The code that sends them calls `start` whenever the time `due` has come. It reports a success or a final refusal to
    `settled`, and any other result to `failed`. If `settled` is never called, that code calls `give_up` once `over` is
    true or the application has stopped waiting.

    `patience` is a longer delay before a second, concurrent attempt, for a call that is costly to execute twice.
    """

    def __init__(self, health: Health, now: float, kind: Kind, timeout: float, patience: float = 0) -> None:
        self.waiters = 0  # how many of the client's acquires are waiting at the cluster; failover.py keeps this current
        self.due = now  # when the next attempt starts, or math.inf
        self.ended_in_doubt = False  # whether an attempt that has ended may have been applied
        self.refused = False  # whether the call fails now with its latest error, without awaiting its open attempts
        self._health = health
        self._kind = kind
        self._timeout = timeout
        self._patience = patience
        self._began = now
        self._newest = Plan(0, health.preferred, now)
        self._open: list[Plan] = []
        self._fail_over = False  # the next attempt goes to the next endpoint
        self._avoided = False  # whether this call has failed over, so that the endpoint that responds becomes preferred
        # This group of fields tracks the failures since the call began, or since a node last confirmed
        # that the waiting acquire is queued.
        self._since = now
        self._failovers = 0
        self._refusals = 0  # the number of too-busy responses and 401s
        self._refusers: set[int] = set()  # the endpoints that have sent a 401
        self._old_key_until = 0  # attempts up to this number began before the first 401, perhaps with an old API key
        self._backoff = 0.0
        self._retry_after = 0.0  # the longest Retry-After in the current pass over the endpoints
        self._brief = False  # whether this pass over the endpoints saw a Retry-After of at most BRIEF_RETRY_AFTER

    @property
    def over(self) -> bool:
        """Whether the call has failed."""
        return self.refused or not self._open and self.due == math.inf

    @property
    def in_doubt(self) -> bool:
        """Whether some attempt may have been applied, or may yet be."""
        return self._kind != "read" and (self.ended_in_doubt or bool(self._open))

    def start(self, now: float) -> Plan | None:
        """Return the attempt to send now, or None if it is postponed. Set `due` to the time of the next `start`."""
        health, plan = self._health.current(now), Plan(self._newest.number + 1, self._newest.endpoint, now)
        hopeless = self._kind == "write" and self._timeout - (now - self._began) < health.sustained
        if self._fail_over:
            health.avoid(plan.endpoint)
            self._avoided, plan.retry, plan.hedge = True, True, self._newest in self._open
            if plan.hedge and (hopeless or self._throttled(now) and now < self._newest.sent + LONG_HEDGE_DELAY):
                self._fail_over_in(now, MIN_DELAY)
                return None
            self._failovers += 1
            plan.endpoint, plan.reconnect = (plan.endpoint + 1) % health.endpoints, self._failovers >= health.listed
        self._newest = plan
        self._open.append(plan)
        if self._kind == "write":
            health.wrote(now, hopeless)
        if self._kind == "wait" and plan.number == 1:
            self._refresh_in(now, min(refresh_interval(self.waiters), self._share(8)))
        else:
            self._fail_over_in(now, self._hedge_delay(now))
        return plan

    def settled(self, now: float, plan: Plan) -> None:
        """End the call, because an attempt has succeeded or has received a final refusal."""
        if self._avoided:
            self._health.preferred = plan.endpoint % self._health.endpoints
        if self._kind not in ("read", "wait"):
            self._health.sample(now, plan.sent)
        self._health.refund()

    def failed(self, now: float, plan: Plan, verdict: Verdict) -> None:
        """Record an attempt that got neither a success nor a final refusal, and schedule the next attempt, if any."""
        self._open.remove(plan)
        outcome, newest_open = verdict.outcome, self._newest in self._open
        self.ended_in_doubt |= outcome in ("unknown", "queued")
        self._retry_after = max(self._retry_after, verdict.retry_after)
        self._brief |= verdict.retry_after <= BRIEF_RETRY_AFTER
        if outcome == "busy":
            self._refusals += 1
        elif outcome in ("key-unknown", "key-refused"):
            self._refusers.add(plan.endpoint)
            if plan.number > self._old_key_until:
                self._refusals += 1
            self._old_key_until = self._old_key_until or self._newest.number

        if self._is_final(now, outcome):
            self.due = math.inf
            # End a read, or a waiting acquire whose API key was refused, without awaiting its other open attempts. A
            # read has no outcome to learn, and a waiter without a valid API key could not renew its lease.
            blames_key = outcome in ("denied", "key-unknown", "key-refused")
            self.refused = self._kind == "read" or (self._kind == "wait" and blames_key)
        elif outcome == "queued":
            self._refresh_in(now, refresh_interval(max(verdict.position, self.waiters)) if newest_open else MIN_BACKOFF)
        elif plan is not self._newest:
            pass  # a newer attempt has already been sent, so this failure starts none
        elif (self._failovers + 1) % self._health.endpoints:
            self._fail_over_in(now, 0)
        else:
            self._fail_over_in(now, self._pause(now))
            self._retry_after, self._brief, self._backoff = 0, False, next_backoff(self._backoff)

    def give_up(self, now: float) -> None:
        """End a call that got no final response, and charge its extra attempts to the client's retry budget."""
        self._health.charge(now, self._failovers)

    def _hedge_delay(self, now: float) -> float:
        # Send a second, concurrent attempt after at most an eighth of the timeout. That leaves time for several
        # attempts, which are needed because a load balancer may pick the failed node more than once.
        delay = min(max(HEDGE_DELAY, (now - self._since) / 2), LONG_HEDGE_DELAY, self._share(8))
        if self._reached_majority():
            delay = min(LONG_HEDGE_DELAY, self._share(3))
        # The delay grows with the measured latency, which is normally the recent peak of the response time. A renewal
        # or a waiting acquire uses `sustained` instead, which rises only if responses stay slow. One slow response then
        # does not delay its failover.
        latency = self._health.sustained if self._kind in ("renewal", "wait") else self._health.latency
        if self._newest.number == 1 and self._kind not in ("read", "wait") and self._health.recheck(now):
            latency = 0
        return min(max(delay, self._patience, min(2 * latency, MAX_HEDGE_DELAY)), self._share(2))

    def _reached_majority(self) -> bool:
        """Report whether every endpoint has been tried, and most configured endpoints have an open attempt.

        Any majority of a working cluster includes a healthy node, so further attempts would gain little. This is false
        with one or two configured endpoints, which may be load balancers.
        """
        listed = self._health.listed
        reached = {plan.endpoint for plan in self._open if plan.endpoint < listed}
        return listed >= MIN_NODES and self._failovers + 1 >= self._health.endpoints and 2 * len(reached) > listed

    def _is_final(self, now: float, outcome: Outcome) -> bool:
        """Report whether no attempt should follow one with this outcome."""
        waits, endpoints = self._kind == "wait", self._health.endpoints
        if outcome == "busy":
            # Retry a busy response if another attempt may have been applied, to learn its outcome. A waiting acquire
            # also tries the other nodes, because the limit on waits is per node.
            return not self.in_doubt and (not waits or self._refusals >= max(endpoints, MIN_NODES))
        if outcome in ("key-unknown", "key-refused"):
            # Whether every endpoint has had an attempt since the first 401. The first 401 itself does not count,
            # because an API key from a file is read again after it, and may have changed.
            tried_all = self._refusals > endpoints
            # If only a minority of the endpoints has sent a 401, keep trying. The others may accept the API key, but be
            # unable to respond while they elect a leader.
            minority = 2 * len(self._refusers) < endpoints
            awaits_file = outcome == "key-refused" and waits and self.in_doubt
            may_be_queued = waits and any(plan.endpoint not in self._refusers for plan in self._open)
            in_grace = (minority or awaits_file or may_be_queued) and now - self._since < KEY_GRACE
            return tried_all and not in_grace
        return outcome in ("rejected", "denied")

    def _pause(self, now: float) -> float:
        """Return the pause before the endpoints are tried again, after each has failed."""
        random = self._health.random()
        limit = min(self._share(8), 3600) * (1 - random / 4)
        backoff = MAX_BACKOFF * (0.5 + random) if self._throttled(now) else min(self._backoff * (0.5 + random), limit)
        brief = self._brief or self._kind in ("wait", "release")
        asked = min(self._retry_after, BRIEF_RETRY_AFTER if brief else math.inf) * (1 + random / 4)
        if self._kind == "renewal" or self._timeout < SHORT_TIMEOUT and self._retry_after <= NODE_RETRY_AFTER:
            asked = min(asked, limit)
        return max(backoff, asked)

    def _throttled(self, now: float) -> bool:
        return self._health.current(now).budget == 0 and self._kind in ("read", "write")

    def _share(self, n: int) -> float:
        """Return one nth of the timeout."""
        return max(self._timeout / n, MIN_DELAY)

    def _fail_over_in(self, now: float, delay: float) -> None:
        self.due, self._fail_over = now + delay, True
        if self._failovers + 1 >= self._health.endpoints and self.due >= self._began + self._timeout:
            self.due = math.inf

    def _refresh_in(self, now: float, delay: float) -> None:
        """Schedule a waiting acquire to be resent to the same node after `delay`.

        A working node then ends the previous attempt with the outcome "queued", so silence reveals a frozen node.
        """
        self.due, self._fail_over = now + delay, False
        self._since, self._failovers, self._refusals, self._backoff, self._retry_after = self.due, 0, 0, 0, 0
        self._old_key_until, self._brief = 0, False
        self._refusers.clear()
