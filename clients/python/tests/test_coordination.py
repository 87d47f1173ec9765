"""The recipes for leader election and for several resources. python_test.go provides the cluster."""

import queue
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import highwater
import highwater.testing
from events import PATIENCE
from pages import run_blocks

client = highwater.Client(timeout=60)
recipes = run_blocks("recipes.md", "def lead(", "def hold_all(", client=client)


class Recipes(unittest.TestCase):
    def test_one_instance_leads_at_a_time_and_can_be_found(self):
        terms, resigned = queue.Queue(), set()

        def instance(address):
            def work(lease):
                terms.put((address, lease.token))
                while address not in resigned:
                    lease.lost.wait(0.01)
                    lease.check()

            recipes["lead"](address, work)

        self.assertIsNone(recipes["find_leader"]())
        with ThreadPoolExecutor() as pool:
            try:
                instances = [pool.submit(instance, address) for address in ("a:80", "b:80")]
                first, first_token = terms.get(timeout=PATIENCE)
                self.assertEqual((recipes["find_leader"](), terms.qsize()), (first, 0))
                subprocess.run(["highwater", "revoke", "leaders/billing"], check=True, capture_output=True)
                second, second_token = terms.get(timeout=PATIENCE)
                self.assertEqual(recipes["find_leader"](), second)
                self.assertGreater(second_token, first_token)
                resigned.add(second)
                self.assertEqual(terms.get(timeout=PATIENCE)[0], first, "a leader that lost its lease must queue again")
            finally:
                resigned.update(("a:80", "b:80"))
        for each in instances:
            each.result()
        self.assertIsNone(recipes["find_leader"]())

    def test_an_evicted_leader_campaigns_again(self):
        work = mock.Mock(side_effect=[highwater.Evicted("a newer token ended the session"), "second term"])
        self.assertEqual(recipes["lead"]("a:80", work), "second term")

    def test_the_work_does_not_start_if_a_lease_was_lost_during_a_later_wait(self):
        memory = highwater.testing.Client()

        def hold(name, wait):
            if name == "pair/b":
                memory.revoke("pair/a")
            return memory.hold(name, wait=wait)

        hold_all = run_blocks("recipes.md", "def hold_all(", client=mock.Mock(hold=hold))["hold_all"]
        with self.assertRaises(highwater.LeaseLost), hold_all("pair/a", "pair/b"):
            self.fail("hold_all started the work without pair/a, want LeaseLost")

    def test_a_wait_that_runs_out_releases_the_other_resources(self):
        with client.hold("pair/b"), self.assertRaises(highwater.LeaseHeld):
            recipes["hold_all"]("pair/b", "pair/a", wait=0).__enter__()
        self.assertIsNone(client.get("pair/a"))
