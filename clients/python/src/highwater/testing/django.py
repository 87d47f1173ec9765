"""Lets tests write to guarded tables without a token.

For Django's fixtures and its flush command to work on those tables, add "highwater" to INSTALLED_APPS.
"""

from collections.abc import Iterator

from django.db import connections, transaction

from .._errors import BadRequest
from .._scope import scope
from ..django._testdb import is_test_database, suspended

__all__ = ["unguarded"]


@scope
def unguarded(using: str = "default") -> Iterator[None]:
    """Run the block in transaction.atomic(using), with no token needed. Raises BadRequest outside a test database."""
    connection = connections[using]
    if not is_test_database(connection):
        raise BadRequest(f"using must name a database that Django's test runner created, and {using!r} does not")
    with transaction.atomic(using), suspended(connection):
        yield
