"""Today's migration keeps the floors and operations in a database that any release has set up."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from servers import find, migration, shell
from test_postgres import WRITE, A, B, refused, take_over, write

# The last floor does not fit a double.
FLOORS = {"k": 5, "teams/a@b": 12, "restored": 2**53 + 1}
# About the first leap of a cluster that 0.1.5 has run.
LEAP = 2**51
INSERT = "INSERT INTO palisade_floor VALUES ('{key}', {floor});"
DONE = "INSERT INTO palisade_operation (resource, id, epoch) VALUES ('report', 'Monday', 5);"
FIRST_SQLITE = """
CREATE TABLE palisade_floor (key TEXT PRIMARY KEY, floor INTEGER NOT NULL) STRICT;
CREATE TABLE palisade_operation (
    resource TEXT, id TEXT, epoch INTEGER NOT NULL, done_at TEXT NOT NULL DEFAULT current_timestamp,
    PRIMARY KEY (resource, id)) STRICT;"""
# Each set-up, with the statement by which its release raised a floor.
POSTGRES = {
    "released-first.sql": INSERT,
    "released.sql": "SELECT palisade_admit('{key}', {floor}, {floor});",
    "released-0.1.4.sql": "SELECT palisade_admit('{fence}');",
    "released-0.1.5.sql": "CALL palisade_take_over('{fence}', '{cluster}');",
    "released-0.2.0.sql": "CALL palisade_take_over('{fence}', '{cluster}');",
}
MYSQL = {
    "released-0.1.4-mysql.sql": "CALL palisade_admit('{fence}');",
    "released-0.1.5-mysql.sql": "CALL palisade_take_over('{fence} {cluster}');",
    "released-0.2.0-mysql.sql": "CALL palisade_take_over('{fence} {cluster}');",
}
SQLITE = {
    "first": INSERT,
    "released-0.1.3-sqlite.sql": "INSERT INTO palisade_admit VALUES ('{key}', {floor}, {floor});",
    "released-0.1.5-sqlite.sql": "INSERT INTO palisade_fence VALUES ('{fence}');",
    "released-0.2.0-sqlite.sql": "INSERT INTO palisade_take_over VALUES ('{fence}', '{cluster}');",
}
# Today's statements.
TAKE_OVER = {
    "postgres": "CALL palisade_take_over('{fence}', '{cluster}');",
    "mysql": "CALL palisade_take_over('{fence} {cluster}');",
    "sqlite": "INSERT INTO palisade_take_over VALUES ('{fence}', '{cluster}');",
}
# Each way in which a release could protect a table, and whether the table only warns.
PROTECTIONS = [
    ("released-0.1.4.sql", "palisade_protect('report', 'k')", False),
    ("released-0.1.4.sql", "palisade_protect('report', 'k', warn => true)", True),
    ("released-0.1.5.sql", "palisade_protect('report', 'k')", False),
    ("released-0.1.5.sql", "palisade_protect_table('report', 'k', mode => 'warn')", True),
    ("released-0.1.5.sql", "palisade_protect_table('report', 'k', operations => 'update', mode => 'lenient')", False),
    ("released-0.1.5.sql", "palisade_protect_table('report', 'k')", False),
]


def read(name):
    return Path(__file__).with_name(name).read_text()


def at_floors(statement, offset=0, cluster=A):
    """The statement for each key, with an epoch so far from the key's floor."""
    epochs = {key: floor + offset for key, floor in FLOORS.items()}
    return [statement.format(key=key, floor=n, fence=f"{key}@{n}/{n}", cluster=cluster) for key, n in epochs.items()]


def keeps_floors(sql, statement):
    for stale in at_floors(statement, -1):
        assert "superseded" in sql(stale, check=False)
    sql("".join(at_floors(statement) + at_floors(statement, 1) + at_floors(statement, LEAP)))
    assert "belongs to" in sql(at_floors(statement, LEAP + 1, B)[0], check=False)


@pytest.mark.parametrize(
    ("server", "release"),
    [
        *(("postgres", name) for name in POSTGRES),
        *(pytest.param(kind, name, marks=pytest.mark.mysql) for kind in ("mariadb", "mysql") for name in MYSQL),
    ],
    indirect=["server"],
    scope="module",
)
def test_a_server_keeps_the_floors_of_a_release(shop, release):
    def sql(text, check=True):
        return shell(f'{shop.client} <<<"$SQL"', check=check, SQL=text)

    is_postgres = shop.kind == "postgres"
    sql("CREATE TABLE report (body text);\n" + read(release))
    sql("".join(at_floors((POSTGRES | MYSQL)[release])) + (DONE if is_postgres else ""))
    shop.protect("--table report --key k")
    if "{cluster}" in (POSTGRES | MYSQL)[release]:
        assert "belongs to" in sql(at_floors(TAKE_OVER[shop.kind], 1, B)[0], check=False)
    keeps_floors(sql, TAKE_OVER[shop.kind])
    if is_postgres:
        assert shop.run("SELECT id FROM palisade_operation") == "Monday"


@pytest.mark.parametrize("release", SQLITE)
def test_sqlite_keeps_the_floors_of_a_release(tmp_path, release):
    def sql(text, check=True):
        return shell(f'{find("sqlite3")} -bail reports.db <<<"$SQL"', tmp_path, check, SQL=text)

    sql("CREATE TABLE report (body text);")
    sql((FIRST_SQLITE if release == "first" else read(release)) + "".join(at_floors(SQLITE[release])) + DONE)
    sql(migration("sqlite"))
    keeps_floors(sql, TAKE_OVER["sqlite"])
    assert sql("SELECT id FROM palisade_operation") == "Monday\n"


@pytest.mark.parametrize(("release", "protect", "warns"), PROTECTIONS)
def test_the_migration_alone_makes_a_protected_table_safe(empty, release, protect, warns):
    one = empty.connect()
    empty.execute(read(release))
    empty.execute(f"SELECT palisade_unprotect('report'); SELECT palisade_admit('k@5/5'); SELECT {protect}")
    empty.execute(migration("postgres") * 2)
    write(one, "k@5/5")
    for state, fence in (("PF412", "k@4/4"), ("PF428", "k@6/6")):
        with refused(state):
            write(one, fence)
    with refused("42883"):
        empty.execute("SELECT palisade_admit('k', 6, 6)")
    for state, statement in (("PF428", WRITE), ("2BP01", "DROP TABLE palisade_holder")):
        with nullcontext() if warns else refused(state):
            empty.execute(statement)


def test_a_table_that_has_lost_its_keys_column_does_not_stop_the_migration(empty):
    empty.execute(read("released-0.1.5.sql") + "SELECT palisade_protect_table('report', '%s', 'name')")
    empty.execute("ALTER TABLE report DROP name CASCADE;" + migration("postgres"))
    with refused("PF409", "column of its key"):
        empty.execute(WRITE)


@pytest.mark.parametrize("first", ["0.1.5", "today"])
def test_a_program_that_takes_over_works_after_each_migration_forward_and_back(empty, first):
    """These are the statements of 0.1.5's library and manual, from a role that does not own the table."""
    empty.execute("GRANT ALL ON report TO app; CREATE TABLE second (body text)")
    empty.execute(
        read("released-0.1.5.sql") if first == "0.1.5" else migration("postgres", "--table=report", "--key=k")
    )
    empty.execute("SELECT palisade_protect_table('second', 'other')")
    app = empty.connect("app")
    take_over(app, "k@2/2")
    for epoch, sql in enumerate([migration("postgres"), read("released-0.1.5.sql")] * 2, 3):
        empty.execute(sql)
        old, new = f"k@{epoch - 1}/{epoch - 1}", f"k@{epoch}/{epoch}"
        write(app, old)
        with refused("PF428"):
            write(app, new)
        with refused("PF409"):
            take_over(app, new, cluster=B)
        take_over(app, new)
        write(app, statement=f"SELECT palisade_admit_all('{new}'); SELECT palisade_turn('k'); {WRITE}")
        write(app, new, statement=f"SELECT palisade_first_time('{new}', 'report', '{epoch}')")
        with refused("PF412"):
            write(app, old)
    assert empty.value("SELECT count(*) FROM palisade_operation") == 4
