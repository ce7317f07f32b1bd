"""Closes a client without freeing any key while a block is still running.

A block is work that the library brackets: a `with` statement, a decorated function, a job's run or a leader's work.
A handle with quarantine counts as a block until it is released, because nothing else shows that its work has ended.

Any acquisition may be a step of a running job. A close therefore lets acquisitions go on until the last job has ended
or time runs short. It then fails them, and tells the blocks that have begun meanwhile to stop.
"""

from __future__ import annotations

import _thread
import threading
from typing import TYPE_CHECKING

from ._callers import Caller, current_task
from ._errors import quoted
from ._io import BLOCKING, NEVER, Io, Signal, now, run
from ._proxies import ANSWER_TIME, Proxies
from ._runtime import WARNING, flush_log, log, spawn
from ._session import Session, close

if TYPE_CHECKING:
    from ._claim import Claim

# How long a close waits for all blocks together.
STOP_TIME = 10.0
# How much of that is left when acquisitions fail at the latest, so that a job can still stop and record that.
WIND_UP_TIME = 1.5
# The least time that the cluster gets to confirm a close.
CLOSE_TIME = 2.0
LOG_TIME = 0.5
KEYS_NAMED = 20


class Closer:
    def __init__(self, proxies: Proxies, sessions: dict[int | None, Session], mutex: _thread.RLock) -> None:
        # Ends candidates, campaigns, watches and job calls.
        self.closing = Signal()
        # Ends the acquisitions of locks and registrations, when a close has no running job or no time left.
        self.refusing = Signal()
        # Ends reads and writes too.
        self.closed = Signal()
        self.closed.listen(self.refusing.set)
        # The acquisitions that are in progress, apart from job calls.
        self.acquiring: set[Claim] = set()
        # The claim of each open block.
        self.blocks: set[Claim] = set()
        # The blocks that are running jobs, and when each began.
        self.jobs: dict[Claim, float] = {}
        # When the latest call began that the close has made fail.
        self._failed_call_at = -NEVER
        # The callers whose job calls fail as soon as the running jobs have ended.
        self._deferred: set[Caller] = set()
        # Signals the end of each block that a close is waiting for.
        self._awaited: dict[Claim, Signal] = {}
        # The callers that have found `lost` set or a watch ended during the close, and the tickets of those grants.
        self.noticed: set[object] = set()
        self._proxies = proxies
        self._sessions = sessions
        self._mutex = mutex
        self._close_time = max(proxies.settings.patience, CLOSE_TIME)
        self._limit = NEVER
        self._has_started = False
        self._done = Signal()

    def end_block(self, claim: Claim) -> None:
        self.blocks.discard(claim)
        if ended := self._awaited.get(claim):
            ended.set()
            self._awaited.pop(claim, None)
        if self.jobs.pop(claim, None) is not None and self.closing.is_set and not self.jobs:
            self.refusing.set()
            self._ask_to_stop()

    def end_forsaken_blocks(self) -> None:
        for block in self.blocks.copy():
            if block.is_forsaken:
                self.end_block(block)

    def note_failed_call(self, began_at: float) -> None:
        """The call may belong to any job that was running when the call began, and that job may ignore the error."""
        with self._mutex:
            self._failed_call_at = max(self._failed_call_at, began_at)

    def may_have_disturbed(self, job: Claim) -> bool:
        """Whether the close may have reached a running job through a failed call, or through a block around the job."""
        if (began_at := self.jobs.get(job)) is None:
            return False
        around = (block for block in self.blocks.copy() if block.caller is job.caller)
        return began_at <= self._failed_call_at or any(block.has_seen_stop for block in around)

    async def defer_rejection(self, io: Io, call: Claim) -> None:
        """Delays the failure of a job call, which would otherwise make the jobs of other workers run again."""
        callers = (call.caller, *call.caller.ancestors)
        if not any(job.caller in callers or _needs_caller(job, io) for job in self.jobs.copy()):
            try:
                self._deferred.add(call.caller)
                await io.wait(self.refusing, self._limit - WIND_UP_TIME)
            finally:
                self._deferred.discard(call.caller)
        self.note_failed_call(call.began_at)

    def _ask_to_stop(self) -> None:
        is_refusing = self.refusing.is_set
        spared = {ticket for claim in self.acquiring.copy() if not is_refusing for ticket in claim.unused_tickets()}
        for session in self._sessions.copy().values():
            (session.waits.ended if is_refusing else session.waits.closing).set()
            session.ask_to_stop(spared)

    async def _until_ended(self, io: Io, blocks: set[Claim], limit: float) -> None:
        for claim in blocks:
            while claim in self.blocks and now() < limit:
                ended = self._awaited.setdefault(claim, Signal())
                # The block may have ended before it could see the signal.
                if claim in self.blocks:
                    await io.wait(ended, limit)

    async def close(self, io: Io) -> None:
        """A thread does the work, because the caller may be inside a block, or be cancelled while it waits."""
        with self._mutex:
            self._limit = min(self._limit, now() + STOP_TIME)
            self.end_forsaken_blocks()
            is_first = not self.closing.is_set
            self.closing.set()
            if not self.jobs:
                self.refusing.set()
            if not self.blocks:
                self._stop_renewing()
            elif is_first or not self.jobs:
                self._ask_to_stop()
            if self._sessions and not self._has_started:
                self._has_started = spawn("close", lambda: run(self._finish_even_late()))
        if not (self._has_started or self._done.is_set):
            await self._finish(io)
        await self.wait(io)

    async def wait(self, io: Io) -> None:
        """Waits for the outcome of a close. A caller that keeps a block from ending waits only for the other blocks."""
        # A close wakes its callers before it starts its thread, and holds the mutex until then.
        with self._mutex:
            if not self._has_started:
                return
        blocks = self.blocks.copy()
        others = {claim for claim in blocks if not _needs_caller(claim, io)}
        if len(others) < len(blocks):
            is_in_job = any(job not in others for job in self.jobs.copy())
            while now() < self._limit and (others & self.blocks) - (self._outlasting_jobs() if is_in_job else set()):
                await io.wait(Signal(), now() + 0.01)
        if len(others) == len(blocks) or now() >= self._limit:
            # A signal handler may have interrupted code that holds a mutex which the thread needs.
            await io.wait(self._done, self._limit + self._close_time + ANSWER_TIME)
            await until_logged(io)

    def _outlasting_jobs(self) -> set[Claim]:
        """The blocks that may not end before the jobs do, because the close has spared them or their waits."""
        waiters = [claim.caller for claim in self.acquiring.copy() if claim.is_queued and not claim.stop.is_set]
        held_up = self._deferred.union(waiters, *(caller.ancestors for caller in waiters))
        return {block for block in self.blocks.copy() if block.caller in held_up or not _was_told(block)}

    async def _finish_even_late(self) -> None:
        if not await self._finish(BLOCKING):
            await self._until_ended(BLOCKING, self.blocks.copy(), NEVER)
            await self._close_sessions(BLOCKING, self._close_time)

    async def _finish(self, io: Io) -> bool:
        """Returns whether all blocks have ended in time."""
        try:
            began = now()
            await io.wait(self.refusing, self._limit - WIND_UP_TIME)
            if not self.refusing.is_set:
                self.refusing.set()
                self._ask_to_stop()
            # A block that is added from now on fails before its work begins.
            blocks = self.blocks.copy()
            await self._until_ended(io, blocks, self._limit)
            running = sorted({claim.key for claim in blocks if claim in self.blocks and not claim.is_over})
            if not self.closed.is_set:
                self._stop_renewing()
            if running:
                keys = ", ".join(map(quoted, running[:KEYS_NAMED])) + ", ..." * (len(running) > KEYS_NAMED)
                problem = "the work under %s has not stopped, so the closed client neither renews nor releases its keys"
                log(WARNING, problem + "; hint: end the work when `lost` is set", keys)
            else:
                # In an outage, the releases of the blocks have already used up the patience.
                await self._close_sessions(io, max(began + self._close_time - now(), CLOSE_TIME))
            return not running
        finally:
            self._done.set()

    def _stop_renewing(self) -> None:
        with self._mutex:
            self.closed.set()
            for session in self._sessions.copy().values():
                session.stop_renewing()

    async def _close_sessions(self, io: Io, patience: float) -> None:
        await close(io, list(self._sessions.values()), now() + patience)
        self._proxies.routes.drop_connections()


def _was_told(block: Claim) -> bool:
    """A block that is already releasing its key is not told, but ends just as soon."""
    return block.stop.is_set or block.signal.is_set or block.is_over


def _needs_caller(claim: Claim, io: Io) -> bool:
    """Whether the caller has entered this block, or blocks the event loop on which it runs."""
    if not claim.is_block or claim.lasts_until or claim.thread is not threading.current_thread():
        return False
    return io is BLOCKING or not claim.is_on_loop or claim.task == current_task()


async def until_logged(io: Io) -> None:
    """Lets the warnings of the client's threads reach the log, because the process may be about to end."""
    limit = now() + LOG_TIME
    while not flush_log() and now() < limit:
        await io.wait(Signal(), now() + 0.01)
