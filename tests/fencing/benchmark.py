"""Compares the server CPU of fenced and unfenced writes on a temporary PostgreSQL. It needs Linux.

The figures are medians of alternating rounds, so other load on the machine affects all columns alike.
"""

import itertools
import statistics
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from servers import Postgres, migration

ROUNDS, CLUSTER, OTHER_KEYS = 15, "a" * 16, 100_000
OF_015 = Path(__file__).with_name("released-0.1.5.sql").read_text()
UPDATE = "UPDATE account SET n = n + 1 WHERE id = 1"
INSERT = "INSERT INTO account SELECT 1, n FROM generate_series(1, 100000) n"
# The transactions in a round, whether each has a new grant, the key, the column of the key, and the write.
WORKLOADS = {
    "One update": (300, False, "k/1", None, UPDATE),
    "A takeover and one update": (300, True, "k/1", None, UPDATE),
    "100,000 rows, one key": (1, False, "k/1", None, INSERT),
    "100,000 rows, a key from each row": (1, False, "k/%s", "id", INSERT),
}


def prepared(server: Postgres, stack: ExitStack, sql: str | None, workload: str) -> Callable[[], float]:
    """Returns a function that runs a round, and returns the microseconds of server CPU for a transaction."""
    count, has_new_grants, key, column, write = WORKLOADS[workload]
    db, epochs = server.create(stack), itertools.count(1)
    db.execute("CREATE TABLE report (body text); CREATE TABLE account AS SELECT 1 AS id, 0 AS n")
    statistics_file = Path(f"/proc/{db.value('SELECT pg_backend_pid()')}/schedstat")
    if sql:
        # Applying the migration to these floors gives each of them a holder.
        db.execute(f"""CREATE TABLE palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL);
            INSERT INTO palisade_floor SELECT 'other/' || n, 1 FROM generate_series(1, {OTHER_KEYS}) n""")
        db.execute(sql)
        db.execute("SELECT palisade_protect_table('account', %s, %s)", [key, column])

    def take_over() -> str:
        fence = "k/1@{0}/{0}".format(next(epochs))
        if sql:
            db.execute("CALL palisade_take_over(%s, %s)", [fence, CLUSTER])
        return fence

    def nanoseconds() -> int:
        return int(statistics_file.read_text().split()[0])

    def measure() -> float:
        fence, began = take_over(), nanoseconds()
        for _ in range(count):
            if has_new_grants:
                fence = take_over()
            db.execute("BEGIN")
            if sql:
                db.execute("SELECT palisade_admit(%s)", [fence])
            db.execute(write)
            db.execute("COMMIT")
        return (nanoseconds() - began) / 1000 / count

    return measure


def main() -> None:
    print("| Transaction | Unfenced, µs | Fenced | Ratio | With 0.1.5's SQL |\n|---|---|---|---|---|")
    with Postgres() as server, ExitStack() as stack:
        for workload in WORKLOADS:
            ways = [prepared(server, stack, sql, workload) for sql in (None, migration("postgres"), OF_015)]
            rounds = [[measure() for measure in ways] for _ in range(ROUNDS)]
            plain, fenced, released = map(statistics.median, zip(*rounds, strict=True))
            print(f"| {workload} | {plain:,.0f} | {fenced:,.0f} | {fenced / plain:.2f} | {released:,.0f} |", flush=True)


if __name__ == "__main__":
    main()
