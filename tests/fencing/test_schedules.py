"""An old holder and its successor each count the rows of a table and add a row with that number, in every order.

The rows differ, so PostgreSQL's own conflict checks do not hide a missed commit.
"""

import itertools
import select
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from servers import Database, Pgbouncer, Postgres, migration
from test_postgres import A

CORRECT = {
    "read first": ["take over", "read", "begin, admit", "write", "commit"],
    "read inside": ["take over", "begin, admit", "read", "write", "commit"],
}
FAULTY = {
    "no takeover": ["read", "begin", "admit", "write", "commit"],
    "open transaction": ["begin, read", "take over", "admit", "write", "commit"],
}
LEVELS = ("read committed", "repeatable read", "serializable")
SCHEDULES = list(itertools.combinations(range(10), 5))


class Holder:
    """Takes over on a second connection, as a pool does, and stops at its first error."""

    def __init__(self, watcher: Database, connections: list[psycopg.Connection], steps: list[str], level: str, n: int):
        self.watcher, self.level, self.epoch, self.steps = watcher, level, n, steps
        self.own, self.pooled = (connection.pgconn for connection in connections)
        self.allowed, self.sent, self.error, self.seen = 0, None, None, None

    def statements(self) -> bytes:
        fence = f"k@{self.epoch}/{self.epoch}"
        known = {
            "take over": f"CALL palisade_take_over('{fence}', '{A}')",
            "begin": f"BEGIN ISOLATION LEVEL {self.level}",
            "admit": f"SELECT palisade_admit('{fence}')",
            "read": "SELECT count(*) FROM entry",
            "write": f"INSERT INTO entry VALUES ({self.seen}, {self.epoch})",
            "commit": "COMMIT",
        }
        return "; ".join(known[name] for name in self.steps[0].split(", ")).encode()

    def is_blocked(self) -> bool:
        """Behind pgbouncer, a connection does not know its server process."""
        if select.select([self.sent.socket], [], [], 0.002)[0]:
            return False
        waiting = "SELECT FROM pg_stat_activity WHERE datname = %s AND query = %s AND pg_blocking_pids(pid) <> '{}'"
        return self.watcher.execute(waiting, [self.watcher.name, self.statements().decode()]).rowcount > 0

    def advance(self) -> None:
        """Runs the allowed steps until they are done, or one waits for the other holder."""
        while self.allowed and self.steps:
            if self.sent is None:
                self.sent = self.pooled if self.steps[0] == "take over" else self.own
                self.sent.send_query(self.statements())
            self.sent.consume_input()
            if self.sent.is_busy():
                if self.is_blocked():
                    return
            elif result := self.sent.get_result():
                self.error = self.error or result.error_field(psycopg.pq.DiagnosticField.SQLSTATE)
                if result.nfields and result.fname(0) == b"count":
                    self.seen = int(result.get_value(0, 0))
            else:
                self.steps, self.allowed, self.sent = [] if self.error else self.steps[1:], self.allowed - 1, None
                if self.error:
                    self.own.exec_(b"ROLLBACK")


def trial(db: Database, url: str, program: str, level: str) -> Iterator[tuple[bool, bool]]:
    """Yields for each schedule whether an update was lost, and whether the successor has committed."""
    connections = [db.stack.enter_context(psycopg.connect(url, autocommit=True)) for _ in range(4)]
    for turns in SCHEDULES:
        db.execute("SET LOCAL palisade.unfenced = on; DELETE FROM entry; DELETE FROM palisade_floor")
        db.execute(f"CALL palisade_take_over('k@1/1', '{A}')")
        old = Holder(db, connections[:2], CORRECT.get(program, CORRECT["read first"]), level, 2)
        new = Holder(db, connections[2:], (CORRECT | FAULTY)[program], level, 3)
        for turn in range(10):
            (old if turn in turns else new).allowed += 1
            for holder in (old, new, old):
                holder.advance()
        assert not old.steps and not new.steps, f"a deadlock in {turns}"
        assert {old.error, new.error} <= {None, b"PF412", b"PF428", b"40001"}
        epochs = [holder.epoch for holder in (old, new) if holder.error is None]
        rows = db.execute("SELECT * FROM entry ORDER BY epoch").fetchall()
        yield rows != list(enumerate(epochs)), new.error is None


@pytest.fixture
def entries(empty: Database) -> Database:
    empty.execute("CREATE TABLE entry (number int, epoch int)")
    return empty


@pytest.fixture(params=["direct", pytest.param("pgbouncer", marks=pytest.mark.pgbouncer)])
def url(request: pytest.FixtureRequest, postgres: Postgres, entries: Database) -> str:
    if request.param == "direct":
        return entries.url
    return entries.url.replace(postgres.address, entries.stack.enter_context(Pgbouncer(postgres)).address)


@pytest.mark.parametrize("program", CORRECT | FAULTY)
@pytest.mark.parametrize("level", LEVELS)
def test_no_update_is_lost_and_exactly_the_correct_successors_commit(entries, url, level, program):
    entries.execute(migration("postgres", "--table=entry", "--key=k"))
    assert set(trial(entries, url, program, level)) == {(False, program in CORRECT)}


def test_the_trial_finds_the_lost_update_of_a_release(entries):
    entries.execute(Path(__file__).with_name("released-0.1.5.sql").read_text())
    entries.execute("SELECT palisade_protect_table('entry', 'k')")
    assert any(is_lost for is_lost, _ in trial(entries, entries.url, "open transaction", "read committed"))
