import asyncio
import glob
import importlib
import os
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import unittest
from contextlib import closing, suppress

import palisade
from palisade import sql

from .support import ROOT, Programs, need, skip, until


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
                for table in ("palisade_floor", "palisade_operation", "report"):
                    self.observer.cursor().execute(f"DROP TABLE IF EXISTS {table}")
                self.observer.cursor().execute("CREATE TABLE report (body text)")
                sql.create_tables(connection)
                sql.create_tables(connection)
                yield connection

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
                self.write(connection, fence, body)
            self.assertRaises(palisade.Superseded, self.write, connection, "k'%s?@2/2", "late")
            self.write(connection, "k'%s?@5/5", 4)
            self.assertEqual(self.committed(), list("01234"))

    def test_an_exception_takes_back_the_write_and_the_floor(self):
        for connection in self.each_connection():
            with self.assertRaises(KeyboardInterrupt), palisade.fenced(connection, "k@2/2") as cursor:
                cursor.execute("INSERT INTO report VALUES ('half')")
                raise KeyboardInterrupt
            self.write(connection, "k@1/1", "whole")
            self.assertEqual(self.committed(), ["whole"])

    def test_an_operation_is_done_once_also_by_a_successor(self):
        for connection in self.each_connection():
            for fence, is_first in [("k@1/1", True), ("k@2/2", False)]:
                with palisade.fenced(connection, fence) as cursor:
                    self.assertEqual(sql.first_time(cursor, fence, "daily", "report of Monday"), is_first)

    def test_a_transaction_is_neither_missing_nor_somebody_elses(self):
        for _ in self.each_connection():
            cursor = self.observer.cursor()
            self.assertRaisesRegex(RuntimeError, "outside", sql.admit, cursor, "k@2/2")
            cursor.execute("BEGIN")
            self.assertRaisesRegex(RuntimeError, "is already open", self.write, self.observer, "k@2/2", "x")
            sql.admit(cursor, "k@2/2")
            self.assertRaises(palisade.Superseded, sql.admit, cursor, "k@1/1")


class Statements(unittest.TestCase):
    def test_they_are_those_of_the_rust_crate(self):
        source = (ROOT.parent / "fence/src/sql.rs").read_text()
        rust = dict(re.findall(r'pub const (\w+): &str = "\n([^"]*)"', source))
        for name, dialect, mark in [("POSTGRES", sql._POSTGRES, "%s"), ("SQLITE", sql._SQLITE, "?")]:
            self.assertEqual(";\n".join(dialect.tables[-2:]) + ";", rust[f"{name}_TABLES"])
            self.assertEqual(dialect.admit, re.sub(r"[$?]\d", mark, rust[f"{name}_ADMIT"]))
            self.assertEqual(dialect.record, re.sub(r"[$?]\d", mark, rust[f"{name}_BEGIN"]))


class Sqlite(Recipe, unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = f"{folder.name}/db"

    def connect(self):
        return sqlite3.connect(self.path, isolation_level=None)

    def connections(self):
        yield self.connect()
        yield sqlite3.connect(self.path)
        if sys.version_info >= (3, 12):
            yield sqlite3.connect(self.path, autocommit=True)
            yield sqlite3.connect(self.path, autocommit=False)


class Postgres(Recipe, Programs, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.psycopg, cls.psycopg2 = module("psycopg"), module("psycopg2")
        initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
        if not initdb:
            skip("PostgreSQL is not installed")
        folder = tempfile.mkdtemp()
        cls.addClassCleanup(shutil.rmtree, folder)
        how = {"cwd": folder, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        if os.geteuid() == 0:
            shutil.chown(folder, how.setdefault("user", "postgres"))
        subprocess.run([initdb, "--no-sync", "-A", "trust", "-U", "test", "data"], check=True, **how)
        postgres = os.path.join(os.path.dirname(initdb), "postgres")
        server = subprocess.Popen([postgres, "-D", "data", "-F", "-h", "", "-k", folder], **how)
        cls.addClassCleanup(server.wait)
        cls.addClassCleanup(server.send_signal, signal.SIGINT)
        cls.dsn = f"host={folder} user=test dbname=postgres"

        def is_up():
            with suppress(cls.psycopg.OperationalError), cls.psycopg.connect(cls.dsn):
                return True

        until(is_up)

    def connect(self):
        return self.psycopg.connect(self.dsn, autocommit=True)

    def connections(self):
        for driver in (self.psycopg, self.psycopg2):
            for autocommit in (False, True):
                connection = driver.connect(self.dsn)
                connection.autocommit = autocommit
                yield connection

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
                await cursor.execute("INSERT INTO report VALUES ('async')")

        for connection in self.each_connection():
            self.write(connection, "k@2/2", "blocking")
            self.assertRaises(palisade.Superseded, asyncio.run, write("k@1/1"))
            asyncio.run(write("k@3/3"))
            self.assertRaises(palisade.Superseded, self.write, connection, "k@2/2", "late")
            self.assertEqual(self.committed(), ["async", "blocking"])

    def test_the_example_writes(self):
        if "PALISADE_URL" not in os.environ:
            skip("PALISADE_URL names no cluster")
        self.output(self.start(ROOT / "examples/postgres_write.py", self.dsn))
        with self.connect() as self.observer:
            self.assertRegex(self.committed()[-1], r"written under db/report@\d+/\d+")

    def test_the_examples_for_fastapi_and_celery_write(self):
        if "PALISADE_URL" not in os.environ:
            skip("PALISADE_URL names no cluster")
        need("fastapi"), need("celery")
        source = """
            import asyncio, celery_app, fastapi_app

            async def post():
                async def send(message):
                    sent.append(message)

                sent, path = [], "/accounts/a/entries"
                scope = {"type": "http", "method": "POST", "path": path, "query_string": b"amount=1", "headers": []}
                await fastapi_app.app(scope, None, send)
                return sent[0]["status"]

            async def main():
                return set(await asyncio.gather(*(post() for _ in range(8))))

            print(asyncio.run(main()), celery_app.book.apply(("a", 2)).state)
        """
        with self.connect() as db:
            sql.create_tables(db)
            db.execute("CREATE TABLE entries (account text, amount int)")
            program = self.script(source, DATABASE_URL=self.dsn, PYTHONPATH=f"{ROOT}:{ROOT / 'examples'}")
            self.assertEqual(self.output(program), "{200} SUCCESS\n")
            self.assertEqual(db.execute("SELECT sum(amount) FROM entries").fetchone(), (10,))
