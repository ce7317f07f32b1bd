"""Fenced writes to PostgreSQL and SQLite, with psycopg 2 or 3, sqlite3, Django or SQLAlchemy.

Prepare the database with `palisade sql` or `create_tables`. On PostgreSQL, then take your locks with `fence_at`, which
passes the fencing token (fence) for you. `fenced` and `admit` pass a fence explicitly, as SQLite requires. Writers in
all languages can share one database.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, closing, contextmanager, suppress
from typing import Any, Protocol, TypeVar, overload

from ._databases import Database, Psycopg, Steps, check_idle, database, is_of, sqlstate
from ._errors import Superseded
from ._records import Fence
from ._runtime import WARNING, log
from ._sql_turns import admit_concurrently, admit_in_turn
from ._sql_waits import FOR_TABLE, logged_if_long

__all__ = ["admit", "create_tables", "fenced", "first_time"]

Cursor_co = TypeVar("Cursor_co", covariant=True)
Cursor = TypeVar("Cursor")


class Connection(Protocol[Cursor_co]):
    """A psycopg, psycopg2, sqlite3 or Django connection."""

    def cursor(self) -> Cursor_co: ...


_POSTGRES_TABLES = (
    "CREATE TABLE IF NOT EXISTS palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL)",
    """CREATE TABLE IF NOT EXISTS palisade_operation (
    resource text, id text, epoch bigint NOT NULL, done_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (resource, id))""",
)
_SQLITE_TABLES = (
    """CREATE TABLE IF NOT EXISTS palisade_floor (
    key TEXT PRIMARY KEY NOT NULL, floor INTEGER NOT NULL CHECK (typeof(floor) = 'integer'))""",
    """CREATE TABLE IF NOT EXISTS palisade_operation (
    resource TEXT NOT NULL, id TEXT NOT NULL, epoch INTEGER NOT NULL CHECK (typeof(epoch) = 'integer'),
    done_at TEXT NOT NULL DEFAULT current_timestamp, PRIMARY KEY (resource, id))""",
)
# For a database that has only the tables.
_POSTGRES_ADMIT = """INSERT INTO palisade_floor AS f (key, floor) VALUES (%s, %s)
ON CONFLICT (key) DO UPDATE SET floor = greatest(f.floor, excluded.floor) WHERE f.floor <= %s"""
_SQLITE_ADMIT = """INSERT INTO palisade_floor (key, floor) VALUES (%s, %s)
ON CONFLICT (key) DO UPDATE SET floor = max(floor, excluded.floor) WHERE floor <= %s"""
_RECORD = """INSERT INTO palisade_operation (resource, id, epoch) VALUES (%s, %s, %s)
ON CONFLICT (resource, id) DO NOTHING"""

_HAS_TABLES = "SELECT to_regclass('palisade_floor') IS NOT NULL AND to_regclass('palisade_operation') IS NOT NULL"
_HAS_LOST_FLOORS = """SELECT to_regclass('palisade_floor') IS NULL
    AND EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regproc('palisade_refuse'))"""
_IS_MIGRATED = """EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = to_regclass('palisade_floor') AND tgname = 'palisade_written')"""
# A role that may only write the table keeps doing so.
_USES_FUNCTION = f"""SELECT {_IS_MIGRATED} AND (has_function_privilege(to_regprocedure(%s), 'EXECUTE')
    OR NOT has_table_privilege(to_regclass('palisade_floor'), 'INSERT'))"""


def create_tables(connection: Any) -> None:
    """Prepares the database for `fenced`, and commits. On PostgreSQL, this applies `palisade sql postgres`.

    If the tables exist, the call changes nothing and needs no permission. To migrate the tables of an earlier release,
    apply `palisade sql postgres` yourself, because `fence_at` needs that.
    Each tenant's schema can have its own tables.
    """
    with _connected(connection) as db, db.transaction(lambda: None):
        if db.is_sqlite:
            for statement in _SQLITE_TABLES:
                db.run(statement)
            return
        db.run("SELECT pg_advisory_xact_lock(hashtext('palisade_floor'))")
        # The migration adds timeouts, which a deployed program may not expect.
        if not db.run(_HAS_TABLES):
            if db.run(_HAS_LOST_FLOORS):
                log(WARNING, "palisade_floor was dropped, so the protected tables accept replaced holders again")
            _install(db)
        if db.run("SELECT count(*) FROM pg_tables WHERE tablename = 'palisade_floor'") > 1:
            log(
                WARNING,
                "several schemas have a palisade_floor, and writers that use different ones do not fence each other",
            )


def _install(db: Database) -> None:
    if db.run("SELECT current_setting('server_version_num')::int < 140000"):
        for statement in _POSTGRES_TABLES:
            db.run(statement)
    else:
        from importlib.resources import files

        db.run("SET LOCAL lock_timeout = '2s'")
        db.run(files("palisade").joinpath("postgres.sql").read_text("utf-8"))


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
    and rolls back if the block raises an exception. The database must be prepared, as by `create_tables`.

    With psycopg, the blocks of one key take turns, except for those that one thread nests. With Django and SQLAlchemy
    on PostgreSQL, one holder's blocks always overlap, so use `SELECT ... FOR UPDATE` to read what you will change.

    A commit inside the block does not end the protection. With psycopg, the block's cursor checks the fence again.
    With sqlite3, the commit takes effect at the end of the block. Django and SQLAlchemy refuse to continue.
    Only a protected table is also safe from a `COMMIT` statement, and from calls that bypass the framework.

    Args:
        connection: A psycopg, psycopg2 or sqlite3 connection, `django.db.connection`, or a session, connection or
            engine of SQLAlchemy. With sqlite3, the call replaces the connection's authorizer. With SQLite and a
            framework or `autocommit=False`, set `PRAGMA synchronous = EXTRA` yourself.
        fence: The fencing token, such as `lock.fence`.
        concurrent: Lets a psycopg block overlap the holder's other blocks. Without this option, a block that waits for
            the block of another thread or task hangs.

    Raises:
        Superseded: A newer holder has already written. The block does not run.
        RuntimeError: The connection already has an open transaction.
        Error: A statement failed and the block caught the exception, so nothing was committed.
    """
    with _connected(connection) as db:
        in_turn_on = db.connection if isinstance(db, Psycopg) and not concurrent else None
        with db.transaction(lambda: _run(db, _admit(db, Fence(fence), in_turn_on))) as cursor:
            yield cursor


def admit(cursor: Any, fence: str, *, concurrent: bool = False) -> None:
    """Checks a fence inside a transaction that you manage yourself. Call this function before any other statement.

    Args:
        cursor: A cursor, a connection or a session. With a cursor, the PostgreSQL transactions of one key take turns,
            as in `fenced`. With a connection or a session, one holder's transactions always overlap.
        fence: The fencing token, such as `lock.fence`. Pass several fences in the order of their keys.
        concurrent: Lets a cursor's transaction overlap the holder's other transactions.

    Raises:
        Superseded: A newer holder has already written. Roll the transaction back.
        RuntimeError: The connection is in autocommit mode, and has no open transaction.
    """
    db = database(cursor)
    db.resume_block()
    in_turn_on = getattr(cursor, "connection", None) if hasattr(cursor, "fetchone") and not concurrent else None
    _run(db, _admit(db, Fence(fence), in_turn_on))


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

    The block receives a cursor, or SQLAlchemy's session or connection. The transaction commits at the end of the block,
    and rolls back if the block raises an exception. The database must be prepared, as by `palisade.sql.create_tables`.

    With psycopg, the blocks of one key take turns, except for those that one task nests. With SQLAlchemy, one holder's
    blocks always overlap, so use `SELECT ... FOR UPDATE` to read what you will change.

    Args:
        connection: A psycopg 3 `AsyncConnection`, or an `AsyncSession` or `AsyncConnection` of SQLAlchemy.
        fence: The fencing token, such as `lock.fence`.
        concurrent: Lets a psycopg block overlap the holder's other blocks. Without this option, a block that waits for
            the block of another thread or task hangs.

    Raises:
        Superseded: A newer holder has already written. The block does not run.
        RuntimeError: The connection already has an open transaction.
        Error: A statement failed and the block caught the exception, so nothing was committed.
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
            await _run_async(db, _admit(db, shown, None if concurrent else connection))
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


def _admit(db: Database, fence: Fence, in_turn_on: Any) -> Steps[bool]:
    """`in_turn_on` is the driver's connection if the transaction takes turns, and otherwise None.

    Only the calls that 0.1.3 accepted take turns. Programs that use the other calls may rely on the overlap.
    """
    _check_transaction(db)
    values = [fence.key, fence.barrier, fence.epoch]
    if db.is_sqlite:
        is_admitted = yield _SQLITE_ADMIT, values
    elif (yield _USES_FUNCTION, ["palisade_admit(text)"]):
        yield from admit_concurrently(fence) if in_turn_on is None else admit_in_turn(in_turn_on, fence)
        return True
    else:
        with logged_if_long(fence, FOR_TABLE):
            is_admitted = yield _counted(_POSTGRES_ADMIT), values
    if is_admitted:
        return True
    floor = yield "SELECT floor FROM palisade_floor WHERE key = %s", [fence.key]
    raise _superseded(
        f"the fence {fence} is superseded (the floor is {floor}): the lock has a newer holder, or the cluster was "
        "created again"
    )


def _record(db: Database, fence: Fence, resource: str, operation: str) -> Steps[bool]:
    _check_transaction(db)
    if not db.is_sqlite and (yield _USES_FUNCTION, ["palisade_first_time(text, text, text)"]):
        call = "SELECT palisade_first_time(%s, CAST(%s AS text), CAST(%s AS text)) FROM palisade_admit(%s)"
        return bool((yield call, [str(fence), resource, operation, str(fence)]))
    return bool((yield _RECORD if db.is_sqlite else _counted(_RECORD), [resource, operation, fence.epoch]))


def _counted(statement: str) -> str:
    """psycopg's pipeline mode has no row count until a result is fetched."""
    return f"WITH changed AS ({statement} RETURNING 1) SELECT count(*) FROM changed"


def _check_transaction(db: Database) -> None:
    if db.commits_each_statement():
        raise RuntimeError(
            "cannot check a fence outside a transaction; hint: use palisade.fenced, or turn autocommit off"
        )


def _superseded(message: str) -> Superseded:
    return Superseded(f"{message}; hint: stop the work, and do not retry the write")


@contextmanager
def _translated() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if sqlstate(error) == "PF412":
            raise _superseded(str(error.__cause__ or error).partition("\n")[0]) from None
        raise


def _run(db: Database, steps: Steps[bool]) -> bool:
    result = None
    with _translated(), closing(steps):
        try:
            while True:
                result = db.run(*steps.send(result))
        except StopIteration as end:
            return bool(end.value)


async def _run_async(db: Psycopg, steps: Steps[bool]) -> bool:
    result = None
    with _translated(), closing(steps):
        try:
            while True:
                step = steps.send(result)
                async with db.cursor() as cursor:
                    await cursor.execute(*step)
                    (result,) = await cursor.fetchone()
        except StopIteration as end:
            return bool(end.value)
