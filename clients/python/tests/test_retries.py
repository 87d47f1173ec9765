"""The vectors of the retry policy, on a fake clock, and the size of batches."""

import json
import math
import random
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from highwater._transport import api
from highwater._transport.health import Health
from highwater._transport.http import Attempt, retry_after
from highwater._transport.key import Key
from highwater._transport.policy import Schedule, Verdict
from simulation import response

DAY = 86400
VECTORS = json.loads((Path(__file__).absolute().parents[2] / "testdata/retries.json").read_text())


def seconds(fields, name):
    return fields.get(name, 0) / 1000


def verdict(fields):
    return Verdict(fields["outcome"], seconds(fields, "retry_after"), fields.get("position", 0))


def run(health, call, began):
    """Return the call's attempts, its result and the time of its end."""
    now, timeout = began, math.inf if call["timeout"] is None else seconds(call, "timeout")
    if call["kind"] == "write" and not health.admit(now, seconds(call, "queued"), timeout):
        return [], "not-applied", now
    schedule = Schedule(health, now, call["kind"], timeout, seconds(call, "patience"))
    schedule.waiters = call.get("waiters", 0)
    sent, arrivals = [], [(math.inf,)]
    while not schedule.over:
        # Rounding keeps simultaneous events simultaneous.
        end, arrival, due = (round(each, 9) for each in (began + timeout, arrivals[0][0], schedule.due))
        if (now := min(end, arrival, due)) == end:
            break
        if now == arrival:
            _, plan, reply = arrivals.pop(0)
            if reply["outcome"] in ("success", "decided"):
                schedule.settled(now, plan)
                return sent, "settled", now
            schedule.failed(now, plan, verdict(reply))
        elif plan := schedule.start(now):
            sent.append(plan)
            if step := call["script"][:plan.number][-1]:
                arrivals.append((round(now + step[1] / 1000, 9), plan, VECTORS["responses"][step[0]]))
                arrivals.sort(key=lambda each: each[0])
    schedule.give_up(now)
    return sent, "refused" if schedule.refused else "unknown" if schedule.in_doubt else "not-applied", now


class Vectors(unittest.TestCase):
    def test_calls_follow_the_policy(self):
        self.assertTrue(VECTORS["cases"])
        for case in VECTORS["cases"]:
            health, now = Health(case["endpoints"], lambda: case.get("random", 0)), 0
            health.resize(case["endpoints"] + case.get("more_addresses", 0))
            for index, want in enumerate(case["calls"]):
                with self.subTest(case["name"], call=index):
                    began = now + seconds(want, "after")
                    sent, result, now = run(health, want, began)
                    self.assertEqual([plan.endpoint for plan in sent], [endpoint for _, endpoint in want["sent"]])
                    for plan, (ms, _) in zip(sent, want["sent"]):
                        self.assertAlmostEqual(1000 * (plan.sent - began), ms, delta=1)
                    self.assertEqual(result, want["result"])
                    self.assertAlmostEqual(1000 * (now - began), want["ends"], delta=1)

    def test_responses_are_classified(self):
        key_file = Path(self.enterContext(tempfile.TemporaryDirectory()), "key")
        key_file.write_text("secret")
        for name, want in VECTORS["responses"].items():
            if "status" in want:
                pool = mock.Mock(api_key=Key("", key_file if want.get("key_file") else None))
                attempt = Attempt(pool, api.allocate("ids", 1), 0, lambda _: None)
                attempt._finish(response(want["status"], want.get("body"), want.get("headers")))
                self.assertEqual(vars(attempt.result()), vars(verdict(want)) | {"error": mock.ANY}, name)

    def test_any_retry_after_is_within_a_day(self):
        choose = random.Random(1).choice
        junk = [b"0", b"-1", b"9" * 20, b"9" * 400, b"9" * 5000, b"\xb2", b",", b":", b"1.2.3.4", b"+", b"nan", b""]

        def date():
            words = b"Tue, 01 Dec 2026 10:00:07 GMT".split()[:choose([1, 5, 6, 6])]
            return b" ".join(choose([word, word, choose(junk)]) for word in words).strip()

        for _ in range(1000):
            headers = {"Retry-After": date(), "Date": date()}
            self.assertTrue(0 <= retry_after(response(429, None, headers)) <= DAY, headers)


class Batches(unittest.TestCase):
    def test_renewals_and_releases_fit_16_kib(self):
        for name in "a", '"' * 512, "🔒" * 128:
            grants = [api.Grant(name, "holder", 10**15 - 1 - i, DAY, 0) for i in range(1000)]
            split = api.batches(grants, lambda grant: grant)
            self.assertEqual(sum(split, []), grants)
            for request in api.renew, api.release:
                sizes = [len(request(batch).content()) for batch in split]
                self.assertTrue(8192 < max(sizes) <= 16384, sizes)
