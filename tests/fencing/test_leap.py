"""Epochs leap with each new leader of a rolling upgrade. A database that the last release has prepared accepts that."""

import os
import sqlite3
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from servers import PALISADE, PATIENCE, Cluster, migration, shell
from shops import PostgresShop


@dataclass
class Upgrade:
    """A fence of the lock `k` from before a rolling upgrade, and two from after it."""

    old: Path
    cluster: str
    fences: list[str]


def epoch(fence: str) -> int:
    return int(fence.rpartition("/")[2])


@pytest.fixture(scope="session")
def upgrade() -> Upgrade:
    old = Path(os.environ.get("PALISADE_TEST_RELEASED") or pytest.skip("PALISADE_TEST_RELEASED is not set"), "palisade")

    def grant() -> str:
        lock = f"{old} --timeout {PATIENCE}s lock --resource r k -- printenv PALISADE_FENCE 2>/dev/null"
        return shell(lock, **cluster.variables).strip()

    with ExitStack() as stack:
        cluster = Cluster(stack, 3, old)
        released, cluster_id = grant(), cluster.id()
        cluster.roll(PALISADE)
        leapt = grant()
        assert epoch(leapt) > epoch(released) + 1
        assert cluster.id() == cluster_id
        return Upgrade(old, cluster_id, [released, leapt, grant()])


def test_a_server_accepts_the_leap_and_keeps_its_holder_through_the_migration(
    shop: PostgresShop, upgrade: Upgrade
) -> None:
    def write(fence: str) -> None:
        admit = f"SELECT palisade_admit('{fence}')" if shop.kind == "postgres" else f"SET @palisade_fence = '{fence}'"
        shell(f'{shop.client} <<<"$SQL"', SQL=f"BEGIN; {admit}; INSERT INTO report VALUES ('{fence}'); COMMIT;")

    def replace(old: str, new: str) -> None:
        write(old)
        shop.run(shop.TAKE_OVER.format(new, upgrade.cluster))
        write(new)
        with pytest.raises(AssertionError, match="superseded"):
            write(old)

    released, leapt, last = upgrade.fences
    shop.run("CREATE TABLE report (body text)")
    shell(f"{upgrade.old} sql {shop.kind} --table report --key k | {shop.client}")
    shop.run(shop.TAKE_OVER.format(released, upgrade.cluster))
    replace(released, leapt)
    shop.protect()
    replace(leapt, last)
    assert shop.run("SELECT count(*) FROM report") == 4


def test_sqlite_accepts_the_leap_and_keeps_its_holder_through_the_migration(upgrade: Upgrade) -> None:
    def take_over(fence: str) -> None:
        db.execute("INSERT INTO palisade_take_over VALUES (?, ?)", (fence, upgrade.cluster))

    def write(fence: str) -> None:
        admit = f"INSERT INTO palisade_fence VALUES ('{fence}')"
        db.executescript(f"BEGIN; {admit}; INSERT INTO report VALUES ('{fence}'); DELETE FROM palisade_pass; COMMIT")

    def replace(old: str, new: str) -> None:
        write(old)
        take_over(new)
        write(new)
        with pytest.raises(sqlite3.Error, match="superseded"):
            write(old)

    released, leapt, last = upgrade.fences
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as db:
        db.executescript("PRAGMA foreign_keys = ON; CREATE TABLE report (body text)")
        db.executescript(shell(f"{upgrade.old} sql sqlite --table report --key k"))
        take_over(released)
        replace(released, leapt)
        db.executescript(migration("sqlite"))
        replace(leapt, last)
        assert db.execute("SELECT count(*) FROM report").fetchone() == (4,)
