"""Runs the steps of a holder and its successor in every order. Each counts the rows, and adds a row with that count."""

import itertools
import sqlite3
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from servers import migration

PROGRAMS = {
    "read first": ["take over", "read", "begin, pass", "write", "end, commit"],
    "read inside": ["take over", "begin, pass", "read", "write", "end, commit"],
    "no takeover": ["read", "begin", "pass", "write", "end, commit"],
    "open transaction": ["begin, read", "take over", "pass", "write", "end, commit"],
}


class Holder:
    """Takes over on a second connection, and stops at its first error."""

    def __init__(self, own: sqlite3.Connection, pooled: sqlite3.Connection, program: str, epoch: int) -> None:
        self.own, self.pooled, self.epoch, self.steps = own, pooled, epoch, list(PROGRAMS[program])
        self.allowed, self.seen, self.error = 0, 0, ""

    def run(self, step: str) -> None:
        fence = f"k@{self.epoch}/{self.epoch}"
        statement = {
            "take over": f"INSERT INTO palisade_take_over VALUES ('{fence}', '0123456789abcdef')",
            "pass": f"INSERT INTO palisade_fence VALUES ('{fence}')",
            "read": "SELECT count(*) FROM entry",
            "write": f"INSERT INTO entry VALUES ({self.seen}, {self.epoch})",
            "end": "DELETE FROM palisade_pass",
        }.get(step, step)
        if rows := (self.pooled if step == "take over" else self.own).execute(statement).fetchall():
            self.seen = rows[0][0]

    def advance(self) -> None:
        while self.allowed and self.steps:
            try:
                for step in self.steps[0].split(", "):
                    self.run(step)
            except sqlite3.Error as error:
                self.own.rollback()
                # Only a transaction that has not read can wait for another writer.
                if "locked" in str(error) and self.steps[0] in ("take over", "begin, pass"):
                    return
                self.steps, self.error = [], str(error)
            self.steps, self.allowed = self.steps[1:], self.allowed - 1


@pytest.mark.parametrize("program", PROGRAMS)
def test_no_schedule_loses_an_update(tmp_path: Path, stack: ExitStack, program: str) -> None:
    db, *own = (
        stack.enter_context(closing(sqlite3.connect(tmp_path / "db", timeout=0, isolation_level=None)))
        for _ in range(5)
    )
    for connection in (db, *own):
        connection.executescript("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; PRAGMA foreign_keys = ON")
    db.execute("CREATE TABLE entry (number int, epoch int)")
    db.executescript(migration("sqlite", "--table=entry", "--key=k", "--operations=insert"))
    is_correct = program.startswith("read")
    for turns in itertools.combinations(range(10), 5):
        db.executescript("DELETE FROM entry; DELETE FROM palisade_floor")
        old, new = (
            Holder(own[0], own[1], program if is_correct else "read first", 2),
            Holder(own[2], own[3], program, 3),
        )
        for turn in range(10):
            (old if turn in turns else new).allowed += 1
            for holder in (old, new, old):
                holder.advance()
        assert not old.steps and not new.steps
        assert not old.error or "superseded" in old.error
        assert (not new.error) == is_correct, new.error
        epochs = [holder.epoch for holder in (old, new) if not holder.error]
        assert db.execute("SELECT * FROM entry ORDER BY epoch").fetchall() == list(enumerate(epochs)), turns
