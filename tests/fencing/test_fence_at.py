"""Python's `fence_at` with SQLAlchemy, psycopg, sqlite3, gates and functions, blocking and async."""

import asyncio
import io
import json
import multiprocessing
import re
import sqlite3
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, nullcontext, suppress
from contextvars import Context, copy_context
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import palisade
import palisade.testing
import psycopg
import psycopg2.extras
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, declarative_base, scoped_session, sessionmaker

from servers import NAMES, PALISADE, PATIENCE, migration, until

ADD, BALANCE = "UPDATE account SET n = n + 10 WHERE id = 1", "SELECT n FROM account WHERE id = 1"
on_postgres = pytest.mark.parametrize("server", ["postgres"], indirect=True)


class Account(declarative_base()):
    __tablename__ = "account"
    id, n = sa.Column(sa.Integer, primary_key=True, autoincrement=False), sa.Column(sa.Integer)


@pytest.fixture(scope="module")
def node():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PALISADE_BIN", PALISADE)
        with palisade.testing.Cluster() as node:
            yield node


@pytest.fixture
def client(node):
    with node.client(ttl=PATIENCE) as client:
        yield client


@pytest.fixture
def lock(client):
    return lambda at, key="k", **options: client.lock(key, resource=key, fence_at=at, timeout=PATIENCE, **options)


@pytest.fixture
def bank(shop, client):
    with client.lock("id", advisory=True) as held:
        shop.cluster = held.cluster
    shop.run("CREATE TABLE account (id int PRIMARY KEY, n int)")
    shop.run("INSERT INTO account VALUES (1, 0)")
    shop.protect("--table=account --key=k")
    return shop


@pytest.fixture
def engine_of(bank, stack):
    def engine_of(driver=None, **options):
        stack.callback((engine := sa.create_engine(bank.url(driver), **options)).dispose)
        return engine

    return engine_of


@pytest.fixture
def engine(engine_of):
    return engine_of()


def unfenced():
    return pytest.raises(Exception, match="a fence of the lock")


def too_early():
    return pytest.raises(RuntimeError, match="began before the lock")


def add(engine, amount=10):
    with Session(engine) as session:
        session.get(Account, 1).n += amount
        session.commit()


def on_a_thread(function, *arguments):
    with ThreadPoolExecutor() as pool:
        return pool.submit(function, *arguments).result()


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE", "AUTOCOMMIT"])
def test_orm_code_writes_until_it_is_superseded(bank, engine_of, lock, level):
    engine = engine_of(isolation_level=level, pool_size=1, max_overflow=0)
    with lock(engine), Session(engine) as session:
        session.get(Account, 1).n += 100
        session.rollback()
        if level != "AUTOCOMMIT":
            with pytest.raises(sa.exc.IntegrityError), session.begin_nested():
                session.execute(sa.text("INSERT INTO account VALUES (1, 1)"))
        for _ in range(2):
            session.get(Account, 1).n += 1
            session.commit()
        session.add_all([Account(id=n, n=0) for n in range(2, 9)])
        session.execute(sa.update(Account), [{"id": n, "n": n} for n in range(2, 9)])
        session.commit()
        session.get(Account, 1).n += 1
        bank.take_over("k")
        if bank.kind == "postgres" and level in ("REPEATABLE READ", "SERIALIZABLE"):
            with pytest.raises(sa.exc.OperationalError, match="could not serialize"):
                session.commit()
            session.rollback()
            session.get(Account, 1).n += 1
        with pytest.raises(palisade.Superseded, match="do not retry"):
            session.commit()
    assert (bank.run(BALANCE), bank.run("SELECT sum(n) FROM account")) == (2, 37)
    with unfenced():
        add(engine)


@pytest.mark.parametrize("successor", ["has only loaded", "has saved"])
@pytest.mark.parametrize("shares_context", [False, True])
def test_a_replaced_holder_never_writes_through_a_shared_pool(bank, engine, lock, node, successor, shares_context):
    def job(amount):
        with lock(engine), Session(engine, expire_on_commit=False) as session:
            account = session.get(Account, 1)
            session.commit()
            yield
            account.n += amount
            session.commit()
            yield

    one = Context()
    two, old, new = one if shares_context else Context(), job(10), job(100)
    one.run(next, old)
    node.revoke("k")
    two.run(next, new)
    if is_early := successor == "has saved" and not shares_context:
        two.run(next, new)
    with pytest.raises(palisade.Superseded):
        one.run(next, old)
    if not is_early:
        two.run(next, new)
    with unfenced():
        add(engine)
    two.run(list, new)
    assert bank.run(BALANCE) == 100


def test_writes_outside_the_block_or_its_context_have_no_fence(bank, engine, engine_of, lock):
    with Session(engine) as session, unfenced():
        with lock(engine):
            session.get(Account, 1).n += 1
            copied = copy_context()
        session.commit()
    with unfenced():
        copied.run(add, engine)
    with lock(engine):
        with unfenced():
            on_a_thread(add, engine)
        with unfenced():
            add(engine_of())
        on_a_thread(copy_context().run, add, engine)
    handle = lock(engine).acquire()
    with unfenced():
        add(engine)
    with handle:
        add(engine)
    assert bank.run(BALANCE) == 20


def test_a_release_inside_the_block_keeps_the_fence(bank, engine, lock):
    with lock(engine) as held:
        held.release()
        bank.take_over("k")
        with pytest.raises(palisade.Superseded):
            add(engine)


def test_a_transaction_from_before_the_lock_is_refused(bank, engine, lock, client):
    for at in ("engine", "engine", "derived", "session", "connection"):
        with engine.connect() as connection, Session(connection) as session, too_early():
            account = session.get(Account, 1)
            derived = engine.execution_options(logging_token="derived")
            with lock({"engine": engine, "derived": derived, "session": session, "connection": connection}[at]):
                account.n += 1
                session.commit()
        assert not client.is_locked("k")
    with lock(engine, "outer"), engine.connect() as connection:
        connection.execute(sa.text(BALANCE))
        with lock(engine), too_early():
            connection.execute(sa.text(BALANCE))
    assert bank.run(BALANCE) == 0


def test_each_kind_of_object_fences_its_engine(bank, engine, lock):
    factory, derived = sessionmaker(engine), engine.execution_options(logging_token="derived")
    with engine.connect() as connection:
        for at in (derived, connection, factory, scoped_session(factory), factory()):
            with lock(at):
                add(engine)
                add(derived)
        with lock(connection):
            connection.execute(sa.text(ADD))
            connection.rollback()
    assert bank.run(BALANCE) == 100


def test_a_session_forgets_its_objects_and_has_the_fence_on_any_thread(bank, engine, lock):
    with Session(engine, expire_on_commit=False) as session:
        account = session.get(Account, 1)
        session.commit()
        with lock(engine):
            add(engine)
        for _ in range(2):
            with lock(session):
                account.n += 1
                on_a_thread(session.commit)
        account.n += 1
        with unfenced():
            session.commit()
    assert bank.run(BALANCE) == 12


def test_a_reentered_lock_also_expires_a_session_but_keeps_its_changes(bank, engine, lock):
    with Session(engine, expire_on_commit=False) as session:
        account = session.get(Account, 1)
        session.commit()
        with lock(engine):
            add(engine, 100)
        with lock(engine, reentrant=True):
            for _ in range(2):
                with lock(session, reentrant=True):
                    account.n += 1
            session.commit()
    assert bank.run(BALANCE) == 102


@on_postgres
def test_a_forked_child_has_no_fence(bank, engine, lock):
    def child():
        engine.dispose(close=False)
        with unfenced():
            add(engine)

    with lock(engine):
        (process := multiprocessing.get_context("fork").Process(target=child)).start()
        process.join()
    assert (process.exitcode, bank.run(BALANCE)) == (0, 0)


@on_postgres
@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_a_listener_of_the_pool_may_run_a_statement(bank, engine_of, lock, driver):
    engine = engine_of(driver)
    sa.event.listen(engine, "checkout", lambda connection, *_: connection.cursor().execute("SET TIME ZONE 'UTC'"))
    with lock(engine):
        add(engine)


@on_postgres
def test_autocommit_keeps_the_callers_own_transactions_and_pipelines(bank, lock):
    with lock(db := bank.db.connect()):
        db.execute(f"BEGIN; {ADD}")
        db.execute("ROLLBACK")
        with pytest.raises(psycopg.IntegrityError), db.pipeline():
            db.execute(ADD)
            db.execute("INSERT INTO account VALUES (1, 0)")
        with db.pipeline():
            db.execute(ADD)
    assert bank.run(BALANCE) == 10


def test_elections_jobs_sets_pools_and_decorators(bank, engine, client):
    def work(*_):
        add(engine)

    for key, run in {
        "e": client.elect("e", fence_at=engine)(work),
        "j": client.once("j", slot=next(NAMES), fence_at=engine)(work),
        "s2": client.lock_all({"s1": "s1", "s2": "s2", "s3": "s3"}, fence_at=engine)(work),
        "p#0": client.lock("p", resource="p", of=1, fence_at=engine)(work),
        "größe 1": client.locked("größe 1", resource="d", fence_at=engine)(work),
        "l": lambda: client.lead("l", "", lambda _: (work(), sys.exit()), fence_at=engine),
    }.items():
        bank.protect(f"--table=account --key='{key}'")
        with suppress(SystemExit):
            run()
    assert bank.run(BALANCE) == 60


def test_one_statement_writes_the_rows_of_a_set_or_of_nested_locks(bank, engine, lock, client):
    bank.run("DROP TABLE account")
    bank.run("CREATE TABLE account (id int, n int)")
    bank.protect("--table=account --key=a/%s --column=id")
    with client.lock_all({"a/1": "a/1", "a/2": "a/2"}, fence_at=engine), lock(engine, "a/3"), engine.begin() as db:
        db.execute(sa.text("INSERT INTO account VALUES (1, 1), (2, 1), (3, 1)"))
    assert bank.run("SELECT sum(n) FROM account") == 3


def test_a_reentered_lock_does_not_take_over_again(bank, engine, lock):
    with lock(engine, reentrant=True), Session(engine) as session:
        for at in (engine, session, None):
            session.execute(sa.text(ADD))
            with lock(at, reentrant=True):
                session.execute(sa.text(ADD))
        session.commit()
    with lock(None, reentrant=True), lock(engine, reentrant=True):
        add(engine)
    assert bank.run(BALANCE) == 70


def test_a_failed_takeover_releases_the_lock_and_runs_nothing(bank, engine, lock, client):
    bank.take_over("k")
    for take in (lambda it: it.acquire(), lambda it: ExitStack().enter_context(it)):
        with pytest.raises(palisade.Superseded):
            take(lock(engine, quarantine=True))
        assert not client.is_locked("k")
    bank.take_over("failing")
    with pytest.raises(palisade.Superseded):
        client.once("failing", slot="1", tries=9, fence_at=engine).run(pytest.fail)
    assert client.runs("failing")[0].tries == 0
    bank.run(f"{'SELECT' if bank.kind == 'postgres' else 'CALL'} palisade_adopt('{'a' * 16}')")
    with pytest.raises(palisade.Error, match=r"belongs to.*palisade_adopt\('[0-9a-f]{16}'\)"), lock(engine):
        pytest.fail()
    bank.run("DROP PROCEDURE palisade_take_over")
    with pytest.raises(palisade.Error, match=r"not prepared.*palisade sql"):
        client.lead("unprepared", "", pytest.fail, fence_at=engine)
    assert not client.is_locked("k") and not client.is_locked("unprepared")


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("kind", [OSError, SystemExit])
def test_a_failed_takeover_uses_no_attempt(node, client, kind, is_async):
    key, error, slots = next(NAMES), kind(), []

    def fail(*_):
        raise error

    async def work(run):
        slots.append(run.slot)

    async def scene(at):
        async with node.aio_client(ttl=PATIENCE) as other:
            await other.once(key, slot="1", tries=1, fence_at=at).run(work)

    def job(at):
        if is_async:
            asyncio.run(scene(at))
        else:
            client.once(key, slot="1", tries=1, fence_at=at).run(lambda run: slots.append(run.slot))

    with pytest.raises(kind) as raised:
        job(fail)
    assert (raised.value, slots, client.runs(key)[0].tries) == (error, [], 0)
    job(lambda *_: None)
    assert slots == ["1"]


def test_a_grant_names_its_cluster_under_a_pin_of_32_digits(node, client):
    status = subprocess.check_output([PALISADE, "--json", "status", "--endpoints", node.endpoints])
    pin, seen = json.loads(status)["cluster_id"], []
    with node.client(cluster_id=pin) as pinned, client.lock("id", advisory=True) as unpinned:
        with pinned.lock("pinned", resource="r", fence_at=lambda _, cluster: seen.append(cluster)) as held:
            assert (len(pin), len(held.cluster)) == (32, 16)
        assert seen == [unpinned.cluster]


@on_postgres
def test_a_lock_that_is_lost_during_the_takeover_runs_nothing(bank, engine, lock, node):
    with lock(old := bank.db.connect()):
        old.execute("BEGIN")
        old.execute(ADD)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(lock(engine)(pytest.fail))
        until(lambda: bank.run("SELECT count(*) FROM pg_locks WHERE NOT granted"))
        node.revoke("k")
        old.execute("ROLLBACK")
        with pytest.raises(palisade.LockLost):
            waiting.result()


def test_a_candidate_outlasts_an_outage_of_its_database(bank, engine_of, client):
    engine, failures = engine_of(), [ConnectionRefusedError(), sa.exc.TimeoutError()]

    @sa.event.listens_for(engine, "do_connect")
    def connect(*_):
        if failures:
            raise failures.pop()

    with pytest.raises(SystemExit):
        client.lead("outage", "", lambda _: sys.exit(), fence_at=engine)
    assert not failures


def test_wrong_objects_are_refused_before_the_lock_is_taken(lock, client):
    for at, words in ((7, "cannot use a int"), (async_sessionmaker(), "palisade.aio")):
        with pytest.raises(TypeError, match=words):
            lock(at)
    with pytest.raises(TypeError, match="no default engine"):
        lock(Session()).acquire()
    with pytest.raises(TypeError, match="no default engine"):
        client.once("unbound", slot="1", fence_at=Session()).run(pytest.fail)
    assert not client.runs("unbound")


@on_postgres
def test_only_statements_that_write_or_lock_rows_pass_the_fence(bank, lock):
    db = bank.db.connect()
    db.execute("CREATE TABLE plain (n int); CREATE PROCEDURE p() LANGUAGE sql AS 'DELETE FROM plain'")
    with lock(db):
        bank.take_over("k")
        for read in ("""SELECT 'update', 1 AS "delete" -- insert""", "/* UPDATE */ TABLE plain", "VACUUM plain"):
            db.execute(read)
        with db.cursor().copy("COPY plain TO STDOUT") as rows:
            assert not list(rows)
        for statement in (
            "/* it's */ insert into plain values (1)",
            "-- it's\nDELETE FROM plain",
            "WITH gone AS (DELETE FROM plain RETURNING 1) SELECT 'a'",
            "SELECT 'a'; UPDATE plain SET n = 1",
            "MERGE INTO plain USING account ON true WHEN MATCHED THEN DO NOTHING",
            "(SELECT FROM plain FOR NO KEY UPDATE)",
            "SELECT FROM plain FOR SHARE",
            "TRUNCATE plain",
            "CALL p()",
            "DO $$ BEGIN CALL p(); END $$",
            b"DELETE FROM plain",
            psycopg.sql.SQL("DELETE FROM {}").format(psycopg.sql.Identifier("plain")),
        ):
            with pytest.raises(palisade.Superseded):
                db.execute(statement)


@on_postgres
@pytest.mark.parametrize("driver", [psycopg, psycopg2])
@pytest.mark.parametrize("autocommit", [True, False])
@pytest.mark.parametrize("is_entered", [True, False])
def test_psycopg_keeps_its_transactions_and_its_cursors(bank, lock, stack, driver, autocommit, is_entered):
    options = {"connection_factory": psycopg2.extras.RealDictConnection}
    db = driver.connect(bank.db.url, **options if driver is psycopg2 else {"row_factory": psycopg.rows.dict_row})
    db.autocommit = autocommit
    stack.enter_context(closing(db))
    with db if is_entered else nullcontext():
        with lock(db) as held, db.cursor() as cursor:
            cursor.execute(ADD)
            db.rollback()
            # psycopg2 has a transaction inside `with db` in any mode.
            kept = 10 if autocommit and not (is_entered and driver is psycopg2) else 0
            cursor.executemany("INSERT INTO account VALUES (%s, 0)", [[2], [3]])
            db.commit()
            if driver is psycopg2:
                cursor.copy_from(io.StringIO("4\t0\n"), "account")
            else:
                with cursor.copy("COPY account FROM STDIN") as copy:
                    copy.write_row([4, 0])
            db.commit()
            with pytest.raises(driver.IntegrityError):
                cursor.execute("INSERT INTO account VALUES (1, 0)")
            db.rollback()
            cursor.execute(f"{ADD} RETURNING n")
            assert cursor.fetchone() == {"n": kept + 10}
            db.commit()
            if not is_entered:
                with palisade.fenced(db, held.fence) as own:
                    assert palisade.sql.first_time(own, held.fence, "account", "once")
            bank.take_over("k")
            with pytest.raises(palisade.Superseded):
                cursor.execute(ADD)
            db.rollback()
        assert db.autocommit == autocommit
        db.cursor().execute("BEGIN")
        with too_early(), lock(db, "other"):
            pass
        db.cursor().execute("ROLLBACK")
    assert (bank.run(BALANCE), bank.run("SELECT count(*) FROM account")) == (kept + 10, 4)


@on_postgres
def test_threads_that_share_a_connection_neither_lend_nor_undo(bank, lock):
    db, stop = bank.db.connect(), threading.Event()

    def without_a_lock():
        while not stop.is_set():
            with unfenced():
                db.execute(ADD)

    with lock(db), ThreadPoolExecutor() as pool:
        other = pool.submit(without_a_lock)
        try:
            for _ in range(100):
                db.execute(ADD)
        finally:
            stop.set()
        other.result()
    assert bank.run(BALANCE) == 1000


@on_postgres
def test_a_database_without_takeovers_needs_the_migration(shop, lock):
    shop.run(Path(__file__).with_name("released-0.1.4.sql").read_text())
    with pytest.raises(palisade.Error, match=r"not prepared.*upgrade"), lock(shop.db.connect()):
        pass


@on_postgres
def test_a_database_of_the_last_release_works_and_is_not_migrated(shop, lock):
    shop.run("CREATE TABLE report (body text)")
    shop.run(Path(__file__).with_name("released-0.1.5.sql").read_text())
    shop.run("CREATE TABLE account AS SELECT 1 AS id, 0 AS n; SELECT palisade_protect_table('account', 'k')")
    palisade.sql.create_tables(db := shop.db.connect())
    with lock(db) as held:
        db.execute(ADD)
        with palisade.fenced(db, held.fence) as cursor:
            cursor.execute(ADD)
    assert (shop.run(BALANCE), shop.run("SELECT to_regclass('palisade_holder')")) == (20, None)


@pytest.fixture
def sqlite(tmp_path, stack):
    db = stack.enter_context(closing(sqlite3.connect(tmp_path / "db")))
    db.executescript("CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 0)")
    with closing(sqlite3.connect(tmp_path / "db")) as other:
        other.executescript(migration("sqlite", "--table=account", "--key=größe"))
    return db


def test_sqlite_accepts_only_the_fenced_blocks_of_the_current_holder(sqlite, lock, node):
    palisade.sql.create_tables(sqlite)
    with lock(None, "größe") as held, pytest.raises(sqlite3.Error, match="taken over"):
        palisade.fenced(sqlite, held.fence).__enter__()
    with lock(sqlite, "größe") as held, palisade.fenced(sqlite, old := held.fence) as cursor:
        cursor.execute(ADD)
    with pytest.raises(sqlite3.Error, match="fence"):
        sqlite.execute(ADD)

    async def scene(client, _):
        async with client.lock("größe", resource="größe", fence_at=sqlite):
            with pytest.raises(palisade.Superseded):
                palisade.fenced(sqlite, old).__enter__()

    run_async(node, scene)
    assert sqlite.execute(BALANCE).fetchone() == (10,)
    sqlite.execute("BEGIN")
    with too_early():
        lock(sqlite).acquire()


def test_sqlalchemy_writes_a_protected_table_of_sqlite(sqlite, lock, tmp_path, stack):
    stack.callback((engine := sa.create_engine(f"sqlite:///{tmp_path}/db")).dispose)
    for commits_itself in (False, True):
        with Session(engine) as session, lock(session, "größe") as held, palisade.fenced(session, held.fence):
            session.get(Account, 1).n += 10
            if commits_itself:
                session.commit()
    with pytest.raises(sa.exc.IntegrityError, match="fence"):
        add(engine)
    assert sqlite.execute(BALANCE).fetchone() == (20,)


def test_sqlite_says_how_to_prepare_it_and_how_to_adopt_the_cluster(lock, stack):
    db = stack.enter_context(closing(sqlite3.connect(":memory:", isolation_level=None)))
    with pytest.raises(palisade.Error, match=r"not prepared.*palisade sql"):
        lock(db).acquire()
    palisade.sql.create_tables(db)
    db.execute("INSERT INTO palisade_take_over VALUES (?, ?)", [f"k@{2**62}/{2**62}", "a" * 16])
    with pytest.raises(palisade.Error, match="another cluster") as caught:
        lock(db).acquire()
    db.execute(re.search(r"INSERT INTO palisade_adopt VALUES \('\w+'\)", str(caught.value))[0])
    with lock(db) as held:
        assert db.execute("SELECT id FROM palisade_cluster").fetchone() == (held.cluster,)


def test_functions_take_over_once_for_each_key_and_name_the_cluster(client, node):
    calls = []

    def note(*arguments):
        calls.append(arguments)

    async def note_later(*arguments):
        calls.append(arguments)

    with client.lock_all({"b": "b", "a": "a"}, fence_at=[note, note]) as locks:
        assert calls == [(locks[key].fence, locks[key].cluster) for key in "ab"]
        assert re.fullmatch("[0-9a-f]{16}", locks.cluster) and locks.cluster == locks["a"].cluster
    for function in (note_later, lambda *arguments: note_later(*arguments)):
        with pytest.raises(TypeError, match=r"palisade.aio"):
            client.lock("k", resource="k", fence_at=function).acquire()
        assert not client.is_locked("k")

    async def scene(_, lock):
        calls.clear()
        async with lock([note, note_later, lambda *arguments: note_later(*arguments)]) as held:
            assert calls == [(held.fence, held.cluster)] * 3

    run_async(node, scene)


@pytest.fixture
def gate(stack):
    """Records each request, and gives the response in `answer`."""

    class Handler(BaseHTTPRequestHandler):
        def do_OPTIONS(self):
            server.requests.append((self.path, self.headers))
            status, body = server.answer
            self.send_response(status)
            self.end_headers()
            self.wfile.write((body if isinstance(body, str) else json.dumps(body)).encode())

    server = stack.enter_context(HTTPServer(("127.0.0.1", 0), Handler))
    server.url, server.requests, server.answer = f"http://127.0.0.1:{server.server_port}", [], (204, "")
    threading.Thread(target=server.serve_forever, args=(0.01,)).start()
    stack.callback(server.shutdown)
    return server


def test_a_gate_gets_one_request_with_the_fence_and_the_cluster(gate, node):
    with node.client(token="secret") as client, client.lock("größe", resource="g", fence_at=f"{gate.url}/ü?b") as held:
        ((path, headers),) = gate.requests
        assert (path, headers["Palisade-Fence"], headers["Palisade-Cluster"]) == ("/%C3%BC?b", held.fence, held.cluster)
        assert "secret" not in str(headers)


def test_only_the_gates_own_refusals_fail_a_takeover(gate, lock, client):
    for gate.answer in ((405, "no"), (500, []), (403, {"error": "denied"}), (400, {"error": {}})):
        with lock(gate.url):
            pass
    for *gate.answer, kind, words in (
        (412, {"error": "superseded", "message": "newer"}, palisade.Superseded, "newer"),
        (409, {"error": "other_cluster", "message": "adopt"}, palisade.Error, "adopt"),
        (503, "", palisade.Unavailable, "503"),
        (308, "", palisade.Error, "redirect"),
        (400, "this gate requires TLS", palisade.Error, "https://"),
    ):
        with pytest.raises(kind, match=words) as caught:
            lock(gate.url).acquire()
        assert caught.type is kind and not client.is_locked("k")
    gate.shutdown()
    gate.server_close()
    with pytest.raises(palisade.Unavailable, match="refused"):
        lock(gate.url).acquire()


def test_a_string_that_is_not_a_gates_url_is_refused_and_not_shown(lock):
    for text in ("postgresql://u:secret@db/shop", "http://u:secret@gate", "gate:7600", "http://gate:port", ""):
        with pytest.raises(ValueError, match="not a gate's URL") as caught:
            lock(text)
        assert "secret" not in str(caught.value)


def run_async(node, scene):
    async def main():
        async with node.aio_client(ttl=PATIENCE) as client:
            await scene(client, lambda at: client.lock("k", resource="k", fence_at=at))

    asyncio.run(main())


@pytest.mark.parametrize("is_default_driver", [True, False])
@pytest.mark.parametrize("level", ["REPEATABLE READ", "AUTOCOMMIT"])
def test_async_sqlalchemy(bank, engine, node, is_default_driver, level):
    driver = bank.driver if is_default_driver and bank.kind == "postgres" else bank.async_driver
    later = create_async_engine(bank.url(driver), isolation_level=level)

    async def work(*_):
        async with AsyncSession(later) as session:
            (await session.get(Account, 1)).n += 10
            await session.commit()

    async def scene(client, lock):
        async with later.connect() as connection, AsyncSession(later) as session:
            for at in (later, connection, session, async_sessionmaker(later)):
                async with lock(at):
                    await asyncio.create_task(work())
        await asyncio.gather(*(lock(later)(work)() for _ in range(3)))
        async with lock(engine):
            await asyncio.to_thread(add, engine)
        with unfenced():
            await work()
        async with lock(later):
            bank.take_over("k")
            with pytest.raises(palisade.Superseded):
                await work()
        with pytest.raises(palisade.Superseded):
            await lock(later)(work)()
        assert not await client.is_locked("k")
        bank.protect("--table=account --key=job")
        await client.once("job", slot=next(NAMES), fence_at=later).run(work)
        await later.dispose()

    run_async(node, scene)
    assert bank.run(BALANCE) == 90


@on_postgres
@pytest.mark.parametrize("autocommit", [True, False])
def test_async_psycopg(bank, node, autocommit):
    async def scene(_, lock):
        async with await psycopg.AsyncConnection.connect(bank.db.url, autocommit=autocommit) as db:
            async with lock(db):
                await asyncio.gather(*(db.execute(ADD) for _ in range(5)))
                await db.commit()
                async with db.cursor().copy("COPY account FROM STDIN") as copy:
                    await copy.write_row([2, 0])
                await db.commit()
                bank.take_over("k")
                with pytest.raises(palisade.Superseded):
                    await db.execute(ADD)
                if not autocommit:
                    await db.rollback()
            assert db.autocommit == autocommit
            with unfenced():
                await db.execute(ADD)
            await db.rollback()
            async with db.transaction():
                with too_early():
                    await lock(db).acquire()

    run_async(node, scene)
    assert (bank.run(BALANCE), bank.run("SELECT count(*) FROM account")) == (50, 2)


@on_postgres
def test_a_cancelled_takeover_frees_even_a_lock_with_quarantine(bank, engine, node, lock):
    old = bank.db.connect()
    with lock(old):
        old.execute("BEGIN")
        old.execute(ADD)

    async def scene(client, _):
        waiting = asyncio.create_task(client.lock("k", resource="k", fence_at=engine, quarantine=True).acquire())
        await asyncio.to_thread(until, lambda: bank.run("SELECT count(*) FROM pg_locks WHERE NOT granted"))
        waiting.cancel()
        try:
            async with client.lock("k", resource="k", timeout=PATIENCE):
                assert waiting.cancelled()
        finally:
            old.execute("ROLLBACK")

    run_async(node, scene)


@on_postgres
def test_a_cancelled_takeover_returns_the_callers_connection_as_it_was(bank, engine, node, lock):
    old = bank.db.connect()
    with lock(old):
        old.execute("BEGIN")
        old.execute(ADD)

    async def scene(_, lock):
        with engine.connect() as connection:
            waiting = asyncio.create_task(lock(connection).acquire())
            await asyncio.to_thread(until, lambda: bank.run("SELECT count(*) FROM pg_locks WHERE NOT granted"))
            waiting.cancel()
            await asyncio.wait([waiting])
            assert not connection.connection.dbapi_connection.autocommit and not connection.in_transaction()

    run_async(node, scene)


@on_postgres
@pytest.mark.parametrize("autocommit", [True, False])
def test_a_refused_takeover_returns_each_psycopg_connection_as_it_was(bank, node, lock, stack, autocommit):
    bank.take_over("k")
    for driver in (psycopg, psycopg2):
        db = stack.enter_context(closing(driver.connect(bank.db.url)))
        db.autocommit = autocommit
        with pytest.raises(palisade.Superseded):
            lock(db).acquire()
        assert (db.autocommit, db.info.transaction_status) == (autocommit, psycopg.pq.TransactionStatus.IDLE)

    async def scene(_, lock):
        async with await psycopg.AsyncConnection.connect(bank.db.url, autocommit=autocommit) as db:
            with pytest.raises(palisade.Superseded):
                await lock(db).acquire()
            assert (db.autocommit, db.info.transaction_status) == (autocommit, psycopg.pq.TransactionStatus.IDLE)

    run_async(node, scene)
