"""These tests look for writes without a token, including those that the guard allows."""

import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from unittest import mock
from urllib.parse import quote

from django.core.management import CommandError
from django.db import connection
from django.db.models.signals import pre_save
from django.test import TransactionTestCase

import highwater.testing
from shop.models import Invoice
from shop.tests import amount, bill


@contextmanager
def traced() -> Iterator[None]:
    """Fail unless the block commits a write, and each of its writes has a token."""
    # The URL names only the test database. The host and user come from PGHOST and libpq's other variables.
    command = ["highwater", "fence", "trace", "postgres:///" + quote(connection.settings_dict["NAME"]), "--yes"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8") as trace:
        assert trace.stdout
        output = ""
        try:
            for line in trace.stdout:
                if line.startswith("ready"):
                    break
                output += line
            else:
                raise AssertionError(f"the trace did not start:\n{output}")
            yield
        finally:
            trace.terminate()
            output += trace.stdout.read()
    if trace.returncode != 0:
        raise AssertionError(f"the trace exited with {trace.returncode}:\n{output}")


class TraceTests(TransactionTestCase):
    """A trace counts only committed writes, so these tests cannot use TestCase, which rolls every write back."""

    fixtures = ["invoices"]

    def setUp(self) -> None:
        self.leases = highwater.testing.Client()
        self.enterContext(mock.patch("highwater.Client", return_value=self.leases))

    def test_an_ordinary_run_writes_only_with_a_token(self) -> None:
        with traced():
            bill(5)

    def test_a_run_that_loses_its_lease_writes_only_with_a_token(self) -> None:
        def successor_bills() -> None:
            self.leases.revoke("invoices/B-1042")
            bill(7)

        # With --pause, the worker reads stdin after it has taken the lease. Let its successor bill at that moment.
        self.enterContext(mock.patch("sys.stdin", readline=successor_bills))
        with traced(), self.assertRaisesRegex(CommandError, "stale token"):
            bill(5, "--pause")

    def test_an_evicted_run_writes_only_with_a_token(self) -> None:
        def successor_bills() -> None:
            with closing(connection), highwater.django.fenced(self.leases.take_over("invoices/B-1042")):
                Invoice.objects.filter(pk="B-1042").update(amount=107)

        def stall(sender: type[Invoice], **details: object) -> None:
            with ThreadPoolExecutor() as other:  # each thread has its own connection
                other.submit(successor_bills).result()

        # Stall the worker when it saves the invoice, which is inside its fenced transaction.
        pre_save.connect(stall, sender=Invoice)
        self.addCleanup(pre_save.disconnect, stall, sender=Invoice)
        with traced(), self.assertRaisesRegex(CommandError, "evicts it"):
            bill(5)
        self.assertEqual(amount(), 107)

    def test_a_write_after_the_fenced_block_is_found(self) -> None:
        with self.assertRaisesRegex(AssertionError, "no token: update on public.shop_invoice"), traced():
            bill(5)
            Invoice.objects.update(note="billed")
