"""Which transactions of one holder wait for each other, in the databases of each release."""

import asyncio
import multiprocessing
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import product
from pathlib import Path

import palisade
import psycopg
import psycopg2
import pytest
import sqlalchemy
from palisade import _sql_waits

from servers import PATIENCE, migration, until
from test_postgres import RELEASED, refused

SET_UPS = {"0.1.3": RELEASED, "0.1.4": Path(__file__).with_name("released-0.1.4.sql").read_text()}
FENCE = "k@1/1"
# The rows differ, so PostgreSQL's own conflict checks do not hide a missed commit.
APPEND = "INSERT INTO entry SELECT count(*) FROM entry"
# What `fenced` ran in 0.1.3, and what the Rust crate offers.
UPSERT = """INSERT INTO palisade_floor AS f VALUES (%s, %s)
ON CONFLICT (key) DO UPDATE SET floor = greatest(f.floor, excluded.floor) WHERE f.floor <= %s"""


def by_statement(statement):
    @contextmanager
    def block(connection, fence):
        fence = palisade.Fence(fence)
        with connection.transaction():
            yield connection.execute(statement, [fence.key, fence.barrier, fence.epoch])

    return block


@contextmanager
def by_admit(connection, fence, **options):
    with connection.transaction(), connection.cursor() as cursor:
        palisade.sql.admit(cursor, fence, **options)
        yield cursor


by_function, by_upsert = by_statement("SELECT palisade_admit(%s, %s, %s)"), by_statement(UPSERT)
PYTHON = [palisade.fenced, by_admit]


def enter(connection, fence=FENCE, block=palisade.fenced, statement="SELECT", **options):
    with block(connection, fence, **options) as cursor:
        cursor.execute(statement)


def prepare(db, history):
    """The role `app` gets its permissions after the first set-up, and none later."""
    first, *later = (SET_UPS.get(name) or migration("postgres") for name in history.split())
    db.execute(first + "CREATE TABLE entry (number int); GRANT ALL ON entry TO app")
    db.execute(f"GRANT ALL ON {'palisade_floor' if first == RELEASED else 'FUNCTION palisade_admit(text)'} TO app")
    for set_up in later:
        db.execute(set_up)
    db.execute("SELECT palisade_admit('k', 1, 1)")
    return db


@pytest.fixture
def db(empty):
    return prepare(empty, "new")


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


@pytest.mark.parametrize("history", ["new", "0.1.3", "0.1.3 new", "0.1.4", "0.1.4 new", "new 0.1.4"])
def test_a_block_sees_the_previous_block_or_must_be_retried(empty, waiting, history):
    prepare(empty, history)
    for role in ("owner", "app"):
        blocks, levels = [*PYTHON], ["read committed"]
        if history != "0.1.4":
            blocks.append(by_function)
        if role == "owner" and not history.endswith("0.1.4"):
            blocks.append(by_upsert)
        if role == "owner" or history != "0.1.4":
            levels += ["repeatable read", "serializable"]
        one, two = empty.connect(), empty.connect(role)
        for level, first, second in product(levels, blocks, blocks):
            two.execute(f"SET default_transaction_isolation = '{level}'")
            with first(one, FENCE) as cursor:
                later = waiting(two, FENCE, second, APPEND)
                cursor.execute(APPEND)
            error = later.exception(PATIENCE)
            assert (error and error.sqlstate) == (None if level == "read committed" else "40001")
    assert empty.value("SELECT count(*) = count(DISTINCT number) FROM entry")


@pytest.mark.parametrize("history", ["new", "0.1.4"])
def test_nested_and_concurrent_blocks_do_not_wait(empty, pool, history):
    prepare(empty, history)
    for role in ("owner", "app"):
        one, two, three = (impatient(empty, role) for _ in range(3))
        one.isolation_level = two.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        for outer, inner in product(PYTHON, PYTHON):
            with outer(one, FENCE), inner(two, "k@2/1"):
                enter(three)
                pool.submit(enter, three, block=inner, concurrent=True).result()
                with refused("55P03"):
                    pool.submit(enter, three, "k@2/1", inner).result()
            with outer(one, FENCE, concurrent=True):
                pool.submit(enter, two, block=inner).result()


def test_the_calls_that_have_always_overlapped_still_do(db):
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: impatient(db))
    one = impatient(db)
    with by_function(db.connect(), FENCE), one.transaction():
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


@pytest.mark.parametrize("ending", ["COMMIT; BEGIN", "ROLLBACK TO s"])
def test_a_turn_that_has_ended_does_not_let_its_thread_pass(db, ending):
    with closing(psycopg2.connect(db.url)) as one, one.cursor() as cursor:
        cursor.execute("SAVEPOINT s")
        palisade.sql.admit(cursor, FENCE)
        enter(impatient(db))
        cursor.execute(ending)
        # After a commit, a pool can lend the same connection to another thread.
        (cursor if "COMMIT" in ending else db).execute("BEGIN; SELECT palisade_admit('k', 1, 1)")
        with refused("55P03"):
            enter(impatient(db))


def test_a_turn_in_another_database_does_not_let_its_thread_pass(db, postgres, stack):
    other = prepare(postgres.create(stack), "new")
    with by_function(db.connect(), FENCE), palisade.fenced(other.connect(), FENCE), refused("55P03"):
        enter(impatient(db))


def test_a_turn_in_another_schema_does_not_let_its_thread_pass(db):
    tenant = db.connect()
    tenant.execute("CREATE SCHEMA tenant; SET search_path = tenant;" + migration("postgres"))
    with by_function(db.connect(), FENCE), palisade.fenced(tenant, FENCE), refused("55P03"):
        enter(impatient(db))


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_child_process_and_the_next_work_of_a_pools_thread_wait(db, stack):
    def must_wait():
        with refused("55P03"):
            enter(impatient(db))

    with palisade.fenced(db.connect(), FENCE):
        child = multiprocessing.get_context("fork").Process(target=must_wait, daemon=True)
        child.start()
        child.join(PATIENCE)
        assert child.exitcode == 0
    with ThreadPoolExecutor(1) as pool:
        pool.submit(stack.enter_context, palisade.fenced(db.connect(), FENCE)).result()
        pool.submit(must_wait).result()


@pytest.mark.parametrize("block", [palisade.fenced, by_function, by_upsert])
def test_a_successor_goes_ahead_of_the_blocks_that_wait(db, waiting, block):
    with palisade.fenced(db.connect(), FENCE) as cursor:
        late = [waiting(db.connect(), FENCE, kind, APPEND) for kind in (*PYTHON, by_function)]
        successor = waiting(db.connect(), "k@2/2", block, APPEND)
        cursor.execute(APPEND)
    successor.result(PATIENCE)
    assert all("is superseded" in str(future.exception(PATIENCE)) for future in late)
    assert db.value("SELECT array_agg(number ORDER BY number) FROM entry") == [0, 1]


def test_the_timeout_for_a_paused_holder_does_not_limit_a_turn(db, waiting):
    db.execute(migration("postgres").replace("'45s'", "'100ms'"))
    for _ in ("raises the floor", "keeps the floor"):
        with palisade.fenced(db.connect(), "k@2/2"):
            later = [waiting(db.connect(), "k@2/2", block) for block in (palisade.fenced, by_function)]
            with refused("55P03", "server process"):
                enter(db.connect(), "k@3/3")
        assert [future.exception(PATIENCE) for future in later] == [None, None]


@pytest.mark.parametrize("block", [by_admit, by_function])
def test_a_second_check_does_not_wait_for_the_transactions_that_it_blocks(db, waiting, block):
    one = impatient(db)
    with by_admit(one, "k@2/2", concurrent=True):
        later = waiting(db.connect(), "k@2/2")
        enter(one, "k@2/2", block)
    later.result(PATIENCE)


def test_of_two_sets_in_different_orders_one_fails_and_one_commits(db, pool, waiting):
    def finish(connection, fence):
        with connection:
            palisade.sql.admit(connection.cursor(), fence)

    one, two = db.connect(), db.connect()
    enter(one, "j@1/1")
    for connection, fence in ((one, FENCE), (two, "j@1/1")):
        palisade.sql.admit(connection.execute("BEGIN"), fence)
    futures = [waiting(one, "j@1/1", work=finish), pool.submit(finish, two, FENCE)]
    errors = [future.exception(PATIENCE) for future in futures]
    assert [error.sqlstate for error in errors if error] == ["40P01"]


@pytest.mark.parametrize("block", [by_admit, by_function])
def test_a_large_set_takes_all_its_turns_with_few_locks(db, pool, block):
    one, fences = db.connect(), [f"{number:0200}@1/1" for number in range(40)]
    enter(one, fences[-1])
    with one.transaction():
        for fence in fences:
            enter(one, fence, block)
        assert one.execute("SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()").rowcount < 30
        with refused("55P03"):
            pool.submit(enter, impatient(db), fences[-1]).result()
    db.execute("DELETE FROM palisade_floor")
    assert db.value("SELECT count(*) FROM palisade_term") == 0


def test_serializable_blocks_of_different_keys_do_not_conflict(db):
    a, b, c = (impatient(db) for _ in range(3))
    a.isolation_level = b.isolation_level = c.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
    for numbers in ("1/1", "1/1", "2/2"):
        with by_admit(a, f"a@{numbers}"), by_admit(b, f"b@{numbers}"), by_function(c, f"c@{numbers}"):
            pass


@pytest.mark.parametrize(
    ("history", "fence", "advice"),
    [("new", FENCE, "pass concurrent=True"), ("0.1.3", FENCE, "palisade sql"), ("new", "k@2/2", "another holder")],
)
def test_a_long_wait_is_logged_while_it_lasts(empty, waiting, monkeypatch, caplog, history, fence, advice):
    with palisade.fenced(prepare(empty, history).connect(), FENCE):
        # The exception keeps the frames of the failed wait alive.
        with pytest.raises(psycopg.errors.LockNotAvailable) as _kept:
            enter(impatient(empty), "k@9/9")
        monkeypatch.setattr(_sql_waits, "LONG_WAIT", 0)
        later = waiting(empty.connect(), fence)
        until(lambda: any(fence in line and advice in line for line in caplog.messages))
    later.result(PATIENCE)
    assert "k@9/9" not in caplog.text


def test_the_migration_keeps_an_applications_own_function(db):
    db.execute("""CREATE OR REPLACE FUNCTION palisade_admit(lock_key text, barrier bigint, epoch bigint) RETURNS void
                  RETURN palisade_admit(format('own/%s@%s/%s', lock_key, epoch, barrier))""")
    db.execute(migration("postgres") + "SELECT palisade_admit('k', 7, 7)")
    assert db.value("SELECT key FROM palisade_floor WHERE floor = 7") == "own/k"
