"""Workers move money between accounts while holders are paused past their TTL and nodes are killed.

A worker prints one line at each step, and continues when it has read a line. After `ready`, it reads `ID FROM TO`, and
locks both accounts with a TTL of 2 s. It then prints `read`, `writing` before each write, and `committed` or `failed`.
It reads and writes in separate transactions, so only the lock and its fence prevent a lost update.
"""

import json
import os
import random
import signal
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from servers import PATIENCE, ROOT, Cluster, Database, Gate, Minio, Mysql, Pgbouncer, environment, migration, shell

ACCOUNTS = "abcd"
PAUSE, KILL_EVERY = 4, 6
PYTHON = [sys.executable, ROOT / "tests/fencing/workers/worker.py"]
WORKERS = [
    [*PYTHON, "postgres"],
    ["node", "worker.mjs"],
    ["./go-worker"],
    ["java", "-XX:TieredStopAtLevel=1", "-cp", "classes:jars/*", "Worker"],
    ["examples/fencing_worker"],
]
TABLES = f"""CREATE TABLE account (id varchar(9) PRIMARY KEY, balance int); CREATE TABLE transfer (id varchar(20));
    INSERT INTO account VALUES {", ".join(f"('{account}', 0)" for account in ACCOUNTS)};"""
PROTECT = ["--table=account", "--key=account/%s", "--column=id"]
with_and_without = pytest.mark.parametrize("is_protected", [True, False], ids=["protected", "unprotected"])


class Storm:
    """Lasts until each worker has been paused inside a write, and has been overtaken between its read and its write."""

    def __init__(self, stack, commands, variables, cwd=None):
        self.seed = int(os.environ.get("STORM_SEED") or random.randrange(10**9))
        self.acknowledged, self.failures, self.over = [], [], threading.Event()
        self.owed = [["read", "writing"] for _ in commands]
        self.pauses = threading.Semaphore(2)
        cluster, rng = Cluster(stack, 3), random.Random(self.seed)
        how = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1, "cwd": cwd}
        workers = [subprocess.Popen(it, env=environment(**variables, **cluster.variables), **how) for it in commands]
        with ThreadPoolExecutor(len(workers)) as pool:
            try:
                drivers = [pool.submit(self.drive, *numbered) for numbered in enumerate(workers)]
                for _ in range(2 * PATIENCE // KILL_EVERY):
                    if self.over.wait(KILL_EVERY) or any(driver.done() for driver in drivers):
                        break
                    node = rng.choice(cluster.nodes)
                    node.stop()
                    node.start()
                self.over.set()
                for driver in drivers:
                    driver.result(PATIENCE)
            finally:
                for worker in workers:
                    worker.kill()
                    worker.wait()
                print(f"STORM_SEED={self.seed}: {len(self.acknowledged)} transfers, {len(self.failures)} failures")
        assert not any(self.owed), self.failures[-5:]

    def drive(self, number, worker):
        rng, owed, count, done = random.Random(self.seed + number), self.owed[number], 0, 0
        while (step := worker.stdout.readline().strip()) != "ready" or not self.over.is_set():
            assert step, f"{worker.args} has ended"
            answer = ""
            if step == "ready":
                count, accounts = count + 1, rng.sample(ACCOUNTS, 2)
                name = f"{''.join(accounts)}-{number}-{count}"
                answer = " ".join([name, *accounts])
                self.over.wait(rng.random() / 10)
            elif step == "committed":
                self.acknowledged.append(name)
                done += 1
            elif step.startswith("failed"):
                self.failures.append((number, step))
            elif step in owed and done > 3 and rng.random() < 0.3 and self.pauses.acquire(blocking=False):
                before = len(self.acknowledged)
                worker.send_signal(signal.SIGSTOP)
                self.over.wait(PAUSE)
                if step == "writing" or any(set(it[:2]) & set(accounts) for it in self.acknowledged[before:]):
                    owed.remove(step)
                worker.send_signal(signal.SIGCONT)
                self.pauses.release()
                if not any(self.owed):
                    self.over.set()
            worker.stdin.write(f"{answer}\n")

    def judge(self, is_protected, balances, recorded):
        """A transfer that was not acknowledged may or may not be recorded."""
        paid, received = (Counter(name[side] for name in recorded) for side in (0, 1))
        expected = {account: received[account] - paid[account] for account in ACCOUNTS}
        assert (dict(balances) == expected and set(self.acknowledged) <= set(recorded)) == is_protected
        refused = {number for number, why in self.failures if "superseded" in why or "(412)" in why}
        assert len(refused) == (len(self.owed) if is_protected else 0), self.failures


@with_and_without
@pytest.mark.parametrize("way", ["read committed", "repeatable read", "serializable", "pgbouncer"])
def test_postgres(stack, postgres, empty, project, way, is_protected):
    unchecked = "CREATE FUNCTION palisade_admit(text) RETURNS void LANGUAGE sql AS ''"
    empty.execute(TABLES + (migration("postgres", *PROTECT) if is_protected else unchecked))
    used = empty
    if way == "pgbouncer":
        used = Database(stack, stack.enter_context(Pgbouncer(postgres)).host, empty.name)
    else:
        empty.execute(f"ALTER DATABASE {empty.name} SET default_transaction_isolation = '{way}'")
    storm = Storm(stack, WORKERS, used.variables, project)
    storm.judge(
        is_protected, empty.execute("TABLE account").fetchall(), [it for (it,) in empty.execute("TABLE transfer")]
    )


@with_and_without
def test_mariadb(stack, is_protected):
    server = stack.enter_context(Mysql("mariadb"))
    name = server.create(TABLES + ("" if is_protected else "CREATE PROCEDURE palisade_admit(fence text) DO 0"))
    if is_protected:
        shell(f"palisade sql mysql {' '.join(PROTECT)} | {server.client} {name}")
    storm = Storm(stack, [[*PYTHON, "mysql"]] * 3, {"SOCKET": f"{server.folder}/socket", "DATABASE": name})
    cursor = stack.enter_context(server.connect(database=name)).cursor()
    balances, recorded = (cursor.execute(f"SELECT * FROM {it}") and cursor.fetchall() for it in ("account", "transfer"))
    storm.judge(is_protected, balances, [it for (it,) in recorded])


@with_and_without
def test_s3(stack, is_protected):
    minio = stack.enter_context(Minio())
    minio.direct.put_object(Bucket="reports", Key="daily", Body=json.dumps([dict.fromkeys(ACCOUNTS, 0), []]))
    gate = stack.enter_context(Gate(minio))
    example = gate.example("boto3").split("\nwith ")[0].replace(gate.address, (gate if is_protected else minio).address)
    storm = Storm(stack, [[*PYTHON, "s3"]] * 3, minio.client | {"EXAMPLE": example})
    storm.judge(is_protected, *json.loads(minio.content()))
