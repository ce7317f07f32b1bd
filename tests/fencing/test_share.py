"""Consumers share a pool, and store each place's offset with its records, while members and nodes have faults.

In each round, one member and the cluster's leader have a fault at the same time. The faults last until the other nodes
have a new leader and the other members have written to all places. A fault without any effect therefore fails the test.
"""

import json
import os
import random
import signal
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress

from network import Network
from servers import PATIENCE, PORT, ROOT, Cluster, Database, Server, migration, until
from test_storm import UNCHECKED_POSTGRES

PLACES, MEMBERS = 9, 3
# No constraint refuses a duplicate. The timeout ends the transaction of a paused member, which delays its successor.
TABLES = f"""CREATE TABLE record (place int, number int, epoch bigint);
    CREATE TABLE progress (place int PRIMARY KEY, next int, member int);
    INSERT INTO progress SELECT generate_series(0, {PLACES - 1}), 0;
    ALTER ROLE owner IN DATABASE {{}} SET idle_in_transaction_session_timeout = '3s';"""
DUPLICATES = "SELECT count(*) - count(DISTINCT (place, number)) FROM record"
# The records that are missing below an offset, or stored beyond it.
MISPLACED = """SELECT count(*) FROM (SELECT place, generate_series(0, next - 1) AS number FROM progress) AS due
    FULL JOIN record USING (place, number) WHERE due.place IS NULL OR record.place IS NULL"""

type Fault = Callable[[Server], AbstractContextManager[None]]


class Member(Server):
    def __init__(self, variables: dict[str, str]) -> None:
        super().__init__()
        self.command = [sys.executable, ROOT / "tests/fencing/workers/consumer.py", str(PLACES)]
        self.variables = variables

    def probe(self) -> None:
        """A member has no port."""


def said(member: Server, words: str) -> int:
    """How often the member has printed this. Each line begins with the process ID, which a restart changes."""
    return member.log().count(words)


def is_working(member: Server) -> bool:
    return said(member, f"{member.process.pid} started") > said(member, f"{member.process.pid} stopped")


def is_stopped(server: Server) -> bool:
    return bool(os.waitid(os.P_PID, server.process.pid, os.WSTOPPED | os.WNOHANG))


@contextmanager
def killed(server: Server) -> Iterator[None]:
    server.stop()
    yield
    server.start()


@contextmanager
def paused(server: Server, order: int = signal.SIGSTOP) -> Iterator[None]:
    server.process.send_signal(order)
    until(lambda: is_stopped(server))
    yield
    server.process.send_signal(signal.SIGCONT)


@contextmanager
def paused_before_a_transaction(member: Server) -> Iterator[None]:
    earlier = said(member, "late write")
    with paused(member, signal.SIGUSR1):
        yield
    until(lambda: said(member, "late write") > earlier)


def paused_in_a_transaction(member: Server) -> AbstractContextManager[None]:
    return paused(member, signal.SIGUSR2)


@contextmanager
def killed_in_a_transaction(member: Server) -> Iterator[None]:
    with paused_in_a_transaction(member):
        member.stop()
    yield
    member.start()


@contextmanager
def terminated(member: Server) -> Iterator[None]:
    member.process.terminate()
    yield
    assert member.process.wait(PATIENCE) == 0, member.log()
    member.start()


class Storm:
    def __init__(self, stack: ExitStack, db: Database) -> None:
        self.db, self.network = db, Network(stack)
        cluster = Cluster(stack, 3, route=self.network.route)
        self.nodes, urls = cluster.nodes, cluster.variables["PALISADE_URL"].split(",")
        self.members = [
            stack.enter_context(Member(db.variables | {"PALISADE_URL": ",".join(urls[first:] + urls[:first])}))
            for first in range(MEMBERS)
        ]
        self.until_shared_by(self.members)

    def run(self, rng: random.Random) -> None:
        of_members: list[Fault] = [killed_in_a_transaction, paused_before_a_transaction, paused_in_a_transaction]
        of_members += [terminated, self.network.cut_off]
        of_nodes: list[Fault] = [killed, paused, self.network.cut_off]
        rng.shuffle(of_members)
        rng.shuffle(of_nodes)
        for number, fault in enumerate(of_members):
            self.round(rng.choice(self.members), fault, of_nodes[number % len(of_nodes)])
        self.outage()

    def finish(self) -> None:
        for member in self.members:
            member.process.terminate()
        for member in self.members:
            assert member.process.wait(PATIENCE) == 0, member.log()

    def round(self, member: Server, of_member: Fault, of_leader: Fault) -> None:
        print(f"member: {of_member.__name__}, leader: {of_leader.__name__}")
        leader = until(lambda: self.leader_among(self.nodes))
        with of_member(member), of_leader(leader):
            until(lambda: self.leader_among([node for node in self.nodes if node is not leader]))
            self.until_shared_by([other for other in self.members if other is not member])
        self.until_shared_by(self.members)

    def outage(self) -> None:
        """Kills all nodes, until no member writes."""
        print("all nodes: killed")
        with ExitStack() as stack:
            for node in self.nodes:
                stack.enter_context(killed(node))
            until(lambda: not any(map(is_working, self.members)))
        self.until_shared_by(self.members)

    def leader_among(self, nodes: list[Server]) -> Server | None:
        """Asks the nodes directly, and not through the relays."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for node in nodes:
            url = f"http://{node.host}:{PORT + 1}/v1/cluster/overview"
            with suppress(OSError), opener.open(url, b"{}", 1) as answer:
                leaders = [self.nodes[int(it["node"]) - 1] for it in json.load(answer)["members"] if it["leads"]]
                if node in leaders:
                    return node
        time.sleep(0.1)
        return None

    def until_shared_by(self, members: list[Server]) -> None:
        """Waits until every place has got new records, and the last writers of the places are exactly these members."""
        query = "SELECT next, member FROM progress ORDER BY place"
        before = self.db.execute(query).fetchall()

        def is_shared() -> bool:
            assert all(member.process.poll() is None for member in members), "a member has ended"
            time.sleep(0.1)
            rows = self.db.execute(query).fetchall()
            has_advanced = all(row[0] > old[0] for row, old in zip(rows, before, strict=True))
            return has_advanced and {pid for _, pid in rows} == {member.process.pid for member in members}

        try:
            until(is_shared)
        except AssertionError:
            print(*(server.log()[-3000:] for server in self.members + self.nodes), sep="\n\n")
            raise


def test_each_record_is_written_exactly_once(stack: ExitStack, empty: Database) -> None:
    empty.execute(TABLES.format(empty.name))
    for table in ("record", "progress"):
        empty.execute(migration("postgres", f"--table={table}", "--key=orders#%s", "--column=place"))
    seed = int(os.environ.get("STORM_SEED") or random.randrange(10**9))
    print(f"STORM_SEED={seed}")
    storm = Storm(stack, empty)
    storm.run(random.Random(seed))
    storm.finish()

    records, grants = empty.execute("SELECT count(*), count(DISTINCT (place, epoch)) FROM record").fetchone()
    print(f"{records} records under {grants} grants of {PLACES} places")
    assert empty.value(DUPLICATES) == 0
    assert empty.value(MISPLACED) == 0
    assert sum(said(member, "late write raised Superseded") for member in storm.members) == 1


def test_one_round_duplicates_records_if_the_database_accepts_every_fence(stack: ExitStack, empty: Database) -> None:
    empty.execute(TABLES.format(empty.name) + UNCHECKED_POSTGRES)
    storm = Storm(stack, empty)
    storm.round(storm.members[0], paused_before_a_transaction, killed)
    storm.finish()

    print(f"{empty.value(DUPLICATES)} duplicates")
    assert empty.value(DUPLICATES) > 0
