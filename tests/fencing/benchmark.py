"""Compares fenced and unfenced work on a temporary PostgreSQL and cluster. Figures are medians of alternating runs."""

import itertools
import re
import statistics
import time
from collections.abc import Callable
from contextlib import ExitStack, nullcontext
from pathlib import Path

import palisade
import sqlalchemy as sa
from sqlalchemy.orm import Session, declarative_base

from servers import Cluster, Database, Postgres, find, migration, shell

ROUNDS, SECONDS = 3, 4
CYCLE_ROUNDS, CYCLE_SECONDS = 10, 4
OF_014 = Path(__file__).with_name("released-0.1.4.sql").read_text()
UPDATE = "UPDATE {table} SET n = n + 1 WHERE id = :client_id;\n"
INSERT = "INSERT INTO {table} SELECT 1, n FROM generate_series(1, 100000) n;\n"
# The connections, the key, the column of the key, and the statements.
WORKLOADS = {
    "8 connections, 50 ms each": (8, "k/1", None, UPDATE + "\\sleep 50 ms\n"),
    "1 connection, one update": (1, "k/1", None, UPDATE),
    "8 connections, one update": (8, "k/1", None, UPDATE),
    "100,000 rows, one key": (1, "k/1", None, INSERT),
    "100,000 rows, a key from each row": (1, "k/%s", "id", INSERT),
}


def rate(db: Database, connections: int, statements: str) -> float:
    command = f'{find("pgbench")} --no-vacuum --client {connections} --time {SECONDS} --file - <<<"$SCRIPT"'
    return float(re.findall(r"tps = (\S+)", shell(command, SCRIPT=f"BEGIN;\n{statements}COMMIT;", **db.variables))[0])


class Account(declarative_base()):
    __tablename__ = "account"
    id, n = sa.Column(sa.Integer, primary_key=True), sa.Column(sa.Integer)


def deposits(server: Postgres, stack: ExitStack, client: palisade.Client, way: str) -> Callable[[], float]:
    """Returns a function that measures the milliseconds of a whole cycle: lock, load, change, save and release."""
    db, numbers = server.create(stack), itertools.count(1)
    db.execute(
        "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account SELECT generate_series(1, 1e5), 0"
    )
    if way != "unprotected":
        db.execute(OF_014 if way == "fenced-0.1.4" else migration("postgres"))
        protect = "palisade_protect_table" if way == "fence_at" else "palisade_protect"
        db.execute(f"SELECT {protect}('account', %s, 'id')", [f"{way}/%s"])
    engine = sa.create_engine(db.url.replace("postgresql", "postgresql+psycopg"))
    stack.callback(engine.dispose)

    def deposit(number: int) -> None:
        key, at = f"{way}/{number}", engine if way == "fence_at" else None
        with client.lock(key, resource=key, fence_at=at) as lock, Session(engine) as session:
            with palisade.fenced(session, lock.fence) if way.startswith("fenced") else nullcontext():
                session.get_one(Account, number).n += 1
            session.commit()

    def measure() -> float:
        began, count = time.monotonic(), 0
        while time.monotonic() < began + CYCLE_SECONDS:
            deposit(next(numbers))
            count += 1
        return (time.monotonic() - began) * 1000 / count

    return measure


def compare_cycles(server: Postgres, stack: ExitStack) -> None:
    client = stack.enter_context(palisade.Client(Cluster(stack, 3).variables["PALISADE_URL"]))
    ways = {way: deposits(server, stack, client, way) for way in ("unprotected", "fenced-0.1.4", "fenced", "fence_at")}
    rounds = [[measure() for measure in ways.values()] for _ in range(CYCLE_ROUNDS)]
    medians = list(map(statistics.median, zip(*rounds)))
    print("| Lock, load, change and save | Milliseconds | Ratio |\n|---|---|---|")
    for way, milliseconds in zip(ways, medians):
        print(f"| {way} | {milliseconds:.1f} | {milliseconds / medians[0]:.2f} |", flush=True)


def prepared(server: Postgres, stack: ExitStack, sql: str, key: str, column: str | None) -> Database:
    db = server.create(stack)
    db.execute("CREATE TABLE plain AS SELECT generate_series(0, 7) AS id, 0 AS n")
    db.execute("CREATE TABLE fenced AS TABLE plain;" + sql)
    db.execute("SELECT palisade_protect('fenced', %s, %s)", [key, column])
    return db


def main() -> None:
    with Postgres(fsync="on") as server, ExitStack() as stack:
        compare_cycles(server, stack)
        print("\n| Transactions | Unfenced, per second | Fenced | Ratio | With 0.1.4's SQL |\n|---|---|---|---|---|")
        for name, (connections, key, column, statements) in WORKLOADS.items():
            new, old = (prepared(server, stack, sql, key, column) for sql in (migration("postgres"), OF_014))
            admitted = "SELECT palisade_admit('k/1@1/1');\n" + statements.format(table="fenced")
            runs = [(new, statements.format(table="plain")), (new, admitted), (old, admitted)]
            rounds = [[rate(db, connections, script) for db, script in runs] for _ in range(ROUNDS)]
            plain, fenced, released = map(statistics.median, zip(*rounds))
            print(f"| {name} | {plain:,.0f} | {fenced:,.0f} | {fenced / plain:.2f} | {released:,.0f} |", flush=True)


if __name__ == "__main__":
    main()
