"""Fenced writes to PostgreSQL (with psycopg 2 or 3) and SQLite.

The database checks the writer's fencing token (fence), and rejects the write if a newer holder has already written.
Call `create_tables` once, and then write inside `fenced`.

This module uses the same tables and statements as the Rust crate `palisade-fence`, so writers in different languages
can share one database.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from typing import Any, NamedTuple, Protocol, TypeVar

from ._errors import Error, Superseded
from ._records import Fence

__all__ = ["admit", "create_tables", "fenced", "first_time"]

Cursor_co = TypeVar("Cursor_co", covariant=True)
Cursor = TypeVar("Cursor")


class Connection(Protocol[Cursor_co]):
    """A psycopg, psycopg2 or sqlite3 connection."""

    def cursor(self) -> Cursor_co: ...


class _Dialect(NamedTuple):
    tables: tuple[str, ...]
    admit: str
    record: str


_POSTGRES = _Dialect(
    tables=(
        # Two that create the same table at once collide, in spite of IF NOT EXISTS.
        "SELECT pg_advisory_xact_lock(hashtext('palisade_floor'))",
        "CREATE TABLE IF NOT EXISTS palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL)",
        """CREATE TABLE IF NOT EXISTS palisade_operation (
    resource text, id text, epoch bigint NOT NULL, done_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (resource, id))""",
    ),
    admit="""INSERT INTO palisade_floor AS f (key, floor) VALUES (%s, %s)
ON CONFLICT (key) DO UPDATE SET floor = greatest(f.floor, excluded.floor) WHERE f.floor <= %s""",
    record="""INSERT INTO palisade_operation (resource, id, epoch) VALUES (%s, %s, %s)
ON CONFLICT (resource, id) DO NOTHING""",
)

_SQLITE = _Dialect(
    tables=(
        """CREATE TABLE IF NOT EXISTS palisade_floor (
    key TEXT PRIMARY KEY NOT NULL, floor INTEGER NOT NULL CHECK (typeof(floor) = 'integer'))""",
        """CREATE TABLE IF NOT EXISTS palisade_operation (
    resource TEXT NOT NULL, id TEXT NOT NULL, epoch INTEGER NOT NULL CHECK (typeof(epoch) = 'integer'),
    done_at TEXT NOT NULL DEFAULT current_timestamp, PRIMARY KEY (resource, id))""",
    ),
    admit="""INSERT INTO palisade_floor (key, floor) VALUES (?, ?)
ON CONFLICT (key) DO UPDATE SET floor = max(floor, excluded.floor) WHERE floor <= ?""",
    record="""INSERT INTO palisade_operation (resource, id, epoch) VALUES (?, ?, ?)
ON CONFLICT (resource, id) DO NOTHING""",
)

# States of a transaction in libpq.
_IDLE, _FAILED = 0, 3


def create_tables(connection: Connection[Any]) -> None:
    """Creates the tables `palisade_floor` and `palisade_operation` if they do not exist, and commits."""
    with _transaction(connection) as cursor:
        for statement in _dialect(connection).tables:
            cursor.execute(statement)


@contextmanager
def fenced(connection: Connection[Cursor], fence: str) -> Iterator[Cursor]:
    """Runs a `with` block in a transaction that first checks the fence. The block receives a cursor.

    The transaction commits at the end of the block, and rolls back if the block raises an exception. The database needs
    the tables from `palisade.sql.create_tables`.

    Args:
        connection: A psycopg, psycopg2 or sqlite3 connection. With sqlite3 and `autocommit=False`, set
            `PRAGMA synchronous = EXTRA` yourself.
        fence: The fencing token, such as `lock.fence`.

    Raises:
        Superseded: A newer holder has already written. The block does not run.
        RuntimeError: The connection already has an open transaction.
        Error: A PostgreSQL statement failed and the block caught the exception, so nothing was committed.
    """
    with _transaction(connection) as cursor:
        admit(cursor, fence)
        yield cursor


def admit(cursor: Any, fence: str) -> None:
    """Checks a fence inside a transaction that you manage yourself. Call this function before any other statement.

    Raises:
        Superseded: A newer holder has already written. Roll the transaction back.
        RuntimeError: The connection is in autocommit mode, and has no open transaction.
    """
    shown, dialect = Fence(fence), _dialect(cursor.connection)
    _check_transaction(cursor.connection)
    cursor.execute(dialect.admit, (shown.key, shown.barrier, shown.epoch))
    _check_admitted(cursor, shown)


def first_time(cursor: Any, fence: str, resource: str, operation: str) -> bool:
    """Records an operation in a fenced transaction, and returns whether the operation is new.

    If the result is `False`, the operation was already done, so skip your write.

    Args:
        cursor: The cursor of the fenced transaction.
        fence: The fencing token with which the transaction began.
        resource: The name of the resource that the operation changes.
        operation: An ID that is the same for every holder and every retry, such as an order number.
    """
    dialect = _dialect(cursor.connection)
    _check_transaction(cursor.connection)
    cursor.execute(dialect.record, (resource, operation, Fence(fence).epoch))
    return bool(cursor.rowcount == 1)


@asynccontextmanager
async def fenced_async(connection: Any, fence: str) -> AsyncIterator[Any]:
    """Runs an `async with` block in a PostgreSQL transaction that first checks the fence. The block receives a cursor.

    The transaction commits at the end of the block, and rolls back if the block raises an exception. The database needs
    the tables from `palisade.sql.create_tables`.

    Args:
        connection: A psycopg 3 `AsyncConnection`.
        fence: The fencing token, such as `lock.fence`.

    Raises:
        Superseded: A newer holder has already written. The block does not run.
        RuntimeError: The connection already has an open transaction.
        Error: A statement failed and the block caught the exception, so nothing was committed.
    """
    shown = Fence(fence)
    if not hasattr(connection, "__aenter__") or not hasattr(connection, "pgconn"):
        raise TypeError(
            "palisade.aio.fenced needs a psycopg 3 AsyncConnection; hint: use palisade.fenced for other connections"
        )
    _check_idle(connection)
    async with connection.transaction(), connection.cursor() as cursor:
        await cursor.execute(_POSTGRES.admit, (shown.key, shown.barrier, shown.epoch))
        _check_admitted(cursor, shown)
        yield cursor
        _check_sound(connection)


def _dialect(connection: Any) -> _Dialect:
    if hasattr(connection, "__aenter__"):
        raise TypeError("the connection is async; hint: use palisade.aio.fenced")
    if hasattr(connection, "in_transaction"):
        return _SQLITE
    if hasattr(getattr(connection, "info", None), "transaction_status"):
        return _POSTGRES
    raise TypeError(f"expected a psycopg, psycopg2 or sqlite3 connection, not {type(connection).__name__}")


def _is_open(connection: Any) -> bool:
    if hasattr(connection, "in_transaction"):
        return bool(connection.in_transaction)
    return bool(connection.info.transaction_status != _IDLE)


def _check_idle(connection: Any) -> None:
    if _is_open(connection):
        raise RuntimeError(
            "a transaction is already open; hint: commit it first, or check the fence inside it with palisade.sql.admit"
        )


def _check_transaction(connection: Any) -> None:
    commits_each = getattr(connection, "autocommit", None) is True or (
        _dialect(connection) is _SQLITE and connection.isolation_level is None
    )
    if commits_each and not _is_open(connection):
        raise RuntimeError("cannot check a fence outside a transaction; hint: use palisade.fenced")


def _check_admitted(cursor: Any, fence: Fence) -> None:
    if cursor.rowcount != 1:
        raise Superseded(
            f"the fence {fence} is superseded: the database has seen a newer grant of {fence.key!r}; "
            "hint: stop the work, and do not retry the write"
        )


def _check_sound(connection: Any) -> None:
    """PostgreSQL answers the COMMIT of a failed transaction by rolling back, without an error."""
    if not hasattr(connection, "in_transaction") and connection.info.transaction_status == _FAILED:
        raise Error("nothing was written, because a statement in the fenced transaction failed")


@contextmanager
def _transaction(connection: Any) -> Iterator[Any]:
    is_sqlite = _dialect(connection) is _SQLITE
    # Otherwise the driver begins and ends transactions, and must be told.
    by_statements = getattr(connection, "autocommit", None) is not False
    # With autocommit=False, sqlite3 always has a transaction open.
    if by_statements or not is_sqlite:
        _check_idle(connection)
    with closing(connection.cursor()) as cursor:
        try:
            if by_statements and is_sqlite:
                # With less, a power failure can take back a commit, and its floor.
                cursor.execute("PRAGMA synchronous = EXTRA")
            if by_statements:
                cursor.execute("BEGIN IMMEDIATE" if is_sqlite else "BEGIN")
            yield cursor
            _check_sound(connection)
            _end(connection, "commit", by_statements)
        except BaseException:
            # A broken connection has rolled back, and the first error says why.
            with suppress(Exception):
                _end(connection, "rollback", by_statements)
            raise


def _end(connection: Any, how: str, by_statement: bool) -> None:
    if not by_statement:
        getattr(connection, how)()
    elif _is_open(connection):
        with closing(connection.cursor()) as cursor:
            cursor.execute(how)
