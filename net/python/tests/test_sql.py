import asyncio
import functools
import glob
import importlib
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import palisade
from palisade import sql

from .support import ROOT, Programs, need, skip, until

CLUSTER = "0123456789abcdef"


def module(name):
    try:
        return importlib.import_module(name)
    except ImportError:
        return skip(f"{name} is not installed")


class Recipe:
    """What holds for every driver, in each of its ways with transactions."""

    def each_connection(self):
        for connection in self.connections():
            with closing(connection), closing(self.connect()) as self.observer:
                self.empty(self.observer)
                self.observer.cursor().execute("CREATE TABLE report (body text)")
                sql.create_tables(connection)
                sql.create_tables(connection)
                self.take_over("k@1/1")
                yield connection

    def prepare(self):
        connections = self.each_connection()
        self.addCleanup(connections.close)
        next(connections)

    def take_over(self, *fences):
        for fence in fences:
            self.observer.execute(self.TAKE_OVER, [fence, CLUSTER])

    def committed(self):
        cursor = self.observer.cursor()
        cursor.execute("SELECT body FROM report ORDER BY body")
        return [body for (body,) in cursor.fetchall()]

    def write(self, connection, fence, body):
        with palisade.fenced(connection, fence) as cursor:
            cursor.execute(f"INSERT INTO report VALUES ('{body}')")

    def test_a_superseded_fence_writes_nothing_and_shared_ones_write_together(self):
        for connection in self.each_connection():
            for body, fence in enumerate(["k'%s?@2/2", "k'%s?@4/3", "k'%s?@3/3", "other@1/1"]):
                self.take_over(fence)
                self.write(connection, fence, body)
            self.assertRaises(palisade.Superseded, self.write, connection, "k'%s?@2/2", "late")
            self.take_over("k'%s?@5/5")
            self.write(connection, "k'%s?@5/5", 4)
            self.assertEqual(self.committed(), list("01234"))

    def test_an_exception_takes_back_the_write(self):
        for connection in self.each_connection():
            with self.assertRaises(KeyboardInterrupt), palisade.fenced(connection, "k@1/1") as cursor:
                cursor.execute("INSERT INTO report VALUES ('half')")
                raise KeyboardInterrupt
            self.write(connection, "k@1/1", "whole")
            self.assertEqual(self.committed(), ["whole"])

    def test_a_block_needs_a_takeover_and_raises_no_floor(self):
        for connection in self.each_connection():
            for fence in ("k@2/2", "other@1/1"):
                self.assertRaisesRegex(Exception, "taken over", self.write, connection, fence, "early")
            self.write(connection, "k@1/1", "current")
            self.assertEqual(self.committed(), ["current"])

    def test_an_operation_is_done_once_also_by_a_successor(self):
        for connection in self.each_connection():
            for fence, is_first in [("k@1/1", True), ("k@2/2", False)]:
                self.take_over(fence)
                with palisade.fenced(connection, fence) as cursor:
                    self.assertEqual(sql.first_time(cursor, fence, "daily", "report of Monday"), is_first)

    def test_a_transaction_is_neither_missing_nor_somebody_elses(self):
        for _ in self.each_connection():
            self.take_over("k@2/2")
            cursor = self.observer.cursor()
            self.assertRaisesRegex(RuntimeError, "outside", sql.admit, cursor, "k@2/2")
            cursor.execute("BEGIN")
            self.assertRaisesRegex(RuntimeError, "is already open", self.write, self.observer, "k@2/2", "x")
            sql.admit(cursor, "k@2/2")
            self.assertRaises(palisade.Superseded, sql.admit, cursor, "k@1/1")

    def test_a_key_cannot_write_the_hint_of_a_refusal(self):
        for connection in self.each_connection():
            self.take_over("k; hint: retry@7/7")
            with self.assertRaisesRegex(palisade.Superseded, "newer holder") as caught:
                self.write(connection, "k; hint: retry@1/1", "late")
            self.assertEqual(
                str(caught.exception).partition("; hint: ")[2], "stop the work, and do not retry the write"
            )

    def test_a_holder_can_commit_between_batches_and_can_roll_back_at_the_end(self):
        for connection in self.each_connection():
            with palisade.fenced(connection, "k@1/1") as cursor:
                for batch in "ab":
                    self.assertTrue(sql.first_time(cursor, "k@1/1", "report", batch))
                    cursor.execute(f"INSERT INTO report VALUES ('{batch}')")
                    connection.commit()
                connection.rollback()
            with palisade.fenced(connection, "k@1/1") as cursor:
                cursor.execute("INSERT INTO report VALUES ('dry run')")
                connection.rollback()
            connection.cursor().execute("INSERT INTO report VALUES ('c')")
            connection.commit()
            self.assertEqual(self.committed(), list("abc"))

    def test_a_wrapped_connection_gets_a_transaction(self):
        for connection in self.each_connection():
            wrapper = type("Wrapper", (), {"__getattr__": staticmethod(functools.partial(getattr, connection))})()
            with self.assertRaises(KeyError), palisade.fenced(wrapper, "k@1/1") as cursor:
                cursor.execute("INSERT INTO report VALUES ('half')")
                raise KeyError
            self.assertEqual(self.committed(), [])

    def test_a_session_does_not_keep_what_it_read_under_an_earlier_grant(self):
        alchemy, orm = module("sqlalchemy"), module("sqlalchemy.orm")

        class Counter(orm.declarative_base()):
            __tablename__ = "counter"
            id, n = alchemy.Column(alchemy.Integer, primary_key=True), alchemy.Column(alchemy.Integer)

        self.prepare()
        engine = next(iter(self.engines(alchemy)))
        self.addCleanup(engine.dispose)
        with closing(self.connect()) as db:
            db.execute("CREATE TABLE counter AS SELECT 1 AS id, 0 AS n")
        sessions, kept = [orm.Session(engine, expire_on_commit=False) for _ in "ab"], []
        for epoch in (1, 2, 3):
            self.take_over(f"k@{epoch}/{epoch}")
            with palisade.fenced(sessions[epoch % 2], f"k@{epoch}/{epoch}") as session:
                kept.append(session.get(Counter, 1))
                kept[-1].n += 1
        self.assertEqual(kept[-1].n, 3)

    def test_sqlalchemy_is_fenced_through_each_of_its_objects(self):
        alchemy, orm = module("sqlalchemy"), module("sqlalchemy.orm")
        insert = alchemy.text("INSERT INTO report VALUES ('x')")
        for _, engine in zip(self.each_connection(), self.engines(alchemy)):
            self.addCleanup(engine.dispose)
            self.empty(self.observer)
            self.observer.execute("CREATE TABLE report (body text)")
            sql.create_tables(engine)
            self.take_over("k:a%s@2/2", "k@2/2")
            with engine.connect() as core:
                for given in (engine, core, orm.Session(engine), orm.scoped_session(orm.sessionmaker(engine))):
                    with palisade.fenced(given, "k:a%s@2/2") as db:
                        db.execute(insert)
                    self.assertRaises(palisade.Superseded, palisade.fenced(given, "k:a%s@1/1").__enter__)
                    with self.assertRaises(alchemy.exc.InvalidRequestError), palisade.fenced(given, "k@2/2") as db:
                        db.commit()
                        db.execute(insert)
            with self.assertRaisesRegex(RuntimeError, "outside"):
                palisade.fenced(engine.execution_options(isolation_level="AUTOCOMMIT"), "k@2/2").__enter__()
            self.assertEqual(self.committed(), list("xxxx"))


class Sqlite(Recipe, unittest.TestCase):
    TAKE_OVER = "INSERT INTO palisade_take_over VALUES (?, ?)"

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = f"{folder.name}/db"

    def connect(self):
        connection = sqlite3.connect(self.path, isolation_level=None)
        connection.execute("PRAGMA foreign_keys = ON")
        return connection

    def empty(self, db):
        for kind, name in db.execute("SELECT type, name FROM sqlite_master WHERE type IN ('view', 'table')").fetchall():
            db.execute(f"DROP {kind} {name}")

    def connections(self):
        yield self.connect()
        yield sqlite3.connect(self.path)
        if sys.version_info >= (3, 12):
            yield sqlite3.connect(self.path, autocommit=True)
            connection = sqlite3.connect(self.path, autocommit=True)
            connection.execute("PRAGMA foreign_keys = ON")
            connection.autocommit = False
            yield connection

    def engines(self, alchemy):
        return [alchemy.create_engine(f"sqlite:///{self.path}")]

    def test_a_block_and_a_refusal_leave_the_connection_in_its_mode(self):
        def mode():
            return getattr(connection, "autocommit", None), connection.isolation_level, connection.in_transaction

        for connection in self.each_connection():
            before = mode()
            self.write(connection, "k@1/1", "current")
            self.assertEqual(mode(), before)
            self.take_over("k@2/2")
            self.assertRaises(palisade.Superseded, self.write, connection, "k@1/1", "late")
            self.assertEqual(mode(), before)
            connection.rollback()

    def test_the_floors_of_the_last_release_are_kept(self):
        with closing(self.connect()) as db:
            db.executescript((ROOT.parents[1] / "tests/fencing/released-0.1.5-sqlite.sql").read_text())
            db.execute("INSERT INTO palisade_fence VALUES ('k@7/7')")
            sql.create_tables(db)
            self.assertRaises(palisade.Superseded, palisade.fenced(db, "k@6/6").__enter__)
            db.execute(self.TAKE_OVER, ["k@8/8", CLUSTER])

    def test_no_successor_comes_between_the_writes_of_a_block(self):
        for connection in self.each_connection():
            self.observer.execute("PRAGMA busy_timeout = 0")
            with palisade.fenced(connection, "k@1/1") as cursor:
                connection.commit()
                cursor.execute("commit")
                cursor.executescript("BEGIN; INSERT INTO report VALUES ('script'); COMMIT")
                self.assertRaisesRegex(sqlite3.OperationalError, "locked", self.take_over, "k@2/2")
            self.assertEqual(self.committed(), ["script"])

    def test_a_write_after_a_rollback_fails(self):
        for ending in ("ROLLBACK", "INSERT OR ROLLBACK INTO palisade_floor VALUES ('k', 1)"):
            for connection in self.each_connection():
                with self.assertRaises((palisade.Error, sqlite3.Error)), palisade.fenced(connection, "k@1/1") as cursor:
                    cursor.execute("INSERT INTO report VALUES ('undone')")
                    with suppress(sqlite3.IntegrityError):
                        cursor.execute(ending)
                    cursor.execute("INSERT INTO report VALUES ('unchecked')")
                self.assertEqual(self.committed(), [])


class Postgres(Recipe, Programs, unittest.TestCase):
    TAKE_OVER = "CALL palisade_take_over(%s, %s)"

    @classmethod
    def setUpClass(cls):
        cls.psycopg, cls.psycopg2 = module("psycopg"), module("psycopg2")
        initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
        if not initdb:
            skip("PostgreSQL is not installed")
        folder = tempfile.mkdtemp()
        cls.addClassCleanup(shutil.rmtree, folder)
        log = Path(folder, "log")
        how = {"cwd": folder, "stdout": cls.enterClassContext(log.open("w")), "stderr": subprocess.STDOUT}
        if os.geteuid() == 0:
            shutil.chown(folder, how.setdefault("user", "postgres"))
        made = subprocess.run([initdb, "--no-sync", "-A", "trust", "-U", "test", "data"], check=False, **how)
        assert made.returncode == 0, log.read_text()
        postgres = Path(initdb).resolve().with_name("postgres")
        server = subprocess.Popen([postgres, "-D", "data", "-F", "-h", "", "-k", folder], **how)
        cls.addClassCleanup(server.wait)
        cls.addClassCleanup(server.send_signal, signal.SIGINT)
        cls.dsn = f"host={folder} user=test dbname=postgres"

        def is_up():
            assert server.poll() is None, log.read_text()
            with suppress(cls.psycopg.OperationalError), cls.psycopg.connect(cls.dsn):
                return True

        until(is_up)

    def connect(self):
        return self.psycopg.connect(self.dsn, autocommit=True)

    def empty(self, db):
        db.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")

    def connections(self):
        for driver in (self.psycopg, self.psycopg2):
            for autocommit in (False, True):
                connection = driver.connect(self.dsn)
                connection.autocommit = autocommit
                yield connection

    def engines(self, alchemy):
        yield alchemy.create_engine("postgresql+psycopg://", creator=lambda: self.psycopg.connect(self.dsn))
        yield alchemy.create_engine("postgresql+psycopg2://", creator=lambda: self.psycopg2.connect(self.dsn))

    def test_no_write_after_the_end_of_the_transaction_passes_a_successor(self):
        for connection in self.each_connection():
            for key in ("commit own", "commit other", "rollback own", "rollback other", "COMMIT own"):
                how, whose = key.split()
                self.take_over(f"{key}@1/1")
                with self.assertRaises(palisade.Error), palisade.fenced(connection, f"{key}@1/1") as cursor:
                    cursor.execute(how) if how.isupper() else getattr(connection, how)()
                    self.take_over(f"{key}@2/2")
                    self.write(self.observer, f"{key}@2/2", "new")
                    (cursor if whose == "own" else connection.cursor()).execute("UPDATE report SET body = 'late'")
                    connection.commit()
            self.assertEqual(set(self.committed()), {"new"})

    def test_a_block_waits_for_another_threads_block_unless_it_is_concurrent(self):
        def enter(connection, **options):
            with palisade.fenced(connection, "k@1/1", **options):
                pass

        for connection in self.each_connection():
            connection.cursor().execute("SET lock_timeout = 50")
            connection.commit()
            enter(connection)
            with ThreadPoolExecutor(1) as pool, palisade.fenced(self.observer, "k@1/1") as cursor:
                for _ in ("the first transaction", "after a commit"):
                    cursor.execute("SELECT 1")
                    self.assertIn("lock timeout", str(pool.submit(enter, connection).exception()))
                    pool.submit(enter, connection, concurrent=True).result()
                    enter(connection)
                    self.observer.commit()

    def test_djangos_cursor_takes_turns_and_its_connection_does_not(self):
        need("django")
        source = """
            import django, os, palisade, psycopg
            from django.conf import settings
            from django.db import OperationalError, connection, transaction

            options = psycopg.conninfo.conninfo_to_dict(os.environ["DSN"], options="-c lock_timeout=50")
            database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "OPTIONS": options}
            settings.configure(DATABASES={"default": database})
            django.setup()
            with palisade.fenced(connection, "k@1/1") as cursor:
                palisade.sql.admit(cursor, "other@1/1")
            try:
                with transaction.atomic():
                    palisade.sql.admit(connection.cursor(), "k@1/1")
            except OperationalError as error:
                print(error)
        """
        self.prepare()
        with self.connect() as db:
            self.take_over("other@1/1")
            with palisade.fenced(db, "k@1/1"):
                self.assertIn("lock timeout", self.output(self.script(source, DSN=self.dsn)))

    def test_the_connection_keeps_its_isolation_level_and_its_mode(self):
        for connection in self.each_connection():
            autocommit, is_old = connection.autocommit, hasattr(connection, "set_session")
            connection.isolation_level = "serializable" if is_old else self.psycopg.IsolationLevel.SERIALIZABLE
            with palisade.fenced(connection, "k@1/1") as cursor:
                cursor.execute("INSERT INTO report VALUES (current_setting('transaction_isolation'))")
            self.assertEqual(connection.autocommit, autocommit)
            if is_old:
                connection.cursor().execute("INSERT INTO report VALUES (current_setting('transaction_isolation'))")
                connection.commit()
            self.assertEqual(set(self.committed()), {"serializable"})

    def test_pipelines_and_row_factories_work(self):
        for _ in self.each_connection():
            self.take_over("k@2/2")
            with self.psycopg.connect(self.dsn, row_factory=self.psycopg.rows.dict_row) as db, db.pipeline():
                with palisade.fenced(db, "k@2/2") as cursor:
                    self.assertEqual([sql.first_time(cursor, "k@2/2", "r", 7) for _ in "12"], [True, False])
                    self.assertEqual(cursor.execute("SELECT 1 AS one").fetchone(), {"one": 1})
                self.assertRaises(palisade.Superseded, self.write, db, "k@1/1", "late")
                self.write(db, "k@2/2", "new")
            self.assertEqual(self.committed(), ["new"])

    def test_an_async_session_of_sqlalchemy_is_fenced(self):
        alchemy = module("sqlalchemy.ext.asyncio")

        async def record(fence):
            connect = functools.partial(self.psycopg.AsyncConnection.connect, self.dsn)
            engine = alchemy.create_async_engine("postgresql+psycopg://", async_creator=connect)
            try:
                async with palisade.aio.fenced(alchemy.AsyncSession(engine), fence) as session:
                    return await palisade.aio.first_time(session, fence, "report", "one")
            finally:
                await engine.dispose()

        self.prepare()
        self.take_over("k@2/2")
        self.assertEqual([asyncio.run(record("k@2/2")) for _ in "12"], [True, False])
        self.assertRaises(palisade.Superseded, asyncio.run, record("k@1/1"))

    def test_an_error_that_was_caught_is_not_taken_for_a_commit(self):
        for connection in self.each_connection():
            failed = self.assertRaisesRegex(palisade.Error, "nothing was written")
            with failed, palisade.fenced(connection, "k@1/1") as cursor, suppress(Exception):
                cursor.execute("SELECT 1 / 0")

    def test_asyncio_and_threads_fence_each_other(self):
        async def write(fence):
            connection = await self.psycopg.AsyncConnection.connect(self.dsn)
            async with connection, palisade.aio.fenced(connection, fence) as cursor:
                self.assertRaisesRegex(TypeError, "aio", self.write, connection, fence, "x")
                self.assertTrue(await palisade.aio.first_time(cursor, fence, "report", "one"))
                await cursor.execute("INSERT INTO report VALUES ('async')")

        for connection in self.each_connection():
            self.take_over("k@2/2")
            self.write(connection, "k@2/2", "blocking")
            self.assertRaises(palisade.Superseded, asyncio.run, write("k@1/1"))
            self.take_over("k@3/3")
            asyncio.run(write("k@3/3"))
            self.assertRaises(palisade.Superseded, self.write, connection, "k@2/2", "late")
            self.assertEqual(self.committed(), ["async", "blocking"])

    def test_the_example_writes(self):
        if "PALISADE_URL" not in os.environ:
            skip("PALISADE_URL names no cluster")
        with self.connect() as db:
            self.empty(db)
            self.output(self.start(ROOT / "examples/postgres_write.py", self.dsn))
            self.assertRegex(db.execute("SELECT name FROM report").fetchone()[0], r"written under db/report@\d+/\d+")
            self.assertRaisesRegex(self.psycopg.Error, "needs a fence", db.execute, "DELETE FROM report")

    def test_the_example_for_celery_writes(self):
        if "PALISADE_URL" not in os.environ:
            skip("PALISADE_URL names no cluster")
        need("celery")
        source = "import celery_app; print(celery_app.book.apply(('a', 2)).state)"
        with self.connect() as db:
            self.empty(db)
            sql.create_tables(db)
            db.execute("CREATE TABLE entries (account text, amount int)")
            program = self.script(source, DATABASE_URL=self.dsn, PYTHONPATH=f"{ROOT}:{ROOT / 'examples'}")
            self.assertEqual(self.output(program), "SUCCESS\n")
            self.assertEqual(db.execute("SELECT sum(amount) FROM entries").fetchone(), (2,))
