"""`fence_at` for a connection of psycopg 2 or 3, whose cursors then pass the fences."""

from __future__ import annotations

import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, suppress
from functools import lru_cache, partial
from typing import Any
from weakref import WeakKeyDictionary

from .._records import Fence
from . import scopes
from .statements import Frame, framed, is_in_transaction, needs_fence, postgres_frame, text_of
from .target import Target, autocommit_on, takeover, too_early, translated

# Threads and tasks can share a connection in autocommit mode. Their statements must not join a write's transaction.
_mutexes: WeakKeyDictionary[Any, Any] = WeakKeyDictionary()
_BROKEN = 4
# A tracer can make a cursor class for each connection.
_CLASSES_KEPT = 64


class PsycopgTarget(Target):
    passes_fences = True

    def __init__(self, value: Any) -> None:
        self.place = self._connection = value

    @staticmethod
    def can_reconnect(value: Any) -> bool:
        return not value.closed

    def borrowed_driver(self) -> Any:
        return self._connection

    def _install(self, mutex: object, subclass: Callable[[type], type]) -> Any:
        """Returns the connection's mutex."""
        connection = self._connection
        mutex = _mutexes.setdefault(connection, mutex)
        # Some connection classes of psycopg2 have a cursor class of their own, but no factory.
        factory = connection.cursor_factory or type(connection.cursor())
        if not hasattr(factory, "passes_fences"):
            connection.cursor_factory = subclass(factory)
        return mutex

    def _check_idle(self) -> None:
        if self._connection.info.transaction_status != _BROKEN and is_in_transaction(self._connection):
            raise too_early()

    def take_over(self, fences: list[Fence], cluster: str) -> None:
        connection = self._connection
        with self._install(threading.RLock(), _passing_cursor):
            self._check_idle()
            with autocommit_on(connection), _outside_transaction(connection):
                for fence in fences:
                    _run(connection, *takeover(fence, cluster, "postgresql"))


class AsyncPsycopgTarget(PsycopgTarget):
    @staticmethod
    def is_async(value: object) -> bool:
        return True

    async def take_over_async(self, fences: list[Fence], cluster: str) -> None:
        import asyncio

        connection = self._connection
        async with self._install(asyncio.Lock(), _passing_async_cursor):
            self._check_idle()
            autocommit = connection.autocommit
            try:
                await connection.set_autocommit(True)
                for fence in fences:
                    await _run_async(connection, *takeover(fence, cluster, "postgresql"))
            finally:
                with suppress(Exception):
                    await connection.set_autocommit(autocommit)


def _run(connection: Any, statement: str, parameters: tuple[object, ...] = ()) -> None:
    """Uses the driver's plain cursor, and prepares nothing, which pgbouncer may not support."""
    if hasattr(connection, "pgconn"):
        with sys.modules["psycopg"].Cursor(connection) as cursor:
            cursor.execute(statement, parameters, prepare=False)
    else:
        with closing(sys.modules["psycopg2.extensions"].cursor(connection)) as cursor:
            cursor.execute(statement, parameters)


async def _run_async(connection: Any, statement: str, parameters: tuple[object, ...]) -> None:
    async with sys.modules["psycopg"].AsyncCursor(connection) as cursor:
        await cursor.execute(statement, parameters, prepare=False)


def _is_autocommit(connection: Any) -> bool:
    """Whether the next statement would commit by itself."""
    if connection.autocommit and not is_in_transaction(connection) and not hasattr(connection, "pgconn"):
        # Inside `with connection`, psycopg2 begins a transaction even in autocommit mode.
        _run(connection, "SELECT")
    # The statements of a pipeline are one transaction until its next sync.
    is_pipeline = hasattr(connection, "pgconn") and connection.pgconn.pipeline_status
    return bool(connection.autocommit) and not is_in_transaction(connection) and not is_pipeline


@contextmanager
def _outside_transaction(connection: Any) -> Iterator[None]:
    if hasattr(connection, "pgconn") or _is_autocommit(connection):
        yield
        return
    # psycopg2 does not notice a COMMIT statement, and so does not begin another transaction.
    _run(connection, "COMMIT")
    try:
        yield
    finally:
        with suppress(Exception):
            _run(connection, "BEGIN")
            connection.rollback()


def _frame(connection: Any, arguments: tuple[object, ...], options: dict[str, object]) -> Frame:
    """The frame for a call of a cursor, which is empty if the call needs no fence."""
    if blocks := scopes.current(connection):
        query = arguments[0] if arguments else options.get("query") or options.get("statement") or options.get("sql")
        if needs_fence(statement := text_of(query, connection)):
            return postgres_frame(blocks, statement, _is_autocommit(connection))
    return Frame([], [], [])


@lru_cache(_CLASSES_KEPT)
def _passing_cursor(base: Any) -> type:
    def passing(name: str) -> Callable[..., Any]:
        def method(cursor: Any, /, *arguments: Any, **options: Any) -> Any:
            connection, call = cursor.connection, partial(getattr(base, name), cursor, *arguments, **options)
            with _mutexes[connection]:
                # These two get no statement, and so count as writes.
                frame = _frame(connection, (None,) if name in ("copy_from", "callproc") else arguments, options)
                return framed(frame, partial(_run, connection), call) if frame.before else call()

        return method

    @contextmanager
    def copy(cursor: Any, /, *arguments: Any, **options: Any) -> Iterator[Any]:
        connection = cursor.connection
        with _mutexes[connection], ExitStack() as stack:
            if (frame := _frame(connection, arguments, options)).after:
                stack.enter_context(connection.transaction())
            with translated():
                for statement in frame.before[-1:]:
                    _run(connection, *statement)
            yield stack.enter_context(base.copy(cursor, *arguments, **options))

    methods = {name: passing(name) for name in ("execute", "executemany", "copy_from", "copy_expert", "callproc")}
    own = {name: method for name, method in {**methods, "copy": copy}.items() if hasattr(base, name)}
    return type(base.__name__, (base,), {**own, "passes_fences": True})


@asynccontextmanager
async def _passing_async(
    connection: Any, arguments: tuple[object, ...], options: dict[str, object]
) -> AsyncIterator[None]:
    async with _mutexes[connection]:
        frame = _frame(connection, arguments, options)
        try:
            with translated():
                for statement in frame.before:
                    await _run_async(connection, *statement)
            yield
            for statement in frame.after:
                await _run_async(connection, *statement)
        except BaseException:
            with suppress(Exception):
                for statement in frame.after_error:
                    await _run_async(connection, *statement)
            raise


@lru_cache(_CLASSES_KEPT)
def _passing_async_cursor(base: Any) -> type:
    def passing(name: str) -> Callable[..., Any]:
        async def method(cursor: Any, /, *arguments: Any, **options: Any) -> Any:
            async with _passing_async(cursor.connection, arguments, options):
                return await getattr(base, name)(cursor, *arguments, **options)

        return method

    @asynccontextmanager
    async def copy(cursor: Any, /, *arguments: Any, **options: Any) -> AsyncIterator[Any]:
        around = _passing_async(cursor.connection, arguments, options)
        async with around, base.copy(cursor, *arguments, **options) as stream:
            yield stream

    own = {"execute": passing("execute"), "executemany": passing("executemany"), "copy": copy}
    return type(base.__name__, (base,), {**own, "passes_fences": True})
