"""The migration for MySQL and MariaDB, on both."""

import sys
from urllib.parse import quote

import pytest

from servers import Mysql, shell, snippet

pymysql = pytest.importorskip("pymysql")
PAGE = "fencing/mysql.md"
WRITE = "UPDATE report SET body = 'new'"


@pytest.fixture(scope="module", params=["mariadb", "mysql"])
def server(request):
    with Mysql(request.param) as server:
        yield server


class Shop:
    def __init__(self, server, stack):
        self.server, self.stack = server, stack
        self.name = server.create(snippet("fencing/postgres.md", "CREATE TABLE").replace("text", "varchar(20)"))
        self.client = f"{server.client} {self.name}"

    def protect(self, options="", key="k", check=True):
        return shell(f'palisade sql mysql --table report --key "$KEY" {options} | {self.client}', check=check, KEY=key)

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


def test_the_page_writes_as_an_ordinary_account_and_leaves_no_fence_behind(shop, cluster):
    shell(snippet(PAGE, "palisade sql").replace("mysql shop", shop.client) * 2)
    grants = ("SELECT, UPDATE ON report", "EXECUTE ON PROCEDURE palisade_admit")
    shop.cursor("CREATE USER app@localhost", *(f"GRANT {what} TO app@localhost" for what in grants))
    program = f"""import palisade, pymysql
db = pymysql.connect(unix_socket="{shop.server.folder}/socket", user="app", database="{shop.name}")
{snippet(PAGE, "CALL") * 2}print("written", flush=True)
db.cursor().execute("UPDATE report SET body = 'unfenced'")"""
    output = shell(f'{sys.executable} -c "$PROGRAM"', check=False, PROGRAM=program, **cluster.variables)
    assert output.startswith("written") and "a fence of the lock db/report" in output
    assert shop.cursor("SELECT body FROM report").fetchone() == ("new",)


def test_every_kind_of_write_needs_a_current_fence(shop):
    shop.protect()
    old = shop.cursor("CALL palisade_admit('k@1/1')")
    shop.cursor("CALL palisade_admit('k@2/2')")
    for statement in (
        "UPDATE IGNORE report SET body = ''",
        "INSERT IGNORE INTO report VALUES ('weekly', '')",
        "REPLACE INTO report VALUES ('daily', '')",
        "INSERT INTO report VALUES ('daily', '') ON DUPLICATE KEY UPDATE body = ''",
        "DELETE FROM report",
    ):
        with refused(r"k@1/1 is superseded \(floor 2\).*created again"):
            old.execute(statement)
        for before in ("DO 0", "CALL palisade_admit('K@2/2')", "SET @palisade_fence = 'k@3/3'"):
            with refused("fence of the lock k"):
                shop.cursor(before, statement)
    assert shop.cursor("SELECT * FROM report").fetchall() == (("daily", "old"),)


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_successor_waits_for_an_open_write_and_shuts_out_a_later_one(shop, level):
    shop.protect()
    session = (f"SET SESSION TRANSACTION ISOLATION LEVEL {level}", "SET innodb_lock_wait_timeout = 1")
    old, new = shop.cursor(*session, "CALL palisade_admit('k@1/1')", "BEGIN", WRITE), shop.cursor(*session)
    new.execute("CALL palisade_admit('k@2/1')")
    with refused("Lock wait timeout"):
        new.execute("CALL palisade_admit('k@3/3')")
    for statement in ("COMMIT", "BEGIN", "SELECT * FROM report"):
        old.execute(statement)
    new.execute("CALL palisade_admit('k@3/3')")
    with refused("superseded"):
        old.execute("DELETE FROM report")
    with refused("before the transaction begins"):
        old.execute("CALL palisade_admit('k@3/3')")


def test_each_row_has_its_own_key_whatever_its_characters(shop):
    key = "it's\\ ☃" + "x" * 200 + "/%s"
    shop.protect("--column name", key)
    cursor = shop.cursor()
    cursor.execute("CALL palisade_admit(%s)", [quote(key % "größe" + "@2/2")])
    cursor.execute("INSERT INTO report VALUES ('größe', '')")
    for statement in (WRITE, "UPDATE report SET name = 'other' WHERE name = 'größe'"):
        with refused("fence of the lock"):
            cursor.execute(statement)
    with refused("superseded"):
        cursor.execute("CALL palisade_admit(%s)", [key % "größe" + "@1/1"])
    for bad in (None, "", "k@1/2", "%zz"):
        with refused("invalid fence"):
            cursor.execute("CALL palisade_admit(%s)", [bad])


def test_a_rollout_lists_unfenced_writers_and_a_failed_migration_keeps_the_protection(shop):
    shop.protect("--warn")
    shop.cursor("CALL palisade_admit('k@1/1')", WRITE)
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
