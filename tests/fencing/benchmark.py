"""Compares fenced and unfenced transactions on a temporary PostgreSQL. Figures are medians of alternating runs."""

import re
import statistics
from contextlib import ExitStack

from servers import Database, Postgres, find, migration, shell

ROUNDS, SECONDS = 3, 4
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


def main() -> None:
    print("| Transactions | Unfenced, per second | Fenced | Ratio |\n|---|---|---|---|")
    with Postgres(fsync="on") as server, ExitStack() as stack:
        for name, (connections, key, column, statements) in WORKLOADS.items():
            db = server.create(stack)
            db.execute("CREATE TABLE plain AS SELECT generate_series(0, 7) AS id, 0 AS n")
            db.execute("CREATE TABLE fenced AS TABLE plain;" + migration("postgres"))
            db.execute("SELECT palisade_protect('fenced', %s, %s)", [key, column])
            admit = "SELECT palisade_admit('k/1@1/1');\n"
            scripts = [statements.format(table="plain"), admit + statements.format(table="fenced")]
            rounds = [[rate(db, connections, script) for script in scripts] for _ in range(ROUNDS)]
            plain, fenced = map(statistics.median, zip(*rounds))
            print(f"| {name} | {plain:,.0f} | {fenced:,.0f} | {fenced / plain:.2f} |", flush=True)


if __name__ == "__main__":
    main()
