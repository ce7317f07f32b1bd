"""Today's migration keeps the floors and operations in a database that any release has set up."""

from pathlib import Path

import pytest

from servers import find, migration, shell
from test_sqlite import STRICT

# The last floor does not fit a double.
FLOORS = {"k": 5, "teams/a@b": 12, "restored": 2**53 + 1}
A, B = "a" * 16, "b" * 16
INSERT = "INSERT INTO palisade_floor VALUES ('{key}', {floor});"
DONE = "INSERT INTO palisade_operation (resource, id, epoch) VALUES ('report', 'Monday', 5);"
# Each set-up, with the statement by which its release raised a floor.
POSTGRES = {
    "released-first.sql": INSERT,
    "released.sql": "SELECT palisade_admit('{key}', {floor}, {floor});",
    "released-0.1.4.sql": "SELECT palisade_admit('{fence}');",
    "released-0.1.5.sql": "CALL palisade_take_over('{fence}', '{cluster}');",
}
MYSQL = {
    "released-0.1.4-mysql.sql": "CALL palisade_admit('{fence}');",
    "released-0.1.5-mysql.sql": "CALL palisade_take_over('{fence} {cluster}');",
}
SQLITE = {
    "first": INSERT,
    "released-0.1.3-sqlite.sql": "INSERT INTO palisade_admit VALUES ('{key}', {floor}, {floor});",
    "released-0.1.5-sqlite.sql": "INSERT INTO palisade_fence VALUES ('{fence}');",
}
# Today's statements.
TAKE_OVER = {
    "postgres": "CALL palisade_take_over('{fence}', '{cluster}');",
    "mysql": "CALL palisade_take_over('{fence} {cluster}');",
    "sqlite": "INSERT INTO palisade_fence VALUES ('{fence}');",
}


def read(name):
    return Path(__file__).with_name(name).read_text()


def at_floors(statement, offset=0, cluster=A):
    """The statement for each key, with an epoch so far from the key's floor."""
    epochs = {key: floor + offset for key, floor in FLOORS.items()}
    return [statement.format(key=key, floor=n, fence=f"{key}@{n}/{n}", cluster=cluster) for key, n in epochs.items()]


def keeps_floors(sql, admit):
    for stale in at_floors(admit, -1):
        assert "superseded" in sql(stale, check=False)
    sql("".join(at_floors(admit) + at_floors(admit, 1)))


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
    if "0.1.5" in release:
        assert "this database belongs to" in sql(at_floors(TAKE_OVER[shop.kind], 1, B)[0], check=False)
    keeps_floors(sql, TAKE_OVER[shop.kind])
    if is_postgres:
        assert shop.run("SELECT id FROM palisade_operation") == "Monday"


@pytest.mark.parametrize("release", SQLITE)
def test_sqlite_keeps_the_floors_of_a_release(tmp_path, release):
    def sql(text, check=True):
        return shell(f'{find("sqlite3")} -bail reports.db <<<"$SQL"', tmp_path, check, SQL=text)

    sql((STRICT if release == "first" else read(release)) + "".join(at_floors(SQLITE[release])) + DONE)
    sql(migration("sqlite"))
    keeps_floors(sql, TAKE_OVER["sqlite"])
    assert sql("SELECT id FROM palisade_operation") == "Monday\n"
