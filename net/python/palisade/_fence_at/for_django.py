"""`fence_at` for Django. A wrapper around the statements of each connection passes the fences.

Django's `TestCase` runs a whole test in one transaction. What production would run as separate transactions therefore
gets no commit here, but loses its fences in the same places.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, nullcontext
from functools import partial
from importlib import import_module
from typing import Any

from .._records import Fence
from . import scopes
from .for_sqlite import SqliteTarget, insert_takeovers
from .statements import Frame, framed, is_in_transaction, mysql_frame, needs_fence, postgres_frame, text_of
from .target import Target, autocommit_on, checked_vendor, takeover, too_early

_IN_TRANSACTION = 2
_FORGET = """SELECT set_config(concat('palisade.keys_', to_hex(hashtext(schemaname)), part), '', true),
    set_config('idle_in_transaction_session_timeout', NULL, true)
FROM pg_tables, unnest(ARRAY['', '_all']) part WHERE tablename = 'palisade_floor'"""
_SAVEPOINT = Frame(
    [("SAVEPOINT palisade", ())], [("RELEASE SAVEPOINT palisade", ())], [("ROLLBACK TO SAVEPOINT palisade", ())]
)


class DjangoTarget(Target):
    def __init__(self, value: Any) -> None:
        self.place = self._alias = value.alias
        self._vendor = checked_vendor(value.vendor)
        self._on_mysql, self.passes_fences = self._vendor == "mysql", self._vendor != "sqlite"
        wrap_new_connections()

    def take_over(self, fences: list[Fence], cluster: str) -> None:
        # Each thread has its own connection.
        connection = import_module("django.db").connections[self._alias]
        if connection.in_atomic_block and _production_transaction(connection) is not None:
            raise too_early(". With ATOMIC_REQUESTS, decorate the view with transaction.non_atomic_requests")
        connection.ensure_connection()
        wrap(connection)
        try:
            with connection.wrap_database_errors:
                (self._raise_floors if connection.in_atomic_block else self._commit)(connection, fences, cluster)
        except Exception:
            # Outside a request, nothing else would replace a broken connection.
            if not connection.in_atomic_block and not connection.is_usable():
                connection.close()
            raise

    def _commit(self, connection: Any, fences: list[Fence], cluster: str) -> None:
        if self._vendor == "sqlite":
            SqliteTarget(connection.connection).take_over(fences, cluster)
            return
        if not self._on_mysql and not connection.get_autocommit() and is_in_transaction(connection.connection):
            raise too_early()
        with nullcontext() if self._on_mysql else autocommit_on(connection.connection):
            _prepare_session(connection)
            for fence in fences:
                _run(connection, *takeover(fence, cluster, self._vendor))

    def _raise_floors(self, connection: Any, fences: list[Fence], cluster: str) -> None:
        connection.validate_no_broken_transaction()
        if self._vendor == "sqlite":
            insert_takeovers(connection.connection, fences, cluster)
            return
        _prepare_session(connection)
        connection.palisade_passed_in = object()
        call = f"{'CALL' if self._on_mysql else 'SELECT'} palisade_raise_floor(%s, %s)"
        run = partial(_run, connection)
        framed(_SAVEPOINT, run, lambda: [run(call, (str(fence), cluster)) for fence in fences])

    async def take_over_async(self, fences: list[Fence], cluster: str) -> None:
        """Uses the thread on which Django runs the queries of this task."""
        await import_module("asgiref.sync").sync_to_async(self.take_over)(fences, cluster)


def wrap_new_connections() -> None:
    import_module("django.db.backends.signals").connection_created.connect(wrap)


def wrap(connection: Any, **_: object) -> None:
    # Django's own `execute_wrapper` removes the last entry when its block ends.
    if _around_statement not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _around_statement)


def _prepare_session(connection: Any) -> None:
    """A backend can prepare its session for each cursor. django-tenants sets the search path there."""
    connection.cursor().close()


def _run(connection: Any, statement: str, parameters: tuple[object, ...] = ()) -> None:
    """Bypasses the wrappers, and is not counted by `assertNumQueries`."""
    with closing(connection.connection.cursor()) as cursor:
        cursor.execute(statement, parameters or None)


def _production_transaction(connection: Any) -> object:
    """Identifies the outermost `atomic` block that is not part of a `TestCase`, or returns None."""
    blocks = connection.atomic_blocks
    # The outermost block has no savepoint.
    for block, savepoint in zip(
        blocks, [None] * (len(blocks) - len(connection.savepoint_ids)) + connection.savepoint_ids
    ):
        if not block._from_testcase:
            return block, savepoint
    return None


def _forget_ended_transaction(connection: Any, will_pass_fence: bool) -> None:
    transaction = _production_transaction(connection) or object()
    has_ended = getattr(connection, "palisade_passed_in", None) not in (None, transaction)
    if has_ended and connection.connection.info.transaction_status == _IN_TRANSACTION:
        _run(connection, _FORGET)
        connection.palisade_passed_in = None
    if will_pass_fence:
        connection.palisade_passed_in = transaction


def _around_statement(
    execute: Callable[..., object], query: object, parameters: object, many: bool, context: dict[str, Any]
) -> object:
    connection = context["connection"]
    blocks, on_mysql = scopes.current(connection.alias), connection.vendor == "mysql"
    is_in_test = connection.in_atomic_block and connection.atomic_blocks and connection.atomic_blocks[0]._from_testcase
    if not (blocks or is_in_test):
        return execute(query, parameters, many, context)
    statement = text_of(query, connection.connection)
    is_fenced = bool(blocks) and needs_fence(statement, on_mysql)
    if is_in_test and connection.vendor == "postgresql":
        _forget_ended_transaction(connection, is_fenced or "palisade_" in statement)
    if not is_fenced:
        return execute(query, parameters, many, context)
    connection.validate_no_broken_transaction()
    if on_mysql:
        frame = mysql_frame(blocks)
    else:
        is_autocommit = connection.get_autocommit() and not is_in_transaction(connection.connection)
        frame = postgres_frame(blocks, statement, is_autocommit)
    with connection.wrap_database_errors:
        return framed(frame, partial(_run, connection), partial(execute, query, parameters, many, context))
