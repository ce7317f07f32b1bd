"""What the first leap of an upgraded cluster does to a database that 0.1.5's SQL has prepared."""

import os
import sqlite3
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from servers import PALISADE, PATIENCE, Cluster, shell, until
from shops import PostgresShop

# 0.1.5's SQL takes a larger step for a restore. Leaps cover this distance in 12.1 days.
JUMP = 2**40


@dataclass
class Upgrade:
    """Fences of the lock `k` from each stage of a rolling upgrade."""

    old: Path
    cluster: str
    released: list[str]
    held: list[str]
    leapt: list[str]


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
        released = [grant(), grant()]
        cluster.roll(PALISADE, PALISADE_HOLD_VERSION="11")
        held = [grant(), grant()]
        cluster.roll(PALISADE)
        until(lambda: epoch(grant()) > JUMP)
        return Upgrade(old, cluster.id(), released, held, [grant(), grant()])


class Writer:
    """A program of 0.1.5's manual, on a database that 0.1.5 has prepared."""

    def __init__(self, shop: PostgresShop, upgrade: Upgrade, options: str = "--strict") -> None:
        self.shop = shop
        shop.run("CREATE TABLE report (body text)")
        shell(f"{upgrade.old} sql {shop.kind} --table report --key k {options} | {shop.client}")

    def takeover(self, fence: str, cluster: str | None) -> str:
        return self.shop.TAKE_OVER.format(fence, cluster) if cluster else f"CALL palisade_take_over('{fence}')"

    def write(self, fence: str) -> None:
        is_postgres = self.shop.kind == "postgres"
        admit = f"SELECT palisade_admit('{fence}')" if is_postgres else f"SET @palisade_fence = '{fence}'"
        script = f"BEGIN; {admit}; INSERT INTO report VALUES ('{fence}'); COMMIT;"
        shell(f'{self.shop.client} <<<"$SQL"', SQL=script)

    def works(self, fences: list[str], cluster: str | None = None) -> None:
        for fence in fences:
            self.shop.run(self.takeover(fence, cluster))
            self.write(fence)
            assert self.shop.run(f"SELECT count(*) FROM report WHERE body = '{fence}'") == 1

    def is_refused(self, fence: str, cluster: str | None = None) -> None:
        verbose = "-v VERBOSITY=verbose" if self.shop.kind == "postgres" else ""
        said = shell(f'{self.shop.client} {verbose} <<<"$SQL;"', check=False, SQL=self.takeover(fence, cluster))
        assert "PF409" in said and "this database belongs to" in said, said

    def is_superseded(self, fence: str) -> None:
        with pytest.raises(AssertionError, match="superseded"):
            self.write(fence)


def test_a_strict_database_without_an_id_refuses_every_takeover_until_it_is_migrated(
    shop: PostgresShop, upgrade: Upgrade
) -> None:
    writer = Writer(shop, upgrade)
    writer.works(upgrade.released)
    writer.is_refused(upgrade.leapt[0])
    writer.is_refused(upgrade.leapt[0], upgrade.cluster)
    writer.is_refused(upgrade.leapt[0].replace("k", "unprotected"))
    writer.write(upgrade.released[-1])

    shop.protect()
    writer.is_superseded(upgrade.released[0])
    writer.works(upgrade.leapt, upgrade.cluster)
    writer.is_superseded(upgrade.released[-1])


def test_adopting_the_cluster_helps_a_writer_without_the_id_only_for_twelve_days(
    shop: PostgresShop, upgrade: Upgrade
) -> None:
    writer = Writer(shop, upgrade)
    writer.works(upgrade.released)
    writer.is_refused(upgrade.leapt[0])
    shop.run(f"{'SELECT' if shop.kind == 'postgres' else 'CALL'} palisade_adopt('{upgrade.cluster}')")
    writer.works(upgrade.leapt)
    writer.is_superseded(upgrade.released[-1])

    later = "k@{0}/{0}".format(epoch(upgrade.leapt[0]) + 13 * 86_400 * 2**20)
    writer.is_refused(later)
    writer.works([later], upgrade.cluster)


def test_one_takeover_with_the_id_before_the_leap_is_enough_for_writers_that_pass_it(
    shop: PostgresShop, upgrade: Upgrade
) -> None:
    writer = Writer(shop, upgrade)
    writer.works(upgrade.released[:1])
    assert shop.run("SELECT count(id) FROM palisade_cluster") == 0
    writer.works(upgrade.released[1:], upgrade.cluster)
    assert shop.run(f"SELECT count(*) FROM palisade_cluster WHERE id = '{upgrade.cluster}'") == 1
    writer.is_refused(upgrade.leapt[0])
    writer.works(upgrade.leapt, upgrade.cluster)
    writer.is_superseded(upgrade.released[-1])


def test_a_held_cluster_serves_writers_without_the_id_until_the_migration(shop: PostgresShop, upgrade: Upgrade) -> None:
    writer = Writer(shop, upgrade)
    writer.works(upgrade.released + upgrade.held)
    shop.protect()
    writer.works(upgrade.leapt, upgrade.cluster)
    writer.is_superseded(upgrade.held[-1])


def test_a_database_without_a_strict_table_accepts_the_leap(shop: PostgresShop, upgrade: Upgrade) -> None:
    writer = Writer(shop, upgrade, options="")
    writer.works(upgrade.released + upgrade.leapt)
    writer.is_superseded(upgrade.released[-1])


def test_sqlite_accepts_the_leap(upgrade: Upgrade) -> None:
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as db:
        db.executescript(shell(f"{upgrade.old} sql sqlite"))
        db.executemany("INSERT INTO palisade_fence VALUES (?)", zip(upgrade.released + upgrade.leapt))
        with pytest.raises(sqlite3.Error, match="superseded"):
            db.execute("INSERT INTO palisade_fence VALUES (?)", upgrade.released[-1:])
