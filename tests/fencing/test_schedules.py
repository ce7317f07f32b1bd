"""An old holder and its successor each add a numbered row, with their steps in every order.

The rows differ, so PostgreSQL's own conflict checks do not hide a missed commit.
"""

import itertools
import select

import psycopg
import pytest

from servers import migration
from test_postgres import RELEASED

ADMITS = {"new": "SELECT palisade_admit('k@{0}/{0}')", "released": "SELECT palisade_admit('k', {0}, {0})"}


class Holder:
    def __init__(self, db, connection, begin, admit, epoch):
        self.db, self.link, self.state, self.is_sent = db, connection.pgconn, None, False
        read = "SELECT set_config('own.seen', count(*)::text, true) FROM entry"
        write = f"INSERT INTO entry VALUES (current_setting('own.seen')::int, {epoch})"
        self.steps, self.allowed = [f"{begin}; {admit.format(epoch)}", read, write, "COMMIT"], 0

    def advance(self):
        """Runs the allowed steps until they are done, or one waits for the other holder."""
        while self.allowed:
            if not self.is_sent:
                self.link.send_query(self.steps.pop(0).encode())
                self.is_sent = True
            self.link.consume_input()
            if self.link.is_busy():
                is_silent = not select.select([self.link.socket], [], [], 0.001)[0]
                if is_silent and self.db.value("SELECT pg_blocking_pids(%s)", [self.link.backend_pid]):
                    return
            elif result := self.link.get_result():
                self.state = self.state or result.error_field(psycopg.pq.DiagnosticField.SQLSTATE)
            else:
                self.allowed, self.is_sent = self.allowed - 1, False


def lost_updates(db, level, kinds):
    connections, begin, lost = [db.connect(), db.connect()], f"BEGIN ISOLATION LEVEL {level}", []
    # The key is new, the old holder raises the floor, or the old holder has written before.
    for floor, turns in itertools.product(range(3), itertools.combinations(range(8), 4)):
        db.execute("SET LOCAL palisade.unfenced = on; DELETE FROM entry; DELETE FROM palisade_floor")
        if floor:
            db.execute(ADMITS["new"].format(floor))
        old, new = (Holder(db, connections[n], begin, ADMITS[kinds[n]], n + 2) for n in range(2))
        for turn in range(8):
            (old if turn in turns else new).allowed += 1
            for holder in (old, new, old):
                holder.advance()
        assert old.state in (None, b"PF412", b"40001")
        assert new.state is None or (new.state == b"40001" and old.state is None and level != "read committed")
        epochs = [epoch for epoch, holder in ((2, old), (3, new)) if holder.state is None]
        if db.execute("SELECT * FROM entry ORDER BY epoch").fetchall() != list(enumerate(epochs)):
            lost.append((floor, turns))
    return lost


@pytest.fixture
def entries(empty):
    empty.execute(f"CREATE TABLE entry (number int, epoch int); {RELEASED}")
    empty.execute(migration("postgres", "--table=entry", "--key=k"))
    return empty


@pytest.mark.parametrize("kinds", ["new new", "new released", "released new"])
@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
def test_the_successor_sees_every_commit_of_the_old_holder(entries, level, kinds):
    assert lost_updates(entries, level, kinds.split()) == []


def test_a_shared_row_lock_alone_would_not_be_enough(entries):
    entries.execute("ALTER TABLE palisade_writer DROP CONSTRAINT palisade_writer_key_fkey")
    assert lost_updates(entries, "repeatable read", ["new", "new"])
