"""Time, threads and waiting.

The protocol is written once, as coroutines that wait only through an `Io`. That of asyncio suspends them. `BLOCKING`
blocks instead, so `run` takes such a coroutine to its end in one step on the calling thread, without an event loop.
Ctrl-C and cancellation then are the same thing: an exception out of an `await`.
"""

from __future__ import annotations

import os
import select
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Hashable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from ._errors import Error

if TYPE_CHECKING:
    from logging import Logger

T = TypeVar("T")

# Leases run on while the machine sleeps. Where there is no CLOCK_BOOTTIME, as on macOS, CLOCK_MONOTONIC does.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)

# Timers stand still while the machine sleeps, so whoever watches a lease looks at the clock this often.
GLANCE = 1.0
NEVER = float("inf")


def now() -> float:
    return time.clock_gettime(_CLOCK)


def log() -> Logger:
    import logging

    return logging.getLogger("palisade")


class Signal:
    """Happens once. It has no mutex that a fork, a signal handler or Ctrl-C could find or leave locked."""

    __slots__ = ("is_set", "listeners")

    def __init__(self) -> None:
        self.is_set = False
        self.listeners: set[Callable[[], object]] = set()

    def set(self) -> None:
        self.is_set = True
        while self.listeners:
            try:
                listener = self.listeners.pop()
            except KeyError:
                return
            listener()

    def listen(self, listener: Callable[[], object]) -> None:
        self.listeners.add(listener)
        if self.is_set:
            self.set()


class Io(Protocol):
    """The ways to wait. All times are readings of `now`."""

    async def ready(self, fd: int, write: bool, until: float) -> bool:
        """Waits for a socket, and says whether it became ready."""

    async def wait(self, signal: Signal, until: float) -> bool:
        """Waits for a signal, and says whether it is set."""

    def turn(self, lane: Hashable, width: int, until: float) -> AbstractAsyncContextManager[None]:
        """Lets `width` callers into a lane at a time, and everybody after `until`."""

    def is_full(self, lane: Hashable, width: int) -> bool:
        """Says whether `turn` would wait."""


class _Blocking:
    """Has no lanes: a program's threads are few enough to have a connection each."""

    async def ready(self, fd: int, write: bool, until: float) -> bool:
        poll = select.poll()
        poll.register(fd, select.POLLOUT if write else select.POLLIN)
        return bool(poll.poll(max(0.0, until - now()) * 1000))

    async def wait(self, signal: Signal, until: float) -> bool:
        bell = threading.Lock()
        bell.acquire()
        try:
            signal.listen(bell.release)
            bell.acquire(timeout=min(max(0.0, until - now()), threading.TIMEOUT_MAX))
        finally:
            signal.listeners.discard(bell.release)
        return signal.is_set

    def turn(self, lane: Hashable, width: int, until: float) -> AbstractAsyncContextManager[None]:
        return nullcontext()

    def is_full(self, lane: Hashable, width: int) -> bool:
        return False


BLOCKING: Io = _Blocking()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits through `BLOCKING`."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    except Error as error:
        # The frames of the protocol tell its reader nothing.
        raise error.with_traceback(None) from error.__cause__
    raise AssertionError("a blocking call was suspended")


def spawn(name: str, work: Callable[[], object]) -> bool:
    """Starts a thread if it can: Python 3.12 starts none in an `atexit` handler."""
    try:
        threading.Thread(target=work, name=f"palisade-{name}", daemon=True).start()
    except RuntimeError:
        return False
    return True


class Worker:
    """Does chores in order, on a thread that exists only while there are some."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._chores: deque[Callable[[], object]] = deque()
        self._busy = threading.Lock()

    def add(self, chore: Callable[[], object]) -> None:
        self._chores.append(chore)
        if not self._busy.locked():
            spawn(self._name, self._work)

    def _work(self) -> None:
        while self._chores and self._busy.acquire(blocking=False):
            while self._chores:
                self._do(self._chores.popleft())
            self._busy.release()

    def _do(self, chore: Callable[[], object]) -> None:
        try:
            chore()
        except BaseException:
            log().exception("exception in the thread palisade-%s", self._name)


def jitter(seconds: float) -> float:
    """Between half and all of it. The module `random` is the application's, which may have seeded it."""
    return seconds * (0.5 + os.urandom(1)[0] / 510)
