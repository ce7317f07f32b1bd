"""Runs the steps of a holder and its successor in every order. Each counts the rows, and adds a row with that count."""

import itertools
import re
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from typing import Any

import pytest

from servers import Mysql
from test_mysql import Shop, server  # noqa: F401

PROGRAMS = {
    "read first": ["take over", "read", "begin", "write", "commit"],
    "read inside": ["take over", "begin", "read", "write", "commit"],
    "no takeover": ["read", "begin", "do 0", "write", "commit"],
    "open transaction": ["begin", "read", "take over", "write", "commit"],
}
LEVELS = ("read committed", "repeatable read", "serializable")
TRIALS = [
    *itertools.product(["read inside", "open transaction"], LEVELS),
    *itertools.product(["read first", "no takeover"], ["repeatable read"]),
]


def waiting(watcher: Any) -> set[int]:
    """The connections that wait for a row lock. MySQL's engine status omits those that have only read."""
    if "MariaDB" in watcher.connection.server_version:
        watcher.execute("SHOW ENGINE INNODB STATUS")
        transactions = watcher.fetchone()[2].partition("LIST OF TRANSACTIONS")[2]
        return set(map(int, re.findall(r"LOCK WAIT .*\n.* thread id (\d+)", transactions)))
    watcher.execute(
        "SELECT processlist_id FROM performance_schema.data_lock_waits "
        "JOIN performance_schema.threads ON thread_id = requesting_thread_id"
    )
    return {row[0] for row in watcher.fetchall()}


class Holder:
    """Takes over on a second connection, and stops at its first error."""

    def __init__(self, own: Any, pooled: Any, program: str, epoch: int) -> None:
        self.own, self.pooled, self.epoch, self.steps = own, pooled, epoch, list(PROGRAMS[program])
        self.allowed, self.seen, self.error = 0, 0, ""
        self.running: Future[None] | None = None
        own.execute("SET @palisade_fence = %s", [f"k@{epoch}/{epoch}"])

    def run(self, step: str) -> None:
        cursor = self.pooled if step == "take over" else self.own
        statement = {
            "take over": f"CALL palisade_take_over('k@{self.epoch}/{self.epoch} 0123456789abcdef')",
            "read": "SELECT count(*) FROM entry",
            "write": f"INSERT INTO entry VALUES ({self.seen}, {self.epoch})",
        }.get(step, step)
        cursor.execute(statement)
        if step == "read":
            (self.seen,) = cursor.fetchone()

    def advance(self, threads: ThreadPoolExecutor, watcher: Any) -> None:
        """Runs the allowed steps until they are done, or one waits for the other holder."""
        while self.allowed and self.steps:
            self.running = self.running or threads.submit(self.run, self.steps[0])
            while not wait([self.running], 0.002).done:
                if waiting(watcher) & {it.connection.thread_id() for it in (self.own, self.pooled)}:
                    return
            if error := self.running.exception():
                self.steps, self.error = [], str(error)
                self.own.execute("ROLLBACK")
            self.steps, self.allowed, self.running = self.steps[1:], self.allowed - 1, None


@pytest.mark.parametrize(("program", "level"), TRIALS)
def test_only_the_stated_limit_loses_an_update(server: Mysql, stack: ExitStack, program: str, level: str) -> None:  # noqa: F811
    shop, threads = Shop(server, stack), stack.enter_context(ThreadPoolExecutor(2))
    db = shop.cursor("SET GLOBAL innodb_flush_log_at_trx_commit = 0, GLOBAL sync_binlog = 0")
    db.execute("CREATE TABLE entry (number int, epoch int)")
    shop.protect("--operations insert", table="entry")
    own = [shop.cursor(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}") for _ in range(4)]
    is_correct, lost = program.startswith("read"), []
    for number, turns in enumerate(itertools.combinations(range(10), 5)):
        db.execute("DELETE FROM entry")
        old = Holder(own[0], own[1], program if is_correct else "read first", 2 * number + 1)
        new = Holder(own[2], own[3], program, 2 * number + 2)
        for turn in range(10):
            (old if turn in turns else new).allowed += 1
            for holder in (old, new, old):
                holder.advance(threads, db)
        assert not old.steps and not new.steps
        # At serializable, reads lock rows, so two transactions that read and then write can deadlock.
        harmless = "^$|Deadlock" if level == "serializable" else "^$"
        assert re.search(f"{harmless}|superseded", old.error), old.error
        assert re.search(harmless if is_correct else f"{harmless}|palisade_take_over", new.error), new.error
        epochs = [holder.epoch for holder in (old, new) if not holder.error]
        db.execute("SELECT * FROM entry ORDER BY epoch")
        if list(db.fetchall()) != list(enumerate(epochs)):
            lost.append(turns)
    # The page states this limit. It also shows that the trial can find a loss.
    assert bool(lost) == ((program, level) == ("open transaction", "read committed")), lost
