"""Support for Django's tests and data migrations. Add `"palisade.django"` to `INSTALLED_APPS`.

While tests run, Django can then load fixtures into protected tables and empty those tables, and a fence ends with its
transaction even under `TestCase`. Outside tests, the app only lets `AlterField` fill in a default.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from django.core.management.commands.loaddata import Command as LoadData
from django.db import DEFAULT_DB_ALIAS, connections, transaction
from django.db.backends.base.creation import BaseDatabaseCreation
from django.db.backends.base.operations import BaseDatabaseOperations
from django.db.backends.base.schema import BaseDatabaseSchemaEditor

from ._fence_at.for_django import wrap, wrap_new_connections

__all__ = ["unfenced"]

_TABLES = ("palisade_floor", "palisade_operation", "palisade_cluster")


@contextmanager
def unfenced(using: str = DEFAULT_DB_ALIAS) -> Iterator[None]:
    """Lets a `with` block write protected tables without a lock, as a data migration or the set-up of a test must.

    On PostgreSQL, the block is a transaction, and the role must own the tables. On MySQL, the account must be the one
    that has applied `palisade sql`. The block does not exclude the holders of any lock.

    Args:
        using: The alias of the database.
    """
    connection = connections[using]
    if connection.vendor == "postgresql":
        with transaction.atomic(using), connection.cursor() as cursor:
            cursor.execute(
                "SELECT current_setting('palisade.unfenced', true), set_config('palisade.unfenced', 'on', true)"
            )
            before = cursor.fetchone()[0]
            yield
            # An outer transaction continues. A rollback restores the setting too.
            if not connection.needs_rollback:
                cursor.execute("SELECT set_config('palisade.unfenced', %s, true)", [before or ""])
    elif connection.vendor == "mysql":
        connection.ensure_connection()
        # Django's cursor would refuse the last statement in a transaction that has failed.
        with connection.connection.cursor() as cursor:
            cursor.execute("SELECT @palisade_unfenced")
            before = cursor.fetchone()[0]
            try:
                cursor.execute("SET @palisade_unfenced = 1")
                yield
            finally:
                cursor.execute("SET @palisade_unfenced = %s", [before])
    else:
        yield


def _is_testing() -> bool:
    """Every test runner calls `setup_test_environment`, which has no public trace."""
    return hasattr(getattr(sys.modules.get("django.test.utils"), "_TestState", None), "saved_data")


def _unfence(kind: type, name: str, alias_of: Callable[[Any], str]) -> None:
    method = getattr(kind, name)

    @functools.wraps(method)
    def replacement(self: object, *arguments: object, **options: object) -> object:
        if not _is_testing():
            return method(self, *arguments, **options)
        with unfenced(alias_of(self)):
            return method(self, *arguments, **options)

    setattr(kind, name, replacement)


def _flush(operations: Any, statements: list[str], flush: Any = BaseDatabaseOperations.execute_sql_flush) -> None:
    """The next test may have a new cluster, so the floors are deleted with the data."""
    if _is_testing():
        existing = operations.connection.introspection.table_names()
        statements = [*statements, *(f"DELETE FROM {table} WHERE 1 = 1" for table in _TABLES if table in existing)]
    flush(operations, statements)


def _alter_field(editor: Any, *arguments: Any, _alter: Any = BaseDatabaseSchemaEditor.alter_field, **named: Any) -> Any:
    """When a field stops being nullable, Django updates its rows, and a migration cannot wrap that statement.

    The other statements get no transaction, because a backend may build an index concurrently.
    """

    def around(execute: Callable[..., object], statement: object, *rest: object) -> object:
        with unfenced(editor.connection.alias) if str(statement).startswith("UPDATE") else nullcontext():
            return execute(statement, *rest)

    with editor.connection.execute_wrapper(around):
        return _alter(editor, *arguments, **named)


BaseDatabaseOperations.execute_sql_flush = _flush
_unfence(BaseDatabaseOperations, "execute_sql_flush", lambda it: it.connection.alias)
_unfence(BaseDatabaseCreation, "deserialize_db_from_string", lambda it: it.connection.alias)
_unfence(LoadData, "loaddata", lambda it: it.using)
BaseDatabaseSchemaEditor.alter_field = _alter_field
wrap_new_connections()
for _connection in connections.all(initialized_only=True):
    wrap(_connection)
