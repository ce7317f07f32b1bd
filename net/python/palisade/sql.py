"""Fenced writes to PostgreSQL and SQLite, with psycopg 2 or 3, sqlite3, Django or SQLAlchemy.

Prepare the database with `palisade sql` or `create_tables`, and take your locks with `fence_at`, which takes over. On
PostgreSQL, `fence_at` also passes the fencing token (fence) for you. `fenced` and `admit` pass a fence explicitly, as
SQLite requires. Writers in all languages can share one database.
"""

from __future__ import annotations

import os
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, closing, contextmanager, suppress
from contextvars import ContextVar
from typing import Any, NamedTuple, Protocol, TypeVar, overload

from ._callers import current_task, is_on_loop
from ._databases import FOREIGN_KEYS, Database, Psycopg, Steps, check_idle, database, is_of
from ._fence_at.target import translated
from ._records import Fence
from ._runtime import WARNING, log
from ._sql_waits import FOR_TURN, logged_if_long

__all__ = ["admit", "create_tables", "fenced", "first_time"]

Cursor_co = TypeVar("Cursor_co", covariant=True)
Cursor = TypeVar("Cursor")


class Connection(Protocol[Cursor_co]):
    """A psycopg, psycopg2, sqlite3 or Django connection."""

    def cursor(self) -> Cursor_co: ...


class _Turn(NamedTuple):
    """A transaction's turn at a key, and the code that runs the transaction."""

    key: str
    database: str
    thread: tuple[int, int]
    task: object


# The turns of the `fenced` blocks around the running code. A block empties its list at its end, in every context.
_around: ContextVar[tuple[list[_Turn], ...]] = ContextVar("palisade.fenced", default=())

_RECORD = """INSERT INTO palisade_operation (resource, id, epoch) VALUES (%s, %s, %s)
ON CONFLICT (resource, id) DO NOTHING"""

_HAS_TABLES = "SELECT to_regclass('palisade_floor') IS NOT NULL AND to_regclass('palisade_operation') IS NOT NULL"


def create_tables(connection: Any) -> None:
    """Applies `palisade sql postgres` or `palisade sql sqlite`, and commits. This does not protect any table.

    If the database is prepared, the call changes nothing and needs no permission. It migrates a SQLite database of an
    earlier release, but on PostgreSQL you must apply the migration yourself. Each tenant's schema can have its own
    tables.
    """
    with _connected(connection) as db, db.transaction(lambda: None):
        if db.is_sqlite:
            if not db.run("SELECT count(*) FROM sqlite_master WHERE name = 'palisade_take_over'"):
                # Under SQLAlchemy, the driver has not begun a transaction yet.
                for statement in ("SAVEPOINT palisade", *_sqlite_statements(), "RELEASE palisade"):
                    db.run(statement)
            return
        db.run("SELECT pg_advisory_xact_lock(hashtext('palisade_floor'))")
        # A migration must wait until all programs that share the database are upgraded.
        if not db.run(_HAS_TABLES):
            db.run("SET LOCAL lock_timeout = '2s'")
            db.run(_migration("postgres.sql"))
        if db.run("SELECT count(*) FROM pg_tables WHERE tablename = 'palisade_floor'") > 1:
            log(
                WARNING,
                "several schemas have a palisade_floor, and writers that use different ones do not fence each other",
            )


def _migration(name: str) -> str:
    from importlib.resources import files

    return files("palisade").joinpath(name).read_text("utf-8")


def _sqlite_statements() -> Iterator[str]:
    """`executescript` would commit the transaction, and the frameworks do not offer it."""
    from sqlite3 import complete_statement

    statement = ""
    for line in _migration("sqlite.sql").splitlines(keepends=True):
        statement += line
        if complete_statement(statement):
            yield statement
            statement = ""


@overload
def fenced(
    connection: Connection[Cursor], fence: str, *, concurrent: bool = False
) -> AbstractContextManager[Cursor]: ...
@overload
def fenced(connection: object, fence: str, *, concurrent: bool = False) -> AbstractContextManager[Any]: ...
@contextmanager
def fenced(connection: Any, fence: str, *, concurrent: bool = False) -> Iterator[Any]:
    """Runs a `with` block in a transaction that first checks the fence.

    The block receives a cursor, or SQLAlchemy's session or connection. The transaction commits at the end of the block,
    and rolls back if the block raises an exception. The holder must have taken over, as `fence_at` does.

    With psycopg, the blocks of one key take turns, except for those that one thread nests. With Django and SQLAlchemy
    on PostgreSQL, one holder's blocks always overlap, so use `SELECT ... FOR UPDATE` to read what you will change.

    A commit inside the block does not end the protection. With psycopg, the block's cursor checks the fence again.
    With sqlite3, the commit takes effect at the end of the block. Django and SQLAlchemy refuse to continue.
    Only a protected table is also safe from a `COMMIT` statement, and from calls that bypass the framework.

    Args:
        connection: A psycopg, psycopg2 or sqlite3 connection, `django.db.connection`, or a session, connection or
            engine of SQLAlchemy. With sqlite3, the call replaces the connection's authorizer. On SQLite, it turns
            foreign keys on. With a framework or `autocommit=False`, set `PRAGMA synchronous = EXTRA` yourself. If the
            connection always has a transaction open, set `PRAGMA foreign_keys = ON` yourself too.
        fence: The fencing token, such as `lock.fence`.
        concurrent: Lets a psycopg block overlap the holder's other blocks. Without this option, a block that waits for
            the block of another thread or task hangs.

    Raises:
        Superseded: A newer holder has taken over. The block does not run.
        RuntimeError: The connection already has an open transaction.
        Error: A statement failed and the block caught the exception, so nothing was committed.
    """
    with _connected(connection) as db:
        shown = Fence(fence)
        turn = _turn(db.connection, shown) if isinstance(db, Psycopg) and not concurrent else None
        with db.transaction(lambda: _run(db, _admit(db, shown, turn))) as cursor, _inside(turn):
            yield cursor


def admit(cursor: Any, fence: str, *, concurrent: bool = False) -> None:
    """Checks a fence inside a transaction that you manage yourself. Call this function before any other statement.

    The holder must have taken over, as `fence_at` does. On SQLite, turn foreign keys on before the transaction begins,
    and run `DELETE FROM palisade_pass` before the commit.

    Args:
        cursor: A cursor, a connection or a session. With a cursor, the PostgreSQL transactions of one key take turns,
            as in `fenced`. With a connection or a session, one holder's transactions always overlap.
        fence: The fencing token, such as `lock.fence`. Pass several fences in the order of their keys.
        concurrent: Lets a cursor's transaction overlap the holder's other transactions. A thread or task needs this
            option to keep such transactions open on two connections.

    Raises:
        Superseded: A newer holder has taken over. Roll the transaction back.
        RuntimeError: The connection is in autocommit mode, and has no open transaction.
    """
    db = database(cursor)
    db.resume_block()
    shown, takes_turn = Fence(fence), hasattr(cursor, "fetchone") and not concurrent and not db.is_sqlite
    _run(db, _admit(db, shown, _turn(cursor.connection, shown) if takes_turn else None))


def first_time(cursor: Any, fence: str, resource: str, operation: str) -> bool:
    """Records an operation in a fenced transaction, and returns whether the operation is new.

    If the result is `False`, the operation was already done, so skip your write.

    Args:
        cursor: The cursor or session of the fenced transaction.
        fence: The fencing token with which the transaction began.
        resource: The name of the resource that the operation changes.
        operation: An ID that is the same for every holder and every retry, such as an order number.
    """
    db = database(cursor)
    db.resume_block()
    return _run(db, _record(db, Fence(fence), resource, operation))


@asynccontextmanager
async def fenced_async(connection: Any, fence: str, *, concurrent: bool = False) -> AsyncIterator[Any]:
    """Runs an `async with` block in a PostgreSQL transaction that first checks the fence.

    `connection` is a psycopg 3 `AsyncConnection`, or an `AsyncSession` or `AsyncConnection` of SQLAlchemy. With
    psycopg, the blocks of one key take turns, except for those that one task nests. See `palisade.sql.fenced` for what
    the block receives, the other arguments and the errors.
    """
    shown = Fence(fence)
    if hasattr(connection, "run_sync"):
        check_idle(connection.in_transaction())
        async with connection.begin():
            await connection.run_sync(admit, shown)
            getattr(connection, "expire_all", lambda: None)()
            yield connection
            if connection.in_transaction():
                # The block may have caught the error of a statement, or committed on the driver's connection.
                await connection.run_sync(admit, shown)
        return
    if not hasattr(connection, "__aenter__") or not hasattr(connection, "pgconn"):
        raise TypeError(
            "palisade.aio.fenced needs a psycopg 3 AsyncConnection, or an AsyncSession or AsyncConnection of "
            "SQLAlchemy; hint: use palisade.fenced for blocking connections"
        )
    db = Psycopg(connection)
    check_idle(db.is_open())
    autocommit, read_only = connection.autocommit, connection.read_only
    try:
        # `transaction` refuses the method `commit`. This refuses the writes after a COMMIT statement.
        await connection.set_autocommit(False)
        await connection.set_read_only(True)
        async with connection.transaction(), connection.cursor() as cursor:
            if not read_only:
                await cursor.execute("SET TRANSACTION READ WRITE")
            turn = None if concurrent else _turn(connection, shown)
            await _run_async(db, _admit(db, shown, turn))
            with _inside(turn):
                yield cursor
            db.check_sound()
    finally:
        # The connection may be broken.
        with suppress(Exception):
            await connection.set_read_only(read_only)
            await connection.set_autocommit(autocommit)


async def first_time_async(cursor: Any, fence: str, resource: str, operation: str) -> bool:
    """Works like `palisade.sql.first_time`, for what the block of `palisade.aio.fenced` receives."""
    if hasattr(cursor, "run_sync"):
        return bool(await cursor.run_sync(first_time, fence, resource, operation))
    db = Psycopg(cursor.connection)
    return await _run_async(db, _record(db, Fence(fence), resource, operation))


@contextmanager
def _connected(value: Any) -> Iterator[Database]:
    if is_of("sqlalchemy", value) and hasattr(value, "raw_connection"):
        with value.connect() as connection:
            yield database(connection)
    else:
        yield database(value)


def _turn(driver: Any, fence: Fence) -> _Turn | None:
    """The turn to take, or None if waiting for it would stop the surrounding block that has it."""
    task = current_task() if is_on_loop() else None
    own = _Turn(fence.key, driver.info.dbname, (os.getpid(), threading.get_ident()), task)
    # A task or a thread that has inherited the context can run beside the block, and so must wait.
    stops_thread = not hasattr(driver, "__aenter__")
    for outer in (turn for turns in _around.get() for turn in turns):
        if outer._replace(task=task) == own and (stops_thread or outer.task in (None, task)):
            return None
    return own


@contextmanager
def _inside(turn: _Turn | None) -> Iterator[None]:
    turns = [turn] if turn else []
    _around.set((*filter(None, _around.get()), turns))
    try:
        yield
    finally:
        turns.clear()


def _admit(db: Database, fence: Fence, turn: _Turn | None) -> Steps[bool]:
    _check_transaction(db)
    if db.is_sqlite:
        yield FOREIGN_KEYS, []
        yield "INSERT INTO palisade_fence VALUES (%s)", [str(fence)]
    elif turn:
        with logged_if_long(fence, FOR_TURN):
            yield "SELECT palisade_turn(%s) FROM palisade_admit(%s)", [fence.key, str(fence)]
    else:
        yield "SELECT palisade_admit(%s)", [str(fence)]
    return True


def _record(db: Database, fence: Fence, resource: str, operation: str) -> Steps[bool]:
    _check_transaction(db)
    if db.is_sqlite:
        return bool((yield _RECORD, [resource, operation, fence.epoch]))
    call = "SELECT palisade_first_time(%s, CAST(%s AS text), CAST(%s AS text)) FROM palisade_admit(%s)"
    return bool((yield call, [str(fence), resource, operation, str(fence)]))


def _check_transaction(db: Database) -> None:
    if db.commits_each_statement():
        raise RuntimeError(
            "cannot check a fence outside a transaction; hint: use palisade.fenced, or turn autocommit off"
        )


def _run(db: Database, steps: Steps[bool]) -> bool:
    result = None
    with translated(), closing(steps):
        try:
            while True:
                result = db.run(*steps.send(result))
        except StopIteration as end:
            return bool(end.value)


async def _run_async(db: Psycopg, steps: Steps[bool]) -> bool:
    result = None
    with translated(), closing(steps):
        try:
            while True:
                step = steps.send(result)
                async with db.cursor() as cursor:
                    await cursor.execute(*step)
                    (result,) = await cursor.fetchone()
        except StopIteration as end:
            return bool(end.value)
