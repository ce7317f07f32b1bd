"""Workers move money between accounts while holders are paused past their TTL and nodes are killed.

A worker prints one line at each step, and continues when it has read a line. After `ready`, it reads `ID FROM TO`, and
locks both accounts with a TTL of 2 s. It then prints `read`, `writing` at each write, and `committed` or `failed`.
Its reads lock no rows, so only the lock and its fence prevent a lost update.
"""

import json
import os
import random
import signal
import socket
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from servers import PATIENCE, ROOT, Cluster, Database, Gate, Minio, Mysql, Pgbouncer, environment, migration, shell

# Each balance moves in one direction, so lost updates cannot cancel each other out.
PAYERS, PAYEES = "ad", "bc"
ACCOUNTS = PAYERS + PAYEES
PAUSE, KILL_EVERY = 4, 6
PYTHON = [sys.executable, ROOT / "tests/fencing/workers/worker.py"]
ORM = [sys.executable, ROOT / "tests/fencing/workers/orm.py"]
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-cp", "classes:jars/*"]
WORKERS = [
    [*PYTHON, "postgres"],
    ["node", "worker.mjs"],
    ["./go-worker"],
    [*JAVA, "Worker"],
    ["examples/fencing_worker"],
]
ORM_WORKERS = [[*ORM, "django"], [*ORM, "sqlalchemy"], [*JAVA, "JpaWorker"]]
TABLES = f"""CREATE TABLE account (id varchar(9) PRIMARY KEY, balance int); CREATE TABLE transfer (id varchar(20));
    INSERT INTO account VALUES {", ".join(f"('{account}', 0)" for account in ACCOUNTS)};"""
PROTECT = ["--table=account", "--key=account/%s", "--column=id"]
# In the controls, these accept every fence.
UNCHECKED_POSTGRES = """CREATE FUNCTION palisade_admit(text) RETURNS void LANGUAGE sql AS '';
    CREATE FUNCTION palisade_admit_all(text) RETURNS void LANGUAGE sql AS '';
    CREATE PROCEDURE palisade_take_over(text, text) LANGUAGE sql AS ''"""
UNCHECKED_MYSQL = "CREATE PROCEDURE palisade_take_over(fence text) DO 0"
with_and_without = pytest.mark.parametrize("is_protected", [True, False], ids=["protected", "unprotected"])


def is_refusal(step):
    return "superseded" in step or "(412)" in step


class Race:
    """A holder is paused after its read. A successor reads, the replaced holder writes, and the successor writes."""

    def __init__(self, accounts, owed):
        self.accounts, self.owed, self.reached_store = set(accounts), owed, False
        self.has_successor, self.has_answer = threading.Event(), threading.Event()


class Storm:
    """Lasts until each worker has been paused inside a write, and has been the replaced holder of a `Race`.

    With `second_thread`, each process is two workers. The second one uses the socket in the variable `CHANNEL`.
    """

    def __init__(self, stack, commands, variables, cwd=None, second_thread=False):
        self.seed = int(os.environ.get("STORM_SEED") or random.randrange(10**9))
        self.acknowledged, self.failures, self.races, self.over = [], [], [], threading.Event()
        # The end of one thread's pause would also end the other thread's pause.
        self.pauses = threading.Semaphore(1 if second_thread else 2)
        cluster, rng, workers = Cluster(stack, 3), random.Random(self.seed), []
        variables = variables | cluster.variables
        how = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1, "cwd": cwd}
        for command in commands:
            ours, theirs = socket.socketpair()
            with ours, theirs:
                own = environment(**variables, CHANNEL=str(theirs.fileno()) if second_thread else "")
                process = subprocess.Popen(command, env=own, pass_fds=[theirs.fileno()], **how)
                workers.append((process, process.stdout, process.stdin))
                if second_thread:
                    workers.append((process, ours.makefile("r"), ours.makefile("w")))
        self.owed = [{"read", "writing"} for _ in workers]
        with ThreadPoolExecutor(len(workers)) as pool:
            try:
                drivers = [pool.submit(self.drive, number, *worker) for number, worker in enumerate(workers)]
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
                for process, *_ in workers:
                    process.kill()
                    process.wait()
                print(f"STORM_SEED={self.seed}: {len(self.acknowledged)} transfers, {len(self.failures)} failures")
        assert not any(self.owed), (self.owed, self.failures[-5:])

    def drive(self, number, process, steps, answers):
        rng, owed, count, done = random.Random(self.seed + number), self.owed[number], 0, 0
        race, joined = None, []
        while (step := steps.readline().strip()) != "ready" or not self.over.is_set():
            assert step, f"{process.args} has ended"
            answer = ""
            if step == "ready":
                count, accounts, joined = count + 1, [rng.choice(PAYERS), rng.choice(PAYEES)], []
                name = f"{''.join(accounts)}-{number}-{count}"
                answer = " ".join([name, *accounts])
                self.over.wait(rng.random() / 10)
            elif step == "committed":
                self.acknowledged.append(name)
                done += 1
                for it in joined:
                    if it.reached_store:
                        it.owed.discard("read")
            elif step.startswith("failed"):
                self.failures.append((number, step))
            elif step == "read" and (joined := self.join_races(accounts)):
                pass
            elif step in owed and not (race or joined) and done > 3 and rng.random() < 0.3:
                race = self.pause(process, step, accounts, owed)
            if race and step not in ("read", "writing"):
                race.reached_store = step == "committed" or is_refusal(step)
                race.has_answer.set()
                race = None
            if not any(self.owed):
                self.over.set()
            print(answer, file=answers, flush=True)

    def pause(self, process, step, accounts, owed):
        """Returns the race that a pause after the read has begun."""
        if self.over.is_set() or not self.pauses.acquire(blocking=False):
            return None
        race = None
        process.send_signal(signal.SIGSTOP)
        if step == "read":
            self.races.append(race := Race(accounts, owed))
            race.has_successor.wait(PAUSE)
            process.send_signal(signal.SIGCONT)
            # The successor can be a thread of the same process.
            race.has_successor.wait(PAUSE)
            # Later readers are not held, because they may come after the holder's write.
            race.accounts = race.accounts if race.has_successor.is_set() else set()
        else:
            self.over.wait(PAUSE)
            process.send_signal(signal.SIGCONT)
            owed.discard(step)
        self.pauses.release()
        return race

    def join_races(self, accounts):
        """Holds a successor after its read, until the holders that it has replaced have had their answers."""
        races = [race for race in self.races if race.accounts & set(accounts) and not race.has_answer.is_set()]
        for race in races:
            race.has_successor.set()
        assert all(race.has_answer.wait(PATIENCE) for race in races)
        return races

    def judge(self, is_safe, balances, recorded):
        """A transfer that was not acknowledged may or may not be recorded."""
        paid, received = (Counter(name[side] for name in recorded) for side in (0, 1))
        balances = dict(balances)
        lost = sum(abs(received[account] - paid[account] - balances[account]) for account in ACCOUNTS)
        lost += len(set(self.acknowledged) - set(recorded))
        print(f"{lost} lost updates")
        assert (lost == 0) == is_safe
        if is_safe:
            refused = {number for number, why in self.failures if is_refusal(why)}
            assert len(refused) == len(self.owed), self.failures

    def judge_tables(self, is_safe, connection):
        cursor = connection.cursor()
        cursor.execute("SELECT * FROM account")
        balances = cursor.fetchall()
        cursor.execute("SELECT * FROM transfer")
        self.judge(is_safe, balances, [name for (name,) in cursor.fetchall()])


@with_and_without
@pytest.mark.parametrize("way", ["read committed", "repeatable read", "serializable", "pgbouncer"])
def test_postgres(stack, postgres, empty, project, way, is_protected):
    empty.execute(TABLES + (migration("postgres", *PROTECT) if is_protected else UNCHECKED_POSTGRES))
    used = empty
    if way == "pgbouncer":
        used = Database(stack, stack.enter_context(Pgbouncer(postgres)).host, empty.name)
    else:
        empty.execute(f"ALTER DATABASE {empty.name} SET default_transaction_isolation = '{way}'")
    Storm(stack, WORKERS, used.variables, project).judge_tables(is_protected, empty.connect())


def mysql_accounts(server, is_protected):
    name = server.create(TABLES + ("" if is_protected else UNCHECKED_MYSQL))
    if is_protected:
        shell(f"palisade sql mysql {' '.join(PROTECT)} | {server.client} {name}")
    return name


@with_and_without
def test_mariadb(stack, is_protected):
    server = stack.enter_context(Mysql("mariadb"))
    name = mysql_accounts(server, is_protected)
    storm = Storm(stack, [[*PYTHON, "mysql"]] * 3, {"SOCKET": f"{server.folder}/socket", "DATABASE": name})
    storm.judge_tables(is_protected, stack.enter_context(server.connect(database=name)))


@pytest.fixture
def bank(request, stack, kind, is_protected):
    """A connection to the accounts, and the variables for the ORM workers."""
    if kind == "postgres":
        database = request.getfixturevalue("empty")
        database.execute(TABLES + (migration("postgres", *PROTECT) if is_protected else UNCHECKED_POSTGRES))
        connection, url = database.connect(), database.url
        jdbc_url = database.variables["JDBC_URL"]
    else:
        server = stack.enter_context(Mysql(kind))
        name = mysql_accounts(server, is_protected)
        connection, url = stack.enter_context(server.connect(database=name)), f"mysql://root@{server.address}/{name}"
        jdbc_url = f"jdbc:mariadb://{server.address}/{name}?user=root&sslMode=disable"
    return connection, {"DATABASE_URL": url, "JDBC_URL": jdbc_url}


@with_and_without
@pytest.mark.parametrize("kind", ["postgres", "mariadb", "mysql"])
def test_orms(stack, bank, project, is_protected):
    connection, variables = bank
    Storm(stack, ORM_WORKERS, variables, project).judge_tables(is_protected, connection)


@with_and_without
@pytest.mark.parametrize("kind", ["mariadb"])
def test_holders_that_share_a_pool(stack, bank, is_protected):
    """There is one process, so each successor has used the pool of the holder that it replaces."""
    connection, variables = bank
    Storm(stack, [[*ORM, "sqlalchemy"]], variables, second_thread=True).judge_tables(is_protected, connection)


@with_and_without
def test_s3(stack, is_protected):
    minio = stack.enter_context(Minio())
    minio.direct.put_object(Bucket="reports", Key="daily", Body=json.dumps([dict.fromkeys(ACCOUNTS, 0), []]))
    gate = stack.enter_context(Gate(minio))
    example = gate.example("boto3").split("\nwith ")[0].replace(gate.address, (gate if is_protected else minio).address)
    variables = {"EXAMPLE": example} | ({"GATE_URL": f"http://{gate.address}/reports/daily"} if is_protected else {})
    storm = Storm(stack, [[*PYTHON, "s3"]] * 3, minio.client | variables)
    storm.judge(is_protected, *json.loads(minio.content()))
