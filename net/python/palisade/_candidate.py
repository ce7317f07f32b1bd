"""What both kinds of `lead` share: which errors they outlast, and how they report the leader."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Optional

from ._answers import is_blocked
from ._callers import Caller
from ._errors import Error, LockLost, Refused, Unavailable, quoted
from ._functions import call_back
from ._handles import Handle
from ._io import Signal, jitter, now
from ._records import Leader
from ._runtime import ERROR, INFO, WARNING, log
from ._session import CLOSED, FORKED
from ._views import Leaders

# The longest pauses after an outage and between two terms. Each pause takes at least half of that.
PAUSE = 1.0
TERM_PAUSE = 0.04

OnLeader = Callable[[Optional[Leader]], object]


class Candidate:
    def __init__(self, election: Handle, on_leader: OnLeader | None, stops_on_leader_error: bool) -> None:
        self._core = core = election._core()
        core.check_not_stopped(core.stopping)
        self._election = election
        self._io = election._io
        self._key = election.key
        self._caller = Caller.current()
        self._on_leader = on_leader
        self._stops_on_leader_error = stops_on_leader_error
        self._leader_error: Exception | None = None
        self._leaders = Leaders(lambda: core, self._key)
        self._first: Leader | None = None
        self._is_observing = on_leader is None
        self._has_warned = False
        core.proxies.candidates.add(self)

    async def goes_on(self) -> bool:
        if self._leader_error:
            raise self._leader_error
        is_stopped = self._core.stopping.is_set
        if is_stopped and self._core.pid == os.getpid():
            # The program may exit as soon as `lead` returns.
            await self._core.closer.wait(self._io)
        return not is_stopped

    def begin_term(self) -> None:
        if self._leader_error:
            raise self._leader_error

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
                if self._stops_on_leader_error:
                    await self._stop(error)
                    return
                log(ERROR, "the on_leader callback for %s raised an exception", quoted(self._key), error=error)
            leader = await self._next_leader()

    async def _stop(self, error: Exception) -> None:
        """Ends the campaign, or tells the work to stop. The candidate may be just about to make its next claim."""
        self._leader_error, why = error, "the on_leader callback raised an exception"
        while not self._leaders.is_closed:
            if claim := self._caller.latest.get(self._election._grants):
                claim.interrupt(why)
                if claim.grant:
                    claim.ticket.lose(why)
            await self._io.wait(Signal(), now() + 0.1)

    async def _next_leader(self) -> Leader | None:
        while True:
            try:
                return await self._leaders.next(self._io)
            except Error as error:
                log(WARNING, "cannot observe the leader of %s, retrying: %s", quoted(self._key), error)
                await self._pause(PAUSE)

    async def recover(self, error: Exception | None, leadership: Handle | None) -> None:
        """Raises an error that ends the candidate, or pauses before the next campaign."""
        loss = leadership._claim().why_lost() if leadership else ""
        if self._leader_error:
            raise self._leader_error
        if error and not self._outlasts(error, leadership, loss):
            raise error
        if error is None or loss:
            if error and not isinstance(error, Error):
                log(WARNING, "the leader of %s failed after its leadership was lost", quoted(self._key), error=error)
            self._has_warned = False
            await self._pause(TERM_PAUSE)
        elif not self._core.stopping.is_set:
            # Only the beginning of an outage is worth a warning.
            is_known = self._has_warned or self._core.proxies.is_unreachable
            log(INFO if is_known else WARNING, "cannot campaign for %s, retrying: %s", quoted(self._key), error)
            self._has_warned = True
            await self._pause(PAUSE)

    def _outlasts(self, error: Exception, leadership: Handle | None, loss: str) -> bool:
        if loss and loss not in (FORKED, CLOSED):
            return True
        if self._core.stopping.is_set:
            # After a close there is no next term, so the caller gets the work's own error.
            return isinstance(error, Error)
        if leadership:
            return _is_outage(error, leadership._claim().began_at)
        if isinstance(error, Refused):
            return error.status == 410 or is_blocked(error.problem)
        fence_at = self._election._fence_at
        return isinstance(error, (Unavailable, LockLost)) or bool(fence_at and fence_at.may_recover(error))

    async def _pause(self, longest: float) -> None:
        await self._io.wait(self._core.stopping, now() + jitter(longest))

    def close(self) -> None:
        self._core.proxies.candidates.discard(self)
        self._leaders.close()


def _is_outage(error: BaseException, since: float, depth: int = 8) -> bool:
    """The work may have wrapped the error, with `raise ... from` or in a `TaskGroup`."""
    if isinstance(error, LockLost) and error._lapsed_at is not None:
        # Another shard's lease can run out before the leadership's. A key that was lost earlier would fail every term.
        return error._lapsed_at >= since
    if (isinstance(error, Error) and not isinstance(error, LockLost)) or not depth:
        return isinstance(error, Unavailable)
    group = getattr(error, "exceptions", None)
    causes = group if isinstance(group, tuple) and group else (error.__cause__,)
    return all(isinstance(cause, BaseException) and _is_outage(cause, since, depth - 1) for cause in causes)
