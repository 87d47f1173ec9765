"""Counts the requests and results of clients whose cluster is slow, full or silent."""

import asyncio
import math
import unittest
from asyncio import sleep
from unittest import mock

import highwater
from highwater._system.native import now
from simulation import ENDPOINTS, Nodes, hold, never, refusal, response, simulated

DAY_MS = 86_400_000


def track(call):
    """Start a call. The task returns its result's name and the time of its end."""
    async def run():
        try:
            await call
        except highwater.HighwaterError as error:
            return type(error).__name__, now()
        return "ok", now()

    return asyncio.create_task(run())


async def results(calls):
    return {result for result, _ in await asyncio.gather(*calls)}


def queue():
    """Return a node at which each attempt of a wait ends the previous one."""
    attempts = []

    def wait(_):
        if attempts and not attempts[-1].done():
            attempts[-1].set_result(refusal(409, "lease-held", reason="wait-again", queue_position=1))
        attempts.append(never())
        return attempts[-1]

    return wait


class Pacing(unittest.TestCase):
    @simulated
    async def test_a_turn_of_the_loop_starts_few_waits(self):
        nodes, batches = Nodes(never), []
        async with nodes.client() as client:
            calls = [track(hold(client, f"r{i}", wait=math.inf)) for i in range(32)]
            while sum(batches) < len(calls):
                await sleep(0)
                batches.append(len(nodes.requests) - sum(batches))
            nodes.script = lambda _: sleep(0, refusal(409, "lease-held"))
        self.assertEqual(max(batches), 4)
        self.assertEqual([each.name for each in nodes.requests[:32]], [f"r{i}" for i in range(32)])
        self.assertEqual(await results(calls), {"ClientClosed"})


class Calls(unittest.TestCase):
    async def offer(self, rate, served, want):
        """A write takes 1.2 s for 20 s, as it does when fsync takes 0.6 s."""
        nodes, calls = Nodes(lambda _: sleep(1.2 if now() < 20 else 0.005)), []
        client = nodes.client(timeout=4)
        while now() < 26:
            calls += [track(client.next("ids")) for _ in range(rate // 10)]
            await sleep(0.1)
        self.assertEqual([await results(calls), await results(calls[-rate:])], [want, {"ok"}])
        late = [result for result, at in await asyncio.gather(*calls) if 8 <= at < 20]
        self.assertGreaterEqual(late.count("ok"), 12 * served)
        self.assertLessEqual(len(nodes.requests), 1.1 * len(calls))

    @simulated
    async def test_a_slow_disk_serves_70_calls_a_second(self):
        await self.offer(70, 68, {"ok"})

    @simulated
    async def test_calls_beyond_the_capacity_fail_unsent(self):
        await self.offer(200, 100, {"ok", "Unavailable"})

    @simulated
    async def test_hedging_stops_after_a_slow_response(self):
        nodes = Nodes(lambda _: sleep(3))
        client = nodes.client()
        for _ in range(10):
            await client.next("ids")
        self.assertEqual(len(nodes.requests), 12)

    @simulated
    async def test_attempts_that_no_node_can_still_respond_to_are_closed(self):
        nodes = Nodes(never)
        self.assertEqual(await results([track(nodes.client(timeout=120).next("ids"))]), {"OutcomeUnknown"})
        self.assertLessEqual(nodes.most_open, 7)

    @simulated
    async def test_acquires_that_are_cancelled_in_the_queue_send_nothing(self):
        nodes = Nodes(lambda _: sleep(0.1))
        async with nodes.client() as client:
            calls = [track(hold(client, f"r{i}")) for i in range(100)]
            await sleep(0.01)
        self.assertEqual(await results(calls), {"ClientClosed"})
        self.assertEqual(len({each.name for each in nodes.requests if each.op == "acquire"}), 32)

    @simulated
    async def test_retry_after_of_a_node_or_a_proxy_is_obeyed_with_jitter(self):
        headers = {"Retry-After": "4"}
        for reply in refusal(503, "no-leader", headers, applied="no"), response(429, None, headers):
            nodes, began = Nodes(lambda _: sleep(0, reply)), now()
            calls = [track(nodes.client(ENDPOINTS[:1]).next("ids")) for _ in range(20)]
            self.assertEqual((await results(calls), len(nodes.requests)), ({"Unavailable"}, 3 * 20))
            self.assertGreaterEqual(nodes.requests[20].at - began, 4)
            self.assertGreaterEqual(nodes.requests[39].at - nodes.requests[20].at, 0.5)


class Holders(unittest.TestCase):
    @simulated
    async def test_2000_leases_are_renewed_and_released_on_64_connections(self):
        nodes = Nodes(lambda _: sleep(0.06 if now() < 5 else 3))
        client = nodes.client()
        with self.assertNoLogs("highwater"):
            self.assertEqual(await results([track(hold(client, f"r{i}", until=20)) for i in range(2000)]), {"ok"})
        releases = [each.body.get("operations", [each]) for each in nodes.requests if each.op == "release"]
        self.assertEqual(sum(map(len, releases)), 2000)
        self.assertLessEqual(nodes.most_open, 64)

    @simulated
    async def test_stalled_calls_leave_file_descriptors_for_renewals_and_releases(self):
        nodes = Nodes(lambda request: never() if request.name.startswith("stalled") else sleep(0.005))
        with mock.patch("resource.getrlimit", lambda _: (256, 256)), self.assertNoLogs("highwater"):
            async with nodes.client(timeout=60) as client, client.hold("held", ttl=8):
                for i in range(100):
                    track(hold(client, f"stalled{i}", wait=math.inf))
                    track(client.next("stalled"))
                await sleep(30)
        self.assertLessEqual(nodes.most_open, 192)

    @simulated
    async def test_a_renewal_is_not_abandoned_while_it_can_save_the_lease(self):
        delays = iter([4.5])
        nodes = Nodes(lambda request: sleep(next(delays, 100) if request.op == "renew" else 0.005))
        self.assertEqual(await results([track(hold(nodes.client(), ttl=8, until=8))]), {"ok"})

    @simulated
    async def test_closing_ends_a_batch_of_first_renewals(self):
        nodes = Nodes(lambda request: sleep({"acquire": 0.4, "renew": 100, "release": 0}[request.op]))
        async with nodes.client() as client:
            calls = [track(hold(client, f"r{i}", ttl=1)) for i in range(30)]
            await sleep(0.7)
            self.assertEqual(len(nodes.open), 17)
        self.assertEqual((await results(calls), nodes.open), ({"ClientClosed"}, set()))


class Waits(unittest.TestCase):
    @simulated
    async def test_a_full_node_is_skipped(self):
        for full, want in (ENDPOINTS[:1], "ok"), (ENDPOINTS, "TooBusy"):
            nodes = Nodes(lambda request: sleep(0, refusal(429, "too-busy") if request.endpoint in full else None))
            self.assertEqual(await results([track(hold(nodes.client(), wait=20))]), {want})

    @simulated
    async def test_a_place_expires_soon_after_a_refresh_is_due(self):
        nodes = Nodes(queue())
        async with nodes.client() as client:
            track(hold(client, wait=math.inf))
            await sleep(2.5)
            self.assertEqual([each.body["wait_ms"] for each in nodes.requests], [7000, DAY_MS, 7000])

    @simulated
    async def test_a_waiter_whose_place_expired_returns_through_an_overload(self):
        replies = iter([refusal(409, "lease-held"), *[refusal(429, "too-busy")] * 9])
        nodes = Nodes(lambda _: sleep(0, next(replies, None)))
        await hold(nodes.client(), wait=60)
        self.assertNotEqual(nodes.requests[0].key, nodes.requests[10].key)

    @simulated
    async def test_a_waiter_whose_token_has_expired_fails_at_its_next_refresh(self):
        wait = queue()
        nodes = Nodes(lambda request: wait(request) if now() < 2.5 else sleep(0, refusal(401, "unauthenticated")))
        result, at = await track(hold(nodes.client(), wait=math.inf))
        self.assertEqual((result, round(at), nodes.open), ("Unauthenticated", 3, set()))


class Events(unittest.TestCase):
    def listen(self, nodes):
        client, events = nodes.client(), []
        client._runtime().events.emit = events.append
        return client, events

    @simulated
    async def test_retries_hedges_and_failovers_are_reported(self):
        steps = iter([(0, response(502)), (100, None), (0, None)])
        client, events = self.listen(Nodes(lambda _: sleep(*next(steps))))
        await client.next("ids")
        self.assertEqual([(each.kind, each.endpoint, each.cause and each.cause.code) for each in events], [
            ("retry", ENDPOINTS[1], "outcome-unknown"), ("retry", ENDPOINTS[2], None), ("failover", ENDPOINTS[2], None),
        ])

    @simulated
    async def test_a_renewal_is_late_once_until_it_succeeds(self):
        def refuse(request):
            return sleep(0, refusal(429, "too-busy") if request.op == "renew" and not 5 < now() < 6 else None)

        client, events = self.listen(Nodes(refuse))
        await track(hold(client, ttl=8, until=60))
        self.assertEqual([each.kind for each in events], ["late-renewal", "late-renewal", "loss"])
        self.assertAlmostEqual(events[0].remaining, 4, delta=0.1)
        self.assertRegex(str(events[2].cause), "not renewed in time: too-busy")
