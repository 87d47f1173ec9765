"""These tests run with the guard on, and need no cluster."""

from io import StringIO
from unittest import mock

from django.core.management import CommandError, call_command
from django.db import DatabaseError, transaction
from django.test import TestCase, TransactionTestCase

import highwater.testing
from shop.models import Invoice


def bill(fee: int, *flags: str) -> None:
    call_command("bill", "B-1042", fee, "--ttl=60", *flags, stdout=StringIO())


def amount() -> int:
    return int(Invoice.objects.get(pk="B-1042").amount)


class BillingTests(TestCase):
    fixtures = ["invoices"]

    def setUp(self) -> None:
        self.leases = highwater.testing.Client()
        self.enterContext(mock.patch("highwater.Client", return_value=self.leases))

    def test_billing_adds_the_fee_and_releases_the_lease(self) -> None:
        bill(5)
        self.assertEqual(amount(), 105)
        self.assertIsNone(self.leases.get("invoices/B-1042"))

    def test_a_late_write_is_rejected(self) -> None:
        def rival_writes() -> None:
            with highwater.django.fenced(self.leases.take_over("invoices/B-1042")):
                Invoice.objects.filter(pk="B-1042").update(amount=107)

        # With --pause, the worker reads stdin after it has taken the lease. Let the rival write at that moment.
        with mock.patch("sys.stdin", readline=rival_writes), self.assertRaisesRegex(CommandError, "stale token"):
            bill(5, "--pause")
        self.assertEqual(amount(), 107)

    def test_an_earlier_holder_cannot_write_after_the_billing(self) -> None:
        with self.leases.hold("invoices/B-1042") as earlier:
            pass
        bill(7)
        with self.assertRaises(highwater.StaleToken), highwater.django.fenced(earlier):
            Invoice.objects.filter(pk="B-1042").update(amount=105)
        self.assertEqual(amount(), 107)

    def test_a_write_outside_a_fenced_block_fails(self) -> None:
        bill(5)
        with self.assertRaisesRegex(DatabaseError, "fence unclaimed"), transaction.atomic():
            Invoice.objects.update(amount=0)

    def test_editing_the_note_needs_no_lease(self) -> None:
        self.client.post("/invoices/B-1042", {"note": "urgent"})
        self.assertEqual(Invoice.objects.get().note, "urgent")


class CommitTests(TransactionTestCase):
    """Each test creates the same invoice, which works because the flush between them also removes the marks."""

    def setUp(self) -> None:
        Invoice.objects.create(pk="B-1042", amount=100)
        self.enterContext(mock.patch("highwater.Client", highwater.testing.Client))

    def test_fees_add_up(self) -> None:
        bill(5)
        bill(7)
        self.assertEqual(amount(), 112)

    def test_a_write_outside_a_fenced_block_fails(self) -> None:
        bill(5)
        with self.assertRaisesRegex(DatabaseError, "fence unclaimed"):
            Invoice.objects.update(amount=0)
