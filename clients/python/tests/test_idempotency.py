"""The format of generated idempotency keys."""

import unittest
from unittest import mock

from highwater._transport import api, idempotency


class Keys(unittest.TestCase):
    def test_a_key_is_the_time_and_120_random_bits(self) -> None:
        with mock.patch.object(idempotency, "unix_ns", return_value=int("myhz0a09", 36) * 1_000_000):
            keys = {api.acquire("a", {}, 0).key for _ in range(100)}
        self.assertEqual(len(keys), 100)
        for key in keys:
            self.assertRegex(key, "^myhz0a09[0-9a-f]{30}$")
