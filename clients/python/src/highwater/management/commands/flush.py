"""Django's flush, which on a test database also empties guarded tables and forgets their marks."""

from typing import Any

from django.core.management.commands import flush
from django.db import connections, transaction

from ...django._testdb import is_test_database, suspended


class Command(flush.Command):
    def handle(self, **options: Any) -> Any:
        connection = connections[options["database"]]
        if not is_test_database(connection):
            return super().handle(**options)
        with transaction.atomic(connection.alias), suspended(connection, forget_marks=True):
            return super().handle(**options)
