"""The migration for MySQL and MariaDB, on both."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

import pytest

from servers import Mysql, find, migration, shell, snippet, until

pymysql = pytest.importorskip("pymysql")
PAGE = "fencing/mysql.md"
WRITE = "UPDATE report SET body = 'new'"
RELEASED = {it: Path(__file__).with_name(f"released-{it}-mysql.sql") for it in ("0.1.4", "0.1.5")}
A, B = "a" * 16, "b" * 16


@pytest.fixture(scope="module", params=["mariadb", "mysql"])
def server(request):
    with Mysql(request.param) as server:
        yield server


class Shop:
    def __init__(self, server, stack):
        self.server, self.stack = server, stack
        self.name = server.create(snippet("fencing/postgres.md", "CREATE TABLE").replace("text", "varchar(20)"))
        self.client = f"{server.client} {self.name}"

    def protect(self, options="", key="k", check=True, table="report"):
        return shell(f'palisade sql mysql --table {table} --key "$KEY" {options} | {self.client}', check=check, KEY=key)

    def cursor(self, *statements, **options):
        cursor = self.stack.enter_context(self.server.connect(database=self.name, autocommit=True, **options)).cursor()
        for statement in statements:
            cursor.execute(statement)
        return cursor


@pytest.fixture
def shop(server, stack):
    return Shop(server, stack)


def refused(words):
    return pytest.raises(pymysql.Error, match=words)


def take_over(fence, cluster=A):
    return f"CALL palisade_take_over('{fence} {cluster}')"


def holding(*fences):
    """The statements of a holder that has these fences."""
    return [*map(take_over, fences), "SET @palisade_fence = '{}'".format("\n".join(fences))]


def test_the_page_writes_as_an_ordinary_account_and_leaves_no_fence_behind(shop, cluster):
    shell(snippet(PAGE, "palisade sql").replace("mysql shop", shop.client) * 2)
    grants = ("SELECT, UPDATE ON report", "EXECUTE ON PROCEDURE palisade_take_over")
    shop.cursor("CREATE USER app@localhost", *(f"GRANT {what} TO app@localhost" for what in grants))
    program = f"""import os, palisade, pymysql
db = pymysql.connect(unix_socket="{shop.server.folder}/socket", user="app", database="{shop.name}")
{snippet(PAGE, "db.commit") * 2}print("written", flush=True)
db.cursor().execute("UPDATE report SET body = 'unfenced'")"""
    output = shell(f'{sys.executable} -c "$PROGRAM"', check=False, PROGRAM=program, **cluster.variables)
    assert output.startswith("written") and "a fence of the lock db/report" in output
    assert shop.cursor("SELECT body FROM report").fetchone() == ("new",)


def test_every_kind_of_write_needs_a_current_fence(shop):
    shop.protect()
    old = shop.cursor(*holding("k@1/1"))
    shop.cursor(*holding("k@2/2"))
    for statement in (
        "UPDATE IGNORE report SET body = ''",
        "INSERT IGNORE INTO report VALUES ('weekly', '')",
        "REPLACE INTO report VALUES ('daily', '')",
        "INSERT INTO report VALUES ('daily', '') ON DUPLICATE KEY UPDATE body = ''",
        "DELETE FROM report",
    ):
        with refused(r"k@1/1 is superseded \(floor 2\)"):
            old.execute(statement)
        for before in ([], holding("K@2/2"), ["SET @palisade_fence = 'k@3/3'"]):
            with refused("fence_at.*fence of the lock k"):
                shop.cursor(*before, statement)
    assert shop.cursor("SELECT * FROM report").fetchall() == (("daily", "old"),)


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_successor_waits_for_an_open_write_and_shuts_out_a_later_one(shop, level):
    shop.protect()
    session = (f"SET SESSION TRANSACTION ISOLATION LEVEL {level}", "SET innodb_lock_wait_timeout = 1")
    old, new = shop.cursor(*session, *holding("k@1/1"), "BEGIN", WRITE), shop.cursor(*session)
    new.execute(take_over("k@2/1"))
    with refused("Lock wait timeout"):
        new.execute(take_over("k@3/3"))
    for statement in ("COMMIT", "BEGIN", "SELECT * FROM report"):
        old.execute(statement)
    new.execute(take_over("k@3/3"))
    with refused("superseded"):
        old.execute("DELETE FROM report")
    with refused("before the transaction begins"):
        old.execute(take_over("k@3/3"))


def test_each_row_has_its_own_key_whatever_its_characters(shop):
    key = "it's\\ ☃" + "x" * 200 + "/%s"
    shop.protect("--column name", key)
    cursor = shop.cursor()
    for statement in holding(quote(key % "größe" + "@2/2")):
        cursor.execute(statement)
    cursor.execute("INSERT INTO report VALUES ('größe', '')")
    for statement in (WRITE, "UPDATE report SET name = 'other' WHERE name = 'größe'"):
        with refused("fence of the lock"):
            cursor.execute(statement)
    with refused("superseded"):
        cursor.execute("CALL palisade_take_over(%s)", [key % "größe" + f"@1/1 {A}"])
    for bad in (None, "", "k@1/2", "%zz"):
        with refused("invalid fence"):
            cursor.execute("CALL palisade_take_over(%s)", [bad and f"{bad} {A}"])


def test_a_rollout_lists_unfenced_writers_and_a_failed_migration_keeps_the_protection(shop):
    shop.protect("--warn")
    shop.cursor(*holding("k@1/1"), WRITE)
    assert shop.cursor(WRITE, "SELECT table_name FROM palisade_warning").fetchall() == (("report",),)
    shop.protect()
    assert "Unknown column" in shop.protect("--column typo", "%s", check=False)
    shop.cursor(
        "ALTER TABLE report ADD up varchar(20), ADD FOREIGN KEY (up) REFERENCES report (name) ON DELETE CASCADE"
    )
    assert "foreign key" in shop.protect(check=False)
    with refused("fence of the lock"):
        shop.cursor("INSERT INTO report (name) VALUES ('weekly')")
    shop.cursor("DROP TABLE report", "CREATE TABLE report (n int) ENGINE = MyISAM")
    assert "only an InnoDB" in shop.protect(check=False)


def test_a_takeover_is_committed_and_leaves_nothing_on_its_connection(shop):
    shop.protect()
    old, new = shop.cursor(*holding("k@1/1"), WRITE), shop.cursor("SET autocommit = 0", "SET @palisade_fence = 'k@2/2'")
    for statement in (f"CALL palisade_take_over('k@2/2 {A}')", "ROLLBACK"):
        new.execute(statement)
    for statement in (WRITE, f"CALL palisade_take_over('k@1/1 {A}')"):
        with refused("superseded"):
            old.execute(statement)
    for cursor in (old, new):
        cursor.execute("SELECT @palisade_fence, @palisade_cluster FROM report")
        assert cursor.fetchone() == (None, None)
    with refused("before the transaction begins"):
        new.execute(take_over("k@3/3"))
    shop.cursor(*holding("k@2/2"), WRITE)


@pytest.mark.parametrize("has_floor", [True, False])
def test_a_takeover_that_waits_for_a_newer_one_never_lowers_the_floor(shop, has_floor):
    def lock_waits():
        observer.execute("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_waits'")
        return observer.fetchone()

    shop.protect()
    observer = shop.cursor()
    shop.cursor(take_over("k@1/1" if has_floor else "other@1/1"))
    new, before = shop.cursor("BEGIN", f"CALL palisade_raise_floor('k@3/3', '{A}')"), lock_waits()
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(shop.cursor, take_over("k@2/2"))
        until(lambda: lock_waits() != before)
        new.execute("COMMIT")
        with refused(r"superseded \(floor 3\)"):
            waiting.result()
    shop.cursor("SET @palisade_fence = 'k@3/3'", WRITE)


def test_one_statement_writes_under_several_fences(shop):
    shop.protect("--column name", "a b/%s")
    both = shop.cursor(*holding("a b/daily@1/1@1/1", "a b/daily@2/2", "a b/weekly@1/1"))
    both.execute("UPDATE report SET name = 'weekly'")
    with refused("fence of the lock a b/yearly"):
        both.execute("UPDATE report SET name = 'yearly'")
    shop.cursor(*holding("a b/daily@3/3"))
    with refused("daily@2/2 is superseded"):
        both.execute("UPDATE report SET name = 'daily'")
    both.execute(WRITE)


def test_a_database_refuses_another_cluster_until_it_is_adopted(shop):
    shop.protect()
    cursor = shop.cursor(take_over("k@5/5", A.upper()), take_over("k@5/5", f"{'c' * 32}-{A}"))
    for fence in ("k@1/1", "k@5/5", "k@6/6", "new@1/1"):
        with refused(rf"another cluster.*palisade_adopt\('{B}'\)"):
            cursor.execute(take_over(fence, B))
    for statement in (
        *(take_over("k@5/5", bad) for bad in ("", "prod", "c" * 32)),
        "CALL palisade_take_over('k@5/5')",
        "CALL palisade_adopt('CLUSTER_ID')",
    ):
        with refused("invalid cluster ID"):
            cursor.execute(statement)
    with refused("only a takeover"):
        cursor.execute("INSERT INTO palisade_floor VALUES ('k', 6) ON DUPLICATE KEY UPDATE floor = 6")
    old = shop.cursor(*holding("k@6/6"), WRITE)
    shop.cursor(f"CALL palisade_adopt('{B}')", take_over("k@1/1", B), "SET @palisade_fence = 'k@1/1'", WRITE)
    with refused("fence of the lock"):
        old.execute(WRITE)
    with refused("another cluster"):
        old.execute(take_over("k@7/7"))


@pytest.mark.parametrize("statement", [WRITE, "DELETE FROM report", "INSERT INTO report VALUES ('weekly', '')"])
def test_a_snapshot_from_before_the_takeover_cannot_write(shop, statement):
    shop.protect()
    early = shop.cursor(take_over("k@1/1"), "BEGIN", "SELECT * FROM report", "SET @palisade_fence = 'k@2/2'")
    shop.cursor(take_over("k@2/2"))
    with refused("palisade_take_over before the transaction"):
        early.execute(statement)
    early.execute("ROLLBACK")
    assert early.execute(statement) == 1


def test_each_takeover_can_have_a_new_connection(shop):
    """The server reuses a trigger that it has parsed for an earlier connection."""
    shop.protect("--column name", "%s")
    for epoch in range(1, 100):
        with shop.server.connect(database=shop.name, autocommit=True) as db:
            for statement in (
                *holding(f"daily@{epoch}/{epoch}"),
                WRITE,
            ):
                db.cursor().execute(statement)


def test_dropped_floors_are_not_created_again(shop):
    shop.protect()
    old = shop.cursor(*holding("k@1/1"), "DROP TABLE palisade_floor, palisade_cluster, palisade_warning")
    assert "palisade_floor was dropped" in shop.protect(check=False)
    with refused("palisade_floor"):
        old.execute(WRITE)
    shop.cursor("DROP PROCEDURE palisade_adopt")
    shop.protect()
    shop.cursor(*holding("k@2/2"), WRITE)


def test_only_the_listed_operations_need_a_fence(shop):
    shop.protect()
    shop.protect("--operations update,delete")
    cursor = shop.cursor("INSERT INTO report VALUES ('weekly', '')")
    for statement in (WRITE, "DELETE FROM report", "REPLACE INTO report VALUES ('daily', '')"):
        with refused("fence of the lock"):
            cursor.execute(statement)


def test_only_the_account_of_the_migration_can_backfill(shop):
    shop.protect()
    shop.cursor("CREATE USER IF NOT EXISTS filler@localhost", "GRANT UPDATE ON report TO filler@localhost")
    for value in (1, "'ON'"):
        shop.cursor(f"SET @palisade_unfenced = {value}", WRITE)
    for value, user in ((1, "filler"), (0, "root")):
        with refused("fence of the lock"):
            shop.cursor(f"SET @palisade_unfenced = {value}", WRITE, user=user)


def test_renames_never_leave_old_triggers_and_never_take_another_tables(shop):
    shop.protect("--column name", "%s")
    shop.cursor("ALTER TABLE report RENAME COLUMN name TO title")
    shop.protect("--column title", "%s")
    shop.cursor(*holding("daily@1/1"), WRITE, "RENAME TABLE report TO summary", "CREATE TABLE report (body text)")
    assert "summary was renamed; first drop it, or protect it with --renamed-from report" in shop.protect(check=False)
    assert "add --renamed-from report" in shop.protect(check=False, table="summary")
    for _ in range(2):
        shop.protect("--renamed-from report", table="summary")
    shop.protect()
    shop.cursor(*holding("k@1/1"), "UPDATE summary SET body = ''")
    assert "was renamed" in shop.protect("--renamed-from report", check=False, table="summary")
    for statement in ("DELETE FROM summary", "INSERT INTO report VALUES ('')"):
        with refused("fence of the lock k"):
            shop.cursor(statement)


@pytest.mark.parametrize("options", ["", "--routines"])
def test_a_dump_keeps_the_floors_and_the_cluster(shop, stack, options):
    shop.protect("--column name", "%s")
    shop.cursor(f"CALL palisade_take_over('daily@2/2 {A}')")
    copy = Shop(shop.server, stack)
    dump = shop.client.replace(find("mariadb"), find(shop.server.dump[0]))
    shell(f"{dump} {' '.join(shop.server.dump[1:])} {options} | {copy.client}")
    if not options:
        with refused("palisade_check does not exist"):
            copy.cursor("SET @palisade_fence = 'daily@1/1'", WRITE)
        copy.protect("--column name", "%s")
    with refused("superseded"):
        copy.cursor("SET @palisade_fence = 'daily@1/1'", WRITE)
    with refused("another cluster"):
        copy.cursor(f"CALL palisade_take_over('daily@3/3 {B}')")
    copy.cursor(*holding("daily@3/3"), WRITE)


@pytest.mark.parametrize("releases", ["0.1.4", "0.1.5", "0.1.4 0.1.5"])
def test_the_migration_keeps_floors_and_grants_and_leaves_no_old_trigger_unsafe(shop, releases):
    for release in releases.split():
        shell(f"{shop.client} <{RELEASED[release]}")
    shop.cursor("CALL palisade_admit('k@5/5')", "CREATE USER IF NOT EXISTS taker@localhost")
    grant = "GRANT EXECUTE ON PROCEDURE palisade_take_over TO taker@localhost"
    if releases != "0.1.4":
        shop.cursor(grant)
    shell(f"palisade sql mysql | {shop.client}")
    if releases == "0.1.4":
        with refused("palisade_require does not exist"):
            shop.cursor(grant, "SET @palisade_fence = 'k@5/5'", WRITE)
        shop.protect()
    with refused("palisade_admit does not exist"):
        shop.cursor("CALL palisade_admit('k@6/6')")
    with refused("superseded"):
        shop.cursor(take_over("k@4/4", B))
    early = shop.cursor("SET @palisade_fence = 'k@5/5'", WRITE, "BEGIN", "SELECT * FROM report")
    shop.cursor(take_over("k@6/6"), user="taker")
    for fence, words in (("k@5/5", "superseded"), ("k@6/6", "before the transaction")):
        early.execute("SET @palisade_fence = %s", [fence])
        with refused(words):
            early.execute(WRITE)


def test_a_driver_runs_the_list_of_statements(shop):
    options = ["--table=report", "--key=a;//%s", "--column=name", "--statements"]
    shop.cursor(*json.loads(migration("mysql", *options)) * 2)
    with refused("fence of the lock a;//daily"):
        shop.cursor(WRITE)
