"""What both kinds of `lead` share: which errors they outlast, and how they report the leader."""

from __future__ import annotations

from collections.abc import Callable

from ._core import Core
from ._errors import Closed, Error, LockLost, Refused, Superseded, Unavailable
from ._functions import call_back
from ._io import Io, jitter, now
from ._records import Leader
from ._runtime import ERROR, INFO, WARNING, log
from ._watch import Leaders

PAUSE = 1.0

OnLeader = Callable[[Leader | None], object]


class Campaign:
    def __init__(self, core: Core, io: Io, key: str, on_leader: OnLeader | None) -> None:
        core.check_open()
        self._core = core
        self._io = io
        self._key = key
        self._on_leader = on_leader
        self._leaders = Leaders(lambda: core, key)
        self._first: Leader | None = None
        self._is_observing = on_leader is None
        self._has_warned = False

    @property
    def goes_on(self) -> bool:
        return not self._core.closed.is_set

    async def must_start_observer(self) -> bool:
        """The first leader is read by the caller, which so gets a refusal of the watch."""
        if self._is_observing:
            return False
        self._first = await self._leaders.next(self._io)
        self._is_observing = True
        return True

    async def observe(self) -> None:
        assert self._on_leader is not None
        leader = self._first
        while not self._leaders.is_closed:
            try:
                await call_back(self._io, self._on_leader, leader)
            except Exception as error:
                log(ERROR, "the on_leader callback for %r raised an exception", self._key, error=error)
            leader = await self._next_leader()

    async def _next_leader(self) -> Leader | None:
        while True:
            try:
                return await self._leaders.next(self._io)
            except Error as error:
                log(WARNING, "cannot observe the leader of %r, retrying: %s", self._key, error)
                await self._pause()

    def outlasts(self, error: Exception, was_elected: bool, is_lost: bool) -> bool:
        """Whether the error comes from a loss, an outage or the client's close, and not from the work or a refusal."""
        if isinstance(error, Closed):
            return not self.goes_on
        if isinstance(error, (LockLost, Superseded, Unavailable) if is_lost else Unavailable):
            return True
        return not was_elected and (isinstance(error, LockLost) or (isinstance(error, Refused) and error.status == 410))

    async def recover(self, error: Exception | None, is_lost: bool) -> None:
        """Pauses after an outage, of which only the beginning is worth a warning."""
        if error is None or is_lost:
            self._has_warned = False
        elif self.goes_on:
            log(INFO if self._has_warned else WARNING, "cannot campaign for %r, retrying: %s", self._key, error)
            self._has_warned = True
            await self._pause()

    async def _pause(self) -> None:
        await self._io.wait(self._core.closed, now() + jitter(PAUSE))

    def close(self) -> None:
        self._leaders.close()
