"""Logs a takeover or a fence check that waits long. Another thread does so, because the wait may never end."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

from ._errors import quoted
from ._runtime import WARNING, Worker, after_fork, log, original

LONG_WAIT = 5.0
_GLANCE = 0.1

FOR_TURN = (
    "another block of the same holder, or of a holder that shares the lock; hint: if the blocks may overlap, pass "
    "concurrent=True to fenced or admit"
)

# One thread is enough, because waits become long in the order in which they began.
_watcher = Worker("sql")


@contextmanager
def logged_if_long(fence: str, cause: str) -> Iterator[None]:
    due, is_waiting = time.monotonic() + LONG_WAIT, True

    def watch() -> None:
        while is_waiting and time.monotonic() < due:
            original("time", "sleep")(_GLANCE)
        if is_waiting:
            log(WARNING, "a block with the fence %s has waited %g s for %s", quoted(fence), LONG_WAIT, cause)

    try:
        _watcher.add(watch)
        yield
    finally:
        is_waiting = False


def _forget_parent() -> None:
    global _watcher
    _watcher = Worker("sql")


after_fork(_forget_parent)
