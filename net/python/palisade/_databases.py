"""What `palisade.sql` needs from each database driver and framework: statements, and a transaction that stays fenced.

Nothing is imported from a driver until the caller has passed one of its objects. Frameworks are imported by name, so
that a user's type checker does not need them.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext, suppress
from functools import cache
from importlib import import_module
from typing import Any, TypeVar

from ._errors import Error

T = TypeVar("T")
# Yields statements with their parameters, and is sent their results.
Steps = Generator[tuple[str, Sequence[object]], Any, T]

# States of a transaction in libpq.
_IDLE, _FAILED = 0, 3
_NOT_WRITTEN = "nothing was written, because a statement in the fenced transaction failed"
# A fence check leaves a marker in SQLite, which lets the transaction write, and which a foreign key keeps from being
# committed. Inside a transaction, SQLite ignores the pragma.
FOREIGN_KEYS = "PRAGMA foreign_keys = ON"
_UNMARK = "DELETE FROM palisade_pass"
# For the ID of each psycopg connection that is in a block: what begins a checked transaction, unless one is open.
_BEGINS: dict[int, Callable[[], None]] = {}


class Database:
    """A connection, as the caller has passed it."""

    is_sqlite = False

    def __init__(self, connection: Any) -> None:
        self.connection = connection

    def cursor(self) -> Any:
        """A cursor whose rows are tuples."""
        return self.connection.cursor()

    def run(self, statement: str, parameters: Sequence[object] | None = None) -> Any:
        """Returns the first value of a statement with `%s` marks, or the row count if the statement has no result."""
        with closing(self.cursor()) as cursor:
            cursor.execute(statement, parameters)
            # In pipeline mode, only a fetch waits for the result.
            return cursor.fetchone()[0] if statement.startswith(("SELECT", "WITH")) else cursor.rowcount

    def resume_block(self) -> None:
        """Checks the fence of the surrounding block again, if that block has committed."""
        if begin := _BEGINS.get(id(self.connection)):
            begin()

    def commits_each_statement(self) -> bool:
        raise NotImplementedError

    def transaction(self, check: Callable[[], object]) -> AbstractContextManager[Any]:
        """Begins a transaction with `check`. No write of the block is committed in a transaction without that check."""
        raise NotImplementedError


def is_of(package: str, value: object) -> bool:
    return any(kind.__module__.partition(".")[0] == package for kind in type(value).__mro__)


def database(value: Any) -> Database:
    """Recognizes a connection, a session or a cursor."""
    if hasattr(value, "__aenter__"):
        raise TypeError("the connection is async; hint: use palisade.aio.fenced and palisade.aio.first_time")
    if is_of("django", value):
        return _Django(getattr(value, "db", value))
    if is_of("sqlalchemy", value) and hasattr(value, "begin_nested"):
        return _Alchemy(value)
    connection = getattr(value, "connection", None) if hasattr(value, "fetchone") else None
    if connection is None and hasattr(value, "cursor"):
        # A pool or a tracer may have wrapped the connection, and would keep changed settings to itself.
        with closing(value.cursor()) as cursor:
            connection = getattr(cursor, "connection", value)
    if hasattr(connection, "set_authorizer"):
        return _Sqlite(connection)
    if hasattr(getattr(connection, "info", None), "transaction_status"):
        return Psycopg(connection) if hasattr(connection, "pgconn") else _Psycopg2(connection)
    raise TypeError(
        "expected a psycopg, psycopg2 or sqlite3 connection, or a connection or session of Django or SQLAlchemy, "
        f"not {type(value).__name__}"
    )


def check_idle(is_open: bool) -> None:
    if is_open:
        raise RuntimeError("a transaction is already open; hint: commit it first, and read again inside the block")


def sqlstate(error: BaseException | None) -> str | None:
    """The SQLSTATE of a driver's error, which a framework may have wrapped."""
    if error is None:
        return None
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None) or sqlstate(error.__cause__)


def _is_sqlite(vendor: str) -> bool:
    if vendor not in ("postgresql", "sqlite"):
        raise TypeError(f"expected PostgreSQL or SQLite, not {vendor}; hint: on MySQL, take the lock with fence_at=")
    return vendor == "sqlite"


@cache
def _checking(base: Any) -> Any:
    """A subclass of a driver's cursor that resumes the block before each statement."""

    def checked(name: str) -> Callable[..., Any]:
        def method(cursor: Any, /, *arguments: Any, **options: Any) -> Any:
            Database(cursor.connection).resume_block()
            return getattr(base, name)(cursor, *arguments, **options)

        return method

    names = ("execute", "executemany", "copy", "copy_from", "copy_expert")
    return type(base.__name__, (base,), {name: checked(name) for name in names if hasattr(base, name)})


class Psycopg(Database):
    """During a block, the driver begins all transactions as read-only, and only a checked one is made writable."""

    def cursor(self) -> Any:
        return self.connection.cursor(row_factory=lambda _: tuple)

    def is_open(self) -> bool:
        return bool(self.connection.info.transaction_status != _IDLE)

    def commits_each_statement(self) -> bool:
        return bool(self.connection.autocommit) and not self.is_open()

    def check_sound(self) -> None:
        """PostgreSQL answers the COMMIT of a failed transaction by rolling back, without an error."""
        if self.connection.info.transaction_status == _FAILED:
            raise Error(_NOT_WRITTEN)

    def _checking_cursor(self) -> Any:
        return _checking(self.connection.cursor_factory)(self.connection)

    def _swap_mode(self, autocommit: bool, read_only: bool | None) -> tuple[bool, bool | None]:
        before = self.connection.autocommit, self.connection.read_only
        self.connection.autocommit, self.connection.read_only = autocommit, read_only
        return before

    @contextmanager
    def transaction(self, check: Callable[[], object]) -> Iterator[Any]:
        def begin() -> None:
            if self.is_open():
                return
            # psycopg2 does not notice a COMMIT statement.
            self.connection.rollback()
            try:
                if not read_only:
                    self.run("SET TRANSACTION READ WRITE")
                check()
            except BaseException:
                with suppress(Exception):
                    self.connection.rollback()
                raise

        check_idle(self.is_open())
        autocommit, read_only = self._swap_mode(False, True)
        try:
            begin()
            _BEGINS[id(self.connection)] = begin
            with closing(self._checking_cursor()) as cursor:
                yield cursor
            self.check_sound()
            self.connection.commit()
        except Exception as error:
            if sqlstate(error) == "25006" and not read_only and self.is_open():
                raise Error(
                    "the block wrote after its fenced transaction had ended; hint: after each commit, first use the "
                    "block's cursor, or begin a new block"
                ) from error
            raise
        finally:
            _BEGINS.pop(id(self.connection), None)
            # A broken connection has rolled back, and the first error says why.
            with suppress(Exception):
                self.connection.rollback()
                self._swap_mode(autocommit, read_only)


class _Psycopg2(Psycopg):
    def cursor(self) -> Any:
        return self.connection.cursor(cursor_factory=sys.modules["psycopg2"].extensions.cursor)

    def _checking_cursor(self) -> Any:
        with closing(self.connection.cursor()) as usual:
            return self.connection.cursor(cursor_factory=_checking(usual.__class__))

    def _swap_mode(self, autocommit: bool, read_only: bool | None) -> tuple[bool, bool | None]:
        connection = self.connection
        before = connection.autocommit, connection.readonly
        connection.autocommit = False
        connection.readonly = read_only
        # In autocommit mode these are settings of the session, which the driver must send again.
        connection.set_session(connection.isolation_level, read_only, connection.deferrable, autocommit)
        return before


def reopen_transaction(connection: Any) -> None:
    """With autocommit=False, sqlite3 relies on an open transaction, but begins none after a trigger's rollback."""
    if getattr(connection, "autocommit", None) is False and not connection.in_transaction:
        connection.execute("BEGIN")


class _Sqlite(Database):
    """During a block, an authorizer puts commits off until the end. `executescript` and pandas commit unasked."""

    is_sqlite = True

    def run(self, statement: str, parameters: Sequence[object] | None = None) -> Any:
        try:
            return super().run(statement.replace("%s", "?") if parameters else statement, parameters or ())
        except Exception:
            with suppress(Exception):
                reopen_transaction(self.connection)
            raise

    def cursor(self) -> Any:
        cursor = self.connection.cursor()
        cursor.row_factory = None
        return cursor

    def commits_each_statement(self) -> bool:
        connection = self.connection
        is_manual = getattr(connection, "autocommit", None) is True or connection.isolation_level is None
        return is_manual and not connection.in_transaction

    @contextmanager
    def transaction(self, check: Callable[[], object]) -> Iterator[Any]:
        connection, level = self.connection, self.connection.isolation_level
        autocommit = getattr(connection, "autocommit", None)
        # With autocommit=False, sqlite3 always has a transaction open.
        by_statements = autocommit is not False
        reopen_transaction(connection)

        def end(how: str) -> None:
            if not by_statements:
                reopen_transaction(connection)
                getattr(connection, how)()
            elif connection.in_transaction:
                self.run(how)

        if by_statements:
            check_idle(connection.in_transaction)
            # With less, a power failure can take back a commit, and its floor.
            self.run("PRAGMA synchronous = EXTRA")
            self.run(FOREIGN_KEYS)
            self.run("BEGIN IMMEDIATE")
        try:
            check()
            # If an error ends the transaction, the next write then asks the authorizer for a BEGIN.
            connection.isolation_level = level or ""
            if autocommit is True:
                # Otherwise `rollback()` would do nothing, and the changes would be committed.
                connection.autocommit = import_module("sqlite3").LEGACY_TRANSACTION_CONTROL
            with self.one_transaction() as endings, closing(connection.cursor()) as cursor:
                yield cursor
            self.run(_UNMARK)
            end("rollback" if "ROLLBACK" in endings else "commit")
        except BaseException:
            with suppress(Exception):
                end("rollback")
            raise
        finally:
            with suppress(Exception):
                connection.isolation_level = level
                if autocommit is True:
                    connection.autocommit = True

    @contextmanager
    def one_transaction(self) -> Iterator[set[str]]:
        """Collects how the block has ended its changes. It cannot commit some of them and roll others back."""
        import sqlite3

        endings: set[str] = set()
        changes, has_changed_schema = self.connection.total_changes, False

        def note(ending: str) -> None:
            nonlocal changes, has_changed_schema
            if changes != self.connection.total_changes or has_changed_schema:
                endings.add(ending)
            changes, has_changed_schema = self.connection.total_changes, False

        def authorize(action: int, what: str | None, *_: object) -> int:
            nonlocal has_changed_schema
            if not self.connection.in_transaction:
                return sqlite3.SQLITE_DENY
            has_changed_schema |= what == "sqlite_master" and action != sqlite3.SQLITE_READ
            if action != sqlite3.SQLITE_TRANSACTION:
                return sqlite3.SQLITE_OK
            if what and what != "BEGIN":
                note(what)
            return sqlite3.SQLITE_IGNORE

        self.connection.set_authorizer(authorize)
        try:
            yield endings
            note("COMMIT")
            if not self.connection.in_transaction:
                raise Error(_NOT_WRITTEN)
            if len(endings) > 1:
                raise Error(
                    "nothing was written, because the block rolled back only a part; hint: use a block for each part"
                )
        finally:
            # Only a new authorizer makes SQLite compile the ignored statements again.
            self.connection.set_authorizer(lambda *_: sqlite3.SQLITE_OK)
            if sys.version_info >= (3, 11):
                self.connection.set_authorizer(None)


class _Django(Database):
    """Django refuses a commit inside `atomic`."""

    def __init__(self, connection: Any) -> None:
        self.connection, self.is_sqlite = connection, _is_sqlite(connection.vendor)

    def commits_each_statement(self) -> bool:
        return bool(self.connection.get_autocommit()) and database(self.connection.connection).commits_each_statement()

    @contextmanager
    def transaction(self, check: Callable[[], object]) -> Iterator[Any]:
        transaction = import_module("django.db.transaction")
        check_idle(not self.connection.get_autocommit() and not self.connection.in_atomic_block)
        with transaction.atomic(self.connection.alias, durable=True), self.cursor() as cursor:
            check()
            driver = self.connection.connection
            with _Sqlite(driver).one_transaction() if self.is_sqlite else nullcontext(set[str]()) as endings:
                yield cursor
            if self.connection.needs_rollback or "ROLLBACK" in endings:
                raise Error(_NOT_WRITTEN)
            if self.is_sqlite:
                self.run(_UNMARK)
            else:
                Psycopg(driver).check_sound()


class _Alchemy(Database):
    """SQLAlchemy refuses further statements after a commit inside `begin`."""

    def __init__(self, connection: Any) -> None:
        # A scoped session gives the session of this thread.
        self.connection = connection() if callable(connection) else connection
        self.is_session = hasattr(self.connection, "get_bind")
        self.is_sqlite = _is_sqlite((self.connection.get_bind() if self.is_session else self.connection).dialect.name)

    def _core(self) -> Any:
        return self.connection.connection() if self.is_session else self.connection

    def run(self, statement: str, parameters: Sequence[object] | None = None) -> Any:
        text = import_module("sqlalchemy").text
        if parameters:
            named = {f"p{number}": value for number, value in enumerate(parameters)}
            result = self._core().execute(text(statement % tuple(f":{name}" for name in named)), named)
        else:
            result = self._core().exec_driver_sql(statement, execution_options={"no_parameters": True})
        return result.scalar() if result.returns_rows else result.rowcount

    def commits_each_statement(self) -> bool:
        pooled = self._core().connection
        if self.is_sqlite:
            return _Sqlite(pooled.driver_connection).commits_each_statement()
        return bool(pooled.dbapi_connection.autocommit)

    @contextmanager
    def transaction(self, check: Callable[[], object]) -> Iterator[Any]:
        check_idle(self.connection.in_transaction())
        with ExitStack() as after_commit, self.connection.begin():
            check()
            if self.is_sqlite:
                # The block itself can commit, and a session writes its changes only then.
                event, listener = import_module("sqlalchemy.event"), (self._core(), "commit", _unmark)
                event.listen(*listener)
                after_commit.callback(event.remove, *listener)
            if self.is_session:
                # Another holder may have changed the objects that the session has kept.
                self.connection.expire_all()
            yield self.connection
            if self.connection.in_transaction():
                # The block may have caught the error of a statement, or committed on the driver's connection.
                check()


def _unmark(core: Any) -> None:
    with closing(core.connection.cursor()) as cursor:
        cursor.execute(_UNMARK)
