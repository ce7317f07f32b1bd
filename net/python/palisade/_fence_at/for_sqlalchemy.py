"""`fence_at` for SQLAlchemy, blocking or async. Listeners on the engine pass the fences."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import closing, nullcontext, suppress
from functools import partial
from importlib import import_module
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from .._records import Fence
from .._runtime import after_fork
from . import scopes
from .scopes import Scope
from .statements import framed, is_in_transaction, mysql_frame, needs_fence, postgres_frame
from .target import Target, autocommit_on, checked_vendor, takeover, too_early

_BLOCKING = frozenset(("Engine", "Connection", "Session", "scoped_session", "sessionmaker"))
_ASYNC = frozenset(("AsyncEngine", "AsyncConnection", "AsyncSession", "async_scoped_session", "async_sessionmaker"))
_MARKS = {"numeric_dollar": "$1", "qmark": "?"}
# Keys in the `info` of a connection and of a session.
_BEGAN, _SCOPES, _EXPIRED = "palisade.began", "palisade.scopes", "palisade.expired"

_mutex = threading.Lock()
_dialects: WeakSet[Any] = WeakSet()
# The scopes of the session that uses a connection. They also apply on other threads, as FastAPI needs.
_of_session: WeakKeyDictionary[Any, list[Scope]] = WeakKeyDictionary()


def _is(value: object, names: frozenset[str] | set[str]) -> bool:
    return any(kind.__name__ in names for kind in type(value).__mro__)


class AlchemyTarget(Target):
    def __init__(self, value: Any) -> None:
        self._is_async = self.is_async(value)
        is_factory = _is(value, {"sessionmaker", "async_sessionmaker"})
        value = value() if callable(value) else value
        for name in ("sync_session", "sync_connection", "sync_engine"):
            value = getattr(value, name, value)
        is_session = hasattr(value, "get_bind")
        self._session = value if is_session and not is_factory else None
        try:
            self._bind = value.get_bind() if is_session else value
        except import_module("sqlalchemy.exc").UnboundExecutionError:
            raise TypeError("the session has no default engine; hint: pass the engine of the protected table") from None
        # The engines that `execution_options` returns share their dialect.
        self.place = dialect = self._bind.dialect
        self._vendor = checked_vendor(dialect.name)
        self.passes_fences = self._vendor != "sqlite"
        if self.passes_fences:
            _listen(self._bind.engine)

    @staticmethod
    def accepts(value: object) -> bool:
        return _is(value, _BLOCKING | _ASYNC)

    @staticmethod
    def is_async(value: object) -> bool:
        return _is(value, _ASYNC)

    def take_over(self, fences: list[Fence], cluster: str) -> None:
        is_engine, on_postgres = self._bind is self._bind.engine, self._vendor == "postgresql"
        if (self._session and self._session.in_transaction()) or (not is_engine and self._bind.in_transaction()):
            raise too_early()
        with self._bind.connect() if is_engine else nullcontext(self._bind) as connection:
            driver = connection.connection.dbapi_connection
            if is_engine and on_postgres:
                # A listener of the pool may have begun a transaction, for example to set the time zone.
                driver.commit()
            with autocommit_on(driver) if on_postgres else nullcontext():
                try:
                    for fence in fences:
                        _execute(connection, *takeover(fence, cluster, self._vendor))
                    if self._vendor == "sqlite":
                        connection.commit()
                finally:
                    with suppress(Exception):
                        connection.rollback()

    def borrowed_driver(self) -> Any:
        return None if self._bind is self._bind.engine else self._bind.connection.dbapi_connection

    def forget_reads(self, since: int) -> None:
        """Another holder may have changed the objects that the session has kept."""
        if (session := self._session) and session.info.get(_EXPIRED, 0) < since:
            session.info[_EXPIRED] = since
            # In a re-entered lock, the outer block may have changes that are not flushed yet.
            changed = session.dirty
            for kept in [it for it in session.identity_map.values() if it not in changed]:
                session.expire(kept)

    async def take_over_async(self, fences: list[Fence], cluster: str) -> None:
        if self._is_async:
            await import_module("sqlalchemy.util").greenlet_spawn(self.take_over, fences, cluster)
        elif self._vendor == "sqlite":
            # A connection can belong to its thread, and so can a database in memory.
            self.take_over(fences, cluster)
        else:
            await super().take_over_async(fences, cluster)

    def begin(self, scope: Scope) -> None:
        if (session := self._session) is None:
            return
        if _SCOPES not in session.info:
            import_module("sqlalchemy.event").listen(session, "after_begin", _bind_connection)
        own = session.info.setdefault(_SCOPES, [])
        own[:] = [*scopes.still_open(own), scope]


def _execute(connection: Any, statement: str, parameters: tuple[object, ...]) -> None:
    named = {f"p{number}": value for number, value in enumerate(parameters)}
    connection.execute(import_module("sqlalchemy").text(statement % tuple(f":{name}" for name in named)), named)


def _listen(engine: Any) -> None:
    if engine.dialect in _dialects:
        return
    event = import_module("sqlalchemy.event")
    # The listeners of an engine reach the engines that are derived from it, but not the other way around.
    while hasattr(engine, "_proxied"):
        engine = engine._proxied
    with _mutex:
        if engine.dialect not in _dialects:
            for name in ("begin", "begin_twophase"):
                event.listen(engine, name, _note_beginning)
            for name in ("do_execute", "do_executemany", "do_execute_no_params"):
                event.listen(engine, name, _passing(name))
            _dialects.add(engine.dialect)


def _note_beginning(connection: Any, *_: object) -> None:
    connection.info[_BEGAN] = scopes.tick()


def _bind_connection(session: Any, _: object, connection: Any) -> None:
    _of_session[connection] = session.info[_SCOPES]


def _passing(name: str) -> Callable[..., bool]:
    def execute(cursor: Any, statement: str, *rest: Any) -> bool:
        """Returns whether it has run the statement."""
        if (context := rest[-1]) is None:
            return False
        connection, dialect = context.root_connection, context.dialect
        blocks = scopes.current(dialect)
        blocks += [it for it in _of_session.get(connection, ()) if it.place is dialect and it.is_open]
        if not blocks:
            return False
        pooled, on_mysql = connection.connection, checked_vendor(dialect.name) == "mysql"
        is_autocommit = (
            not on_mysql and pooled.dbapi_connection.autocommit and not is_in_transaction(pooled.driver_connection)
        )
        is_early = connection.info.get(_BEGAN, 0) < max(scope.since for scope in blocks)
        # Even in autocommit mode, a session keeps the objects that it has loaded.
        if is_early and connection.in_transaction():
            raise too_early()
        if not needs_fence(statement, on_mysql):
            return False

        def run(own: str, parameters: tuple[object, ...]) -> None:
            with closing(pooled.cursor()) as other:
                other.execute(own.replace("%s", _MARKS.get(dialect.paramstyle, "%s")), parameters)

        if on_mysql and context.execution_options.get("stream_results") and "RETURNING" in statement.upper():
            raise RuntimeError("cannot stream the result of a fenced write on MySQL; hint: turn stream_results off")
        frame = mysql_frame(blocks) if on_mysql else postgres_frame(blocks, statement, is_autocommit)
        framed(frame, run, partial(getattr(dialect, name), cursor, statement, *rest))
        return True

    return execute


def _forget_parent() -> None:
    global _mutex
    _mutex = threading.Lock()


after_fork(_forget_parent)
