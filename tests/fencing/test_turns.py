"""Which transactions of one holder wait for each other, in the databases of this release and the last."""

import asyncio
import multiprocessing
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import copy_context
from itertools import product
from pathlib import Path

import palisade
import psycopg
import pytest
import sqlalchemy
from palisade import _sql_waits

from servers import PATIENCE, migration, until

RELEASED = Path(__file__).with_name("released-0.1.5.sql").read_text()
FENCE = "k@1/1"
# The rows differ, so PostgreSQL's own conflict checks do not hide a missed commit.
APPEND = "INSERT INTO entry SELECT count(*) FROM entry"


@contextmanager
def refused(state):
    with pytest.raises(psycopg.Error) as caught:
        yield
    assert caught.value.sqlstate == state


@contextmanager
def by_admit(connection, fence, **options):
    with connection.transaction(), connection.cursor() as cursor:
        palisade.sql.admit(cursor, fence, **options)
        yield cursor


PYTHON = [palisade.fenced, by_admit]


def enter(connection, fence=FENCE, block=palisade.fenced, statement="SELECT", **options):
    with block(connection, fence, **options) as cursor:
        cursor.execute(statement)


def take_over(connection, *fences):
    for fence in fences:
        connection.execute("CALL palisade_take_over(%s, '0123456789abcdef')", [fence])


def prepare(db, set_up=None):
    db.execute((set_up or migration("postgres")) + "CREATE TABLE entry (number int); GRANT ALL ON entry TO app")
    db.execute("GRANT ALL ON FUNCTION palisade_admit(text) TO app")
    take_over(db, FENCE, "k@2/1")
    return db


@pytest.fixture
def db(empty):
    return prepare(empty)


@pytest.fixture
def pool():
    pool = ThreadPoolExecutor(4)
    yield pool
    pool.shutdown(wait=False)


@pytest.fixture
def waiting(empty, pool):
    """Starts a block on another thread, and returns its future once the block waits in the database."""

    def start(connection, *arguments, work=enter):
        process, future = connection.info.backend_pid, pool.submit(work, connection, *arguments)
        until(lambda: future.done() or empty.value("SELECT pg_blocking_pids(%s)", [process]))
        assert not future.done(), future.exception()
        return future

    return start


def impatient(db, role="owner"):
    connection = db.connect(role)
    connection.execute("SET lock_timeout = 50")
    return connection


in_each_release = pytest.mark.parametrize("set_up", [None, RELEASED], ids=["new", "0.1.5"])


@in_each_release
def test_a_block_sees_the_previous_block_or_must_be_retried(empty, waiting, set_up):
    prepare(empty, set_up)
    for role in ("owner", "app"):
        one, two = empty.connect(), empty.connect(role)
        for level, first, second in product(["read committed", "repeatable read", "serializable"], PYTHON, PYTHON):
            two.execute(f"SET default_transaction_isolation = '{level}'")
            with first(one, FENCE) as cursor:
                later = waiting(two, FENCE, second, APPEND)
                cursor.execute(APPEND)
            error = later.exception(PATIENCE)
            assert (error and error.sqlstate) == (None if level == "read committed" else "40001")
    assert empty.value("SELECT count(*) = count(DISTINCT number) FROM entry")


@in_each_release
def test_nested_and_concurrent_blocks_do_not_wait(empty, pool, set_up):
    prepare(empty, set_up)
    for role in ("owner", "app"):
        one, two, three = (impatient(empty, role) for _ in range(3))
        one.isolation_level = two.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        for inner in PYTHON:
            with palisade.fenced(one, FENCE), inner(two, "k@2/1"):
                enter(three)
                pool.submit(enter, three, block=inner, concurrent=True).result()
                with refused("55P03"):
                    pool.submit(copy_context().run, enter, three, "k@2/1", inner).result()
            with inner(one, FENCE, concurrent=True):
                pool.submit(enter, two, block=inner).result()


def test_the_calls_that_have_always_overlapped_still_do(db):
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: impatient(db))
    one = impatient(db)
    with by_admit(db.connect(), FENCE), one.transaction():
        one.execute("SELECT palisade_admit(%s)", [FENCE])
        palisade.sql.admit(one, FENCE)
        enter(engine.execution_options(isolation_level="READ COMMITTED"), statement=sqlalchemy.text("SELECT"))


def test_a_task_waits_for_other_tasks_and_never_for_its_own_thread(db):
    async def block(inside=None, **options):
        connection = await psycopg.AsyncConnection.connect(db.url, options="-c lock_timeout=50")
        async with connection, palisade.aio.fenced(connection, FENCE, **options):
            if inside:
                await inside()

    async def blocking():
        enter(impatient(db))

    async def inside():
        await block()
        await asyncio.gather(block(concurrent=True), blocking())
        with refused("55P03"):
            await asyncio.create_task(block())

    asyncio.run(block(inside))
    with palisade.fenced(db.connect(), FENCE):
        asyncio.run(block())


def test_a_block_that_has_ended_does_not_let_its_context_pass(db):
    with palisade.fenced(db.connect(), FENCE):
        copied = copy_context()
    with by_admit(db.connect(), FENCE), refused("55P03"):
        copied.run(enter, impatient(db))


def test_a_turn_in_another_database_does_not_let_its_thread_pass(db, postgres, stack):
    other = prepare(postgres.create(stack))
    with by_admit(db.connect(), FENCE), palisade.fenced(other.connect(), FENCE), refused("55P03"):
        enter(impatient(db))


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_child_process_waits(db):
    def must_wait():
        with refused("55P03"):
            enter(impatient(db))

    with palisade.fenced(db.connect(), FENCE):
        child = multiprocessing.get_context("fork").Process(target=must_wait, daemon=True)
        child.start()
        child.join(PATIENCE)
        assert child.exitcode == 0


def test_a_takeover_waits_for_the_blocks_that_have_begun_and_refuses_the_rest(db, waiting):
    with palisade.fenced(db.connect(), FENCE) as cursor:
        queued = waiting(db.connect(), FENCE, palisade.fenced, APPEND)
        successor = waiting(db.connect(), "k@3/3", work=take_over)
        with pytest.raises(palisade.Superseded):
            enter(db.connect(), concurrent=True)
        cursor.execute(APPEND)
    successor.result(PATIENCE)
    queued.result(PATIENCE)
    enter(db.connect(), "k@3/3", statement=APPEND)
    assert db.value("SELECT array_agg(number ORDER BY number) FROM entry") == [0, 1, 2]


def test_a_second_check_does_not_wait_for_the_transactions_that_it_blocks(db, waiting):
    with by_admit(one := impatient(db), FENCE):
        later = waiting(db.connect(), FENCE)
        enter(one, FENCE, by_admit)
    later.result(PATIENCE)


def test_of_two_sets_in_different_orders_one_fails_and_one_commits(db, pool, waiting):
    def finish(connection, fence):
        with connection:
            palisade.sql.admit(connection.cursor(), fence)

    one, two = db.connect(), db.connect()
    take_over(one, "j@1/1")
    for connection, fence in ((one, FENCE), (two, "j@1/1")):
        palisade.sql.admit(connection.execute("BEGIN"), fence)
    futures = [waiting(one, "j@1/1", work=finish), pool.submit(finish, two, FENCE)]
    errors = [future.exception(PATIENCE) for future in futures]
    assert [error.sqlstate for error in errors if error] == ["40P01"]


def test_serializable_blocks_of_different_keys_do_not_conflict(db):
    a, b, c = (impatient(db) for _ in range(3))
    a.isolation_level = b.isolation_level = c.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
    for numbers in ("1/1", "1/1", "2/2"):
        take_over(db, *(f"{key}@{numbers}" for key in "abc"))
        with by_admit(a, f"a@{numbers}"), by_admit(b, f"b@{numbers}"), by_admit(c, f"c@{numbers}"):
            pass


def test_a_long_wait_is_logged_while_it_lasts(db, waiting, monkeypatch, caplog):
    with by_admit(db.connect(), FENCE):
        # The exception keeps the frames of the failed wait alive.
        with pytest.raises(psycopg.errors.LockNotAvailable) as _kept:
            enter(impatient(db), "k@2/1")
        monkeypatch.setattr(_sql_waits, "LONG_WAIT", 0)
        later = waiting(db.connect(), FENCE)
        until(lambda: any(FENCE in line and "pass concurrent=True" in line for line in caplog.messages))
    later.result(PATIENCE)
    assert "k@2/1" not in caplog.text
