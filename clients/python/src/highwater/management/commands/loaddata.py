"""Django's loaddata, which on a test database also fills guarded tables."""

from typing import Any

from django.core.management.commands import loaddata
from django.db import connections

from ...django._testdb import is_test_database, suspended


class Command(loaddata.Command):
    def loaddata(self, fixture_labels: Any) -> Any:
        connection = connections[self.using]
        if not is_test_database(connection):
            return super().loaddata(fixture_labels)
        with suspended(connection):
            return super().loaddata(fixture_labels)
