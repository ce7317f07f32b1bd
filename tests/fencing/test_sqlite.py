"""The migration for SQLite, and its page."""

import json
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from servers import Cluster, find, migration, shell, snippet

PAGE = "fencing/mysql.md"
STRICT = """
CREATE TABLE palisade_floor (key TEXT PRIMARY KEY, floor INTEGER NOT NULL) STRICT;
CREATE TABLE palisade_operation (
    resource TEXT, id TEXT, epoch INTEGER NOT NULL, done_at TEXT NOT NULL DEFAULT current_timestamp,
    PRIMARY KEY (resource, id)) STRICT;"""
WRITE, INSERT = "UPDATE report SET body = 'new'", "INSERT INTO report VALUES ('weekly', '')"
OVERWRITES = (
    "UPDATE OR IGNORE report SET body = ''",
    "REPLACE INTO report VALUES ('daily', '')",
    "INSERT INTO report VALUES ('daily', '') ON CONFLICT (name) DO UPDATE SET body = ''",
    "DELETE FROM report",
)
A, B = "a" * 16, "b" * 16


class Reports(sqlite3.Connection):
    def protect(self, *options: str, table: str = "report", key: str = "k") -> None:
        try:
            for statement in json.loads(migration("sqlite", "--statements", "--table", table, "--key", key, *options)):
                self.execute(statement)
        finally:
            self.rollback()

    def take_over(self, fence: str | None, cluster: str | None = A) -> None:
        self.execute("INSERT INTO palisade_take_over VALUES (?, ?)", [fence, cluster])

    def write(self, statement: str, *fences: str) -> None:
        self.execute("BEGIN")
        self.executemany("INSERT INTO palisade_fence VALUES (?)", zip(fences))
        self.run(statement, "DELETE FROM palisade_pass", "COMMIT")

    def run(self, *statements: str) -> None:
        for statement in statements:
            self.execute(statement)

    def rows(self, table: str) -> list[Any]:
        return self.execute(f"SELECT * FROM {table}").fetchall()


@pytest.fixture
def db(tmp_path: Path) -> Iterator[Reports]:
    with closing(sqlite3.connect(tmp_path / "reports.db", isolation_level=None, factory=Reports)) as db:
        db.executescript("PRAGMA foreign_keys = ON; PRAGMA synchronous = OFF; PRAGMA trusted_schema = OFF")
        db.executescript(snippet("fencing/postgres.md", "CREATE TABLE report"))
        yield db


def refused(words: str) -> Any:
    return pytest.raises(sqlite3.Error, match=words)


@pytest.mark.parametrize("tables", ["", STRICT], ids=["new", "strict"])
def test_the_script_of_the_page_writes_only_with_a_current_fence(db: Reports, tmp_path: Path, tables: str) -> None:
    def write(fence: str, statements: str) -> str:
        script = snippet(PAGE, "BEGIN").replace("UPDATE report SET body = 'new' WHERE name = 'daily';", statements)
        return shell(script, tmp_path, False, PALISADE_FENCE=fence, PALISADE_FENCE_CLUSTER=A)

    db.executescript(tables)
    set_up, once = snippet(PAGE, "palisade sql sqlite"), snippet(PAGE, "changes()")
    shell(set_up * 2, tmp_path)
    for fence in ("db/report@11/10", "db/report@10/10"):
        assert write(fence, once) == ""
    if tables:
        db.execute("CREATE VIEW own AS SELECT floor FROM palisade_floor")
        shell(f'{find("sqlite3")} reports.db <<<"$SQL"', tmp_path, SQL=snippet("../OLDER_RELEASES.md", "strict_floor"))
        shell(set_up, tmp_path)
        assert "STRICT" not in str(db.rows("sqlite_master")) and db.rows("own") == [(10,)]
        assert write("db/report@10/10", once) == ""
    assert "superseded" in write("db/report@9/9", "DELETE FROM report;")
    assert "needs a fence of the lock db/report" in write("it's@1/2@1/1", "DELETE FROM report;")
    assert db.rows("report") == [("daily", "old, extended")]


def test_the_program_of_the_page_writes(db: Reports, tmp_path: Path, cluster: Cluster) -> None:
    shell(snippet(PAGE, "palisade sql sqlite"), tmp_path)
    program = "import palisade, sqlite3\n" + snippet(PAGE, "fence_at") * 2
    shell(f'{sys.executable} -c "$PROGRAM"', tmp_path, PROGRAM=program, **cluster.variables)
    assert db.rows("report") == [("daily", "new")]


@pytest.mark.parametrize("statement", [INSERT, *OVERWRITES])
def test_every_kind_of_write_needs_a_takeover_and_a_current_fence(db: Reports, statement: str) -> None:
    db.protect()
    for fence in ("k@1/1", "k@2/2", "K@2/2"):
        db.take_over(fence)
    for fences, words in (([], "fence_at"), (["K@2/2"], "lock k"), (["k@1/1"], "superseded"), (["k@3/3"], "take_over")):
        with refused(words):
            db.write(statement, *fences)
    assert db.rows("report") == [("daily", "old")]
    db.write(statement, "k@2/2", "k@2/2")
    assert db.rows("report") != [("daily", "old")]
    with refused("needs a fence"):
        db.execute("INSERT INTO report VALUES ('yearly', '')")


def test_a_fence_never_outlasts_its_transaction(db: Reports) -> None:
    db.protect()
    db.take_over("k@1/1")
    with refused("FOREIGN KEY"):
        db.execute("INSERT INTO palisade_fence VALUES ('k@1/1')")
    db.execute("PRAGMA foreign_keys = OFF")
    with refused("PRAGMA foreign_keys = ON"):
        db.execute("INSERT INTO palisade_fence VALUES ('k@1/1')")
    assert db.rows("palisade_pass") == []


def test_only_a_takeover_raises_a_floor(db: Reports) -> None:
    db.protect()
    db.take_over("k@1/1")
    for statement in (
        "INSERT INTO palisade_fence VALUES ('k@2/2')",
        "INSERT INTO palisade_floor VALUES ('new', 2)",
        "UPDATE palisade_floor SET floor = 2",
    ):
        with refused("palisade_take_over"):
            db.execute(statement)
    assert db.rows("palisade_floor") == [("k", 1)]


@pytest.mark.parametrize("release", ["0.1.3", "0.1.5"])
def test_a_database_keeps_its_floors_and_serves_one_cluster_until_it_adopts_another(db: Reports, release: str) -> None:
    db.executescript(Path(__file__).with_name(f"released-{release}-sqlite.sql").read_text())
    db.execute("INSERT INTO palisade_admit VALUES ('k', 5, 5)")
    db.execute("INSERT INTO palisade_operation VALUES ('r', 'once', 5, '')")
    db.protect()
    assert not db.execute("SELECT name FROM sqlite_master WHERE name = 'palisade_admit'").fetchall()
    with refused("superseded"):
        db.take_over("k@4/4", B)
    for bad in (None, "", "CLUSTER_ID", "g" * 16):
        with refused("invalid cluster ID"):
            db.take_over("k@6/6", bad)
        with refused("invalid cluster ID"):
            db.execute("INSERT INTO palisade_adopt VALUES (?)", [bad])
    db.take_over("k@6/6", A.upper())
    db.take_over("k@6/6")
    for fence in ("k@1/1", "k@7/7", "new@1/1"):
        with refused(r"belongs to another cluster.*palisade_adopt VALUES \('CLUSTER_ID'\)"):
            db.take_over(fence, B)
    db.write(WRITE, "k@6/6")
    db.execute("INSERT INTO palisade_adopt VALUES (?)", [B])
    db.take_over("k@1/1", B)
    with refused("has not taken over"):
        db.write(WRITE, "k@6/6")
    assert (db.rows("palisade_floor"), len(db.rows("palisade_operation"))) == ([("k", 1)], 1)


def test_an_encoded_fence_means_the_same_key(db: Reports) -> None:
    db.protect()
    keys = [" k", "100%41", "a@1/2", "größe", "\u0800☃\uffee", "😀\U00040000\U0010fffd", "é" * 256]
    for key in keys:
        db.take_over(f"{key}@1/1")
        db.take_over(quote(f"{key}@2/2"))
    assert dict(db.rows("palisade_floor")) == dict.fromkeys(keys, 2)
    for bad in (None, "", "k", "k@1", "@1/1", "k@1/2", "k@0/0", "k@2/1/1", "%zzk%401/1", "k%401/1%"):
        with refused("invalid fence"):
            db.take_over(bad)


def test_each_row_has_its_own_key_whatever_the_names(db: Reports) -> None:
    db.execute('CREATE TABLE "it\'s ""x""" ("order id" INTEGER PRIMARY KEY)')
    db.protect("--column=order id", table='it\'s "x"', key="it's ☃/%s")
    db.execute('ALTER TABLE "it\'s ""x""" RENAME TO orders')
    db.execute('ALTER TABLE orders RENAME "order id" TO id')
    one, two = "it's ☃/1@1/1", "it's ☃/2@1/1"
    db.take_over(one)
    db.take_over(two)
    db.write("INSERT INTO orders VALUES (NULL)", one)
    for fence in (one, two):
        with refused("needs a fence"):
            db.write("UPDATE orders SET id = 2", fence)
    db.write("UPDATE orders SET id = 2", one, two)


def test_inserts_that_need_no_lock_cannot_overwrite(db: Reports) -> None:
    db.protect()
    db.protect("--operations=update,delete")
    db.execute(INSERT)
    db.execute("INSERT OR IGNORE INTO report VALUES ('yearly', '')")
    db.take_over("k@1/1")
    for statement in OVERWRITES:
        with refused("needs a fence"):
            db.execute(statement)
    for statement in OVERWRITES:
        db.write(statement, "k@1/1")


def test_protecting_again_never_takes_a_protection_away_by_mistake(db: Reports) -> None:
    db.protect()
    with refused("no such column"):
        db.protect("--column=typo", key="%s")
    db.executescript("ALTER TABLE report RENAME TO summary; CREATE TABLE report (name, body)")
    for table in ("report", "summary"):
        with refused("--renamed-from"):
            db.protect(table=table)
    db.protect("--renamed-from=report", table="summary")
    db.protect()
    for statement in ("DELETE FROM summary", INSERT):
        with refused("needs a fence"):
            db.execute(statement)
    assert "cannot warn" in shell("palisade sql sqlite --table report --key k --warn", check=False)
