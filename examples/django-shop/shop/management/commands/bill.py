import sys
from argparse import ArgumentParser

from django.core.management import BaseCommand, CommandError
from django.db import DataError

import highwater
from shop.models import Invoice


class Command(BaseCommand):
    help = "Add a fee to an invoice and mark it as billed, under a lease."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("invoice_id")
        parser.add_argument("fee", type=int)
        parser.add_argument("--ttl", type=float, default=5, help="Lease TTL in seconds. Default: 5.")
        parser.add_argument("--pause", action="store_true", help="Wait for Enter after taking the lease.")

    def handle(self, invoice_id: str, fee: int, ttl: float, pause: bool, **options: object) -> None:
        try:
            with highwater.Client().hold(f"invoices/{invoice_id}", ttl=ttl, wait=60) as lease:
                self.bill(lease, invoice_id, fee, pause)
        except (highwater.HighwaterError, Invoice.DoesNotExist, DataError) as error:
            raise CommandError(error) from error

    def bill(self, lease: highwater.Lease, invoice_id: str, fee: int, pause: bool) -> None:
        self.stdout.write(f"holding token {lease.token}")
        if pause:
            sys.stdin.readline()

        # The fenced block presents the token before it reads, so no earlier holder can change the amount between the
        # read and the write.
        with highwater.django.fenced(lease):
            invoice = Invoice.objects.get(pk=invoice_id)
            invoice.amount += fee
            invoice.status = "billed"
            invoice.save(update_fields=["amount", "status"])
        self.stdout.write(f"wrote amount {invoice.amount}")
