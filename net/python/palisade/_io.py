"""Time and waiting.

The protocol is written once, as coroutines that wait only through an `Io`. That of asyncio suspends them. `BLOCKING`
blocks instead, so `run` takes such a coroutine to its end in one step on the calling thread, without an event loop.
Ctrl-C and cancellation then are the same thing: an exception out of an `await`.
"""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from threading import TIMEOUT_MAX
from typing import Any, Protocol, TypeVar

from ._bells import GreenBell, Sockets, ThreadBell, poll
from ._errors import Error
from ._runtime import after_fork, green_library, original, spawn

T = TypeVar("T")
Work = Callable[[], Coroutine[Any, Any, None]]

# A lease must keep running while the machine sleeps. On Linux, only CLOCK_BOOTTIME does. On macOS, CLOCK_MONOTONIC
# does, unlike `time.monotonic`. Windows has neither clock, but its `time.monotonic` does.
_CLOCK: int | None = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))

# Timers stand still while the machine sleeps, so whoever watches a lease looks at the clock this often.
GLANCE = 1.0
NEVER = float("inf")

now: Callable[[], float] = time.monotonic
if _CLOCK is not None and hasattr(time, "clock_gettime"):
    now = partial(time.clock_gettime, _CLOCK)


class Signal:
    """Happens once. It has no mutex that a fork, a signal handler or Ctrl-C could find or leave locked."""

    __slots__ = ("is_set", "listeners")

    def __init__(self) -> None:
        self.is_set = False
        # They are called in the order in which they came.
        self.listeners: dict[Callable[[], object], bool] = {}

    def set(self) -> None:
        self.is_set = True
        for listener in self.listeners.copy():
            if self.listeners.pop(listener, False):
                try:
                    listener()
                except MemoryError:
                    # The thread that watches a lease sets the signal again.
                    self.listeners[listener] = True
                    raise

    def listen(self, listener: Callable[[], object]) -> None:
        self.listeners[listener] = True
        if self.is_set:
            self.set()

    def forget(self, listener: Callable[[], object]) -> None:
        self.listeners.pop(listener, None)


class Bell(Protocol):
    def ring(self) -> None:
        """Ends the present sleep of its owner, or else the next. Any thread may ring, also twice."""

    def ring_nearby(self) -> None:
        """The same, but cheaper, for a caller on the owner's event loop if it has one."""


class Loop(Protocol):
    def is_closed(self) -> bool: ...


class Io(Protocol):
    """The ways to wait. All times are readings of `now`."""

    def loop(self) -> Loop | None:
        """The event loop of the caller, if it waits on one."""

    def bell(self, loop: Loop | None) -> Bell:
        """A bell that the caller on this event loop owns."""

    def sleep(self, bell: Bell, until: float) -> Awaitable[None]:
        """May return early."""

    async def wait(self, signal: Signal, until: float, sockets: Sockets = ()) -> None:
        """Waits for a signal or a socket. A thread that waits for sockets misses the signal until it returns."""

    async def let_others_run(self) -> None:
        """Lets the tasks or threads that are ready go first."""

    def start(self, work: Work) -> bool:
        """Starts work in the background, where it waits through this `Io`. Says whether that was possible."""


class _Blocking:
    def __init__(self) -> None:
        self._work: deque[Work] = deque()
        self._idle: deque[ThreadBell] = deque()
        after_fork(self._work.clear)
        after_fork(self._idle.clear)

    def loop(self) -> None:
        return None

    def bell(self, loop: Loop | None) -> Bell:
        return GreenBell(library) if (library := green_library()) else ThreadBell()

    async def sleep(self, bell: Any, until: float) -> None:
        # An exception that another thread has set for this one, as time limits do, is raised only between sleeps.
        bell.sleep(min(max(0.0, until - now()), GLANCE if type(bell) is ThreadBell else TIMEOUT_MAX))

    async def wait(self, signal: Signal, until: float, sockets: Sockets = ()) -> None:
        if sockets:
            poll(sockets, max(0.0, until - now()))
            return
        bell = self.bell(None)
        try:
            signal.listen(bell.ring)
            while not signal.is_set and now() < until:
                await self.sleep(bell, until)
        finally:
            signal.forget(bell.ring)

    async def let_others_run(self) -> None:
        original("time", "sleep")(0)

    def start(self, work: Work) -> bool:
        self._work.append(work)
        try:
            self._idle.pop().ring()
        except IndexError:
            return spawn("carrier", self._serve)
        return True

    def _serve(self) -> None:
        """The thread stays for a moment, because more work is likely."""
        bell, idle_since = ThreadBell(), now()
        while self._work or now() < idle_since + GLANCE:
            try:
                work = self._work.popleft()
            except IndexError:
                self._idle.append(bell)
                bell.sleep(0 if self._work else GLANCE)
                with suppress(ValueError):
                    self._idle.remove(bell)
                continue
            run(work())
            del work
            idle_since = now()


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


def jitter(seconds: float) -> float:
    """Between half and all of it. The module `random` is the application's, which may have seeded it."""
    return seconds * (0.5 + os.urandom(1)[0] / 510)
