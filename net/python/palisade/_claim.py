"""One acquisition of a lock, a leadership, a job or an ephemeral key, from asking for it to giving it up."""

from __future__ import annotations

import math
import threading

from ._core import Core
from ._errors import Busy, Error, LockLost, Refused, Unavailable
from ._io import GLANCE, NEVER, Io, Signal, jitter, log, now
from ._records import Json, holder_of
from ._session import FORCED, Ticket

PUT = "/v1/keys/put"

# A wait takes a connection, so an event loop has only so many at a time, and so many of them for one key.
POLLS = 128
POLLS_OF_A_KEY = 16
# The first wait is short, to find a dead proxy soon. So are all waits while others need a turn.
SHORT_WAIT = 1.0
# How long after its timeout a caller that knows the holder still waits for an answer.
GRACE = 1.0
MISSES_MAX = 8


class Claim:
    """Whoever makes one calls `abandon` at any exception, so that no interruption leaves a ticket behind."""

    def __init__(self, core: Core, key: str, path: str, holder: object) -> None:
        self.core = core
        self.key = key
        self.holder = holder
        self.thread = threading.current_thread()
        self.ticket: Ticket | None = None
        self.grant: Json = {}
        self.is_block = False
        self._path = path
        self._name = (holder, path == PUT, key)
        self._queued: Json = {}

    def remaining(self) -> float:
        return self.ticket.remaining() if self.ticket and self.grant else 0.0

    def why_lost(self) -> str:
        return self.ticket.why_lost() if self.ticket else ""

    def check(self) -> Ticket:
        if self.ticket and self.remaining():
            return self.ticket
        raise self._lost(self.why_lost() or "it was released")

    def _lost(self, why: str) -> LockLost:
        return LockLost(f"{self.key!r} is no longer held: {why}")

    async def until_lost(self, io: Io, timeout: float | None) -> bool:
        assert self.ticket is not None
        until = NEVER if timeout is None else now() + timeout
        while not self.why_lost() and now() < until:
            await io.wait(self.ticket.lost, min(until, now() + min(self.remaining() or GLANCE, GLANCE)))
        return bool(self.why_lost())

    async def take(self, io: Io, fields: Json, timeout: float | None) -> Json:
        """Returns the grant, or the answer that a job's slot is over."""
        if "of" in fields:
            # One thread may hold several places.
            self._name = (self, False, self.key)
        earlier = self.core.claims.get(self._name)
        if earlier and earlier.ticket and earlier.ticket.remaining():
            raise RuntimeError(f"{self.key!r} is not re-entrant, and this thread or task has it already")
        self.core.claims[self._name] = self
        deadline = NEVER if timeout is None else now() + timeout
        async with io.turn((self._path, self.key), POLLS_OF_A_KEY, deadline):
            answer = await self._insist(io, {"key": self.key, **fields}, deadline)
        if not self.grant:
            self._forget()
        return answer

    async def _insist(self, io: Io, fields: Json, deadline: float) -> Json:
        """Asks under one ticket after the other."""
        patience = max(self.core.patience(), 0.0 if deadline == NEVER else deadline)
        misses = 0
        while True:
            # Who has been in the queue knows that the cluster exists, and outwaits its absence.
            patience = deadline if self._queued else patience
            if not (ticket := await self._new_ticket(io, deadline)):
                continue
            session = ticket.session
            was_ready = await session.until_ready(io, patience)
            try:
                if not was_ready:
                    raise session.failure()
                session.draw(ticket, await session.part_for(io, self.key, patience))
                # The end of the program may have passed over the ticket while it had no number.
                self.core.check_open()
                ask = self._put if self._path == PUT else self._queue
                if answer := await ask(io, ticket, fields, deadline, patience):
                    return answer
            except (Refused, Unavailable) as error:
                self.core.check_open()
                if self._queued and now() >= deadline and isinstance(error, Unavailable):
                    raise self._busy(self._queued) from error
                if isinstance(error, Refused) and error.code == "ticket_finished":
                    # The real answer was missed, and a new ticket gets it.
                    ticket.finish()
                    if (misses := misses + 1) < MISSES_MAX:
                        continue
                    if error.problem.get("outcome") == "denied":
                        raise self._busy({}) from None
                if session.remaining() or not (was_ready or session.has_lapsed):
                    raise
                if self._queued and not session.has_lapsed:
                    raise LockLost(f"the wait for {self.key!r} is over: {session.end_reason}") from None
                if not self._queued and now() >= patience:
                    raise session.failure() from None
            ticket.abandon()

    async def _new_ticket(self, io: Io, deadline: float) -> Ticket | None:
        core = self.core
        with core.mutex:
            rival = core.registered.get(self.key) if self._path == PUT else None
            # A session may overwrite its own key, so two registrations of one client exclude each other here.
            if not (rival and rival.is_open and rival.session.remaining()):
                session = core.session(self.key)
                self.ticket = ticket = Ticket(session, self.key if self._path == PUT else None)
                session.tickets.add(ticket)
                if self._path == PUT:
                    core.registered[self.key] = ticket
                return ticket
        if now() >= deadline and not rival.given_up:
            raise Busy(f"{self.key!r} is registered by this client already")
        if now() >= deadline + core.settings.patience:
            raise Unavailable(f"the earlier registration of {self.key!r} could not be removed")
        await io.wait(Signal(), now() + 0.02)
        return None

    async def _queue(self, io: Io, ticket: Ticket, fields: Json, deadline: float, patience: float) -> Json | None:
        queues, is_first = now() < deadline, True
        while True:
            limit = NEVER
            if self._queued:
                patience, limit = deadline, max(deadline, now()) + GRACE
            try:
                answer = await self._ask(io, ticket, fields, deadline if queues else None, is_first, patience, limit)
            except Refused as error:
                if error.code != "held":
                    raise
                ticket.finish()
                raise self._busy(error.problem) from None
            if answer["state"] == "granted":
                return self._believe(ticket, answer)
            if answer["state"] != "queued":
                ticket.finish()
                return answer
            self._queued, is_first = answer, False
            if now() >= deadline:
                try:
                    await ticket.withdraw(io, now(), now() + GRACE)
                except Error:
                    ticket.abandon()
                raise self._busy(answer)

    async def _ask(
        self,
        io: Io,
        ticket: Ticket,
        fields: Json,
        deadline: float | None,
        is_first: bool,
        patience: float,
        limit: float,
    ) -> Json:
        if deadline is None:
            return await ticket.send(io, self._path, fields, patience, limit)
        if is_first and io.is_full("polls", POLLS):
            return await ticket.send(io, self._path, {**fields, "wait_ms": 1}, patience, limit)
        async with io.turn("polls", POLLS, deadline):
            if self._queued and not is_first and now() >= deadline:
                return self._queued
            longest = SHORT_WAIT if is_first or io.is_full("polls", POLLS) else 60.0
            wait = min(longest, self.core.settings.ttl / 3, deadline - now())
            wait_ms = max(1, min(math.ceil(wait * 1000), int(self.core.settings.ttl * 1000 / 3)))
            return await ticket.poll(io, self._path, {**fields, "wait_ms": wait_ms}, patience, limit, wait_ms / 1000)

    async def _put(self, io: Io, ticket: Ticket, fields: Json, deadline: float, patience: float) -> Json | None:
        try:
            await _write(io, ticket, PUT, fields, patience)
        except Refused as error:
            if error.code != "owned_by_other":
                raise
            await ticket.withdraw(io, self.core.patience())
            taken = f"{self.key!r} is registered by {error.problem.get('owner') or error.problem.get('session_id')}"
            if now() >= deadline:
                raise Busy(taken) from None
            if not self._queued:
                log().warning("%s; waiting for it to go", taken)
            self._queued = error.problem
            await io.wait(self.core.closed, min(deadline, now() + jitter(1.0)))
            return None
        return self._believe(ticket, {"state": "granted"})

    def _believe(self, ticket: Ticket, grant: Json) -> Json | None:
        """A grant may have been overtaken by the news of its end."""
        self.grant = grant
        if ticket.remaining() and not self.core.closed.is_set:
            return grant
        self.grant = {}
        self.core.check_open()
        if not ticket.session.remaining() and not ticket.session.has_lapsed:
            raise self._lost(ticket.session.end_reason)
        return None

    def _busy(self, answer: Json) -> Busy:
        holder = holder_of(answer["holder"]) if answer.get("holder") else None
        busy = Busy(f"{self.key!r} is held by {holder or answer.get('owner') or 'somebody else'}")
        busy.holder = holder
        return busy

    async def write(self, io: Io, path: str, fields: Json) -> None:
        held = self.check()
        await self._write_under(io, held, path, fields, self.core.patience())

    async def _write_under(self, io: Io, held: Ticket, path: str, fields: Json, patience: float) -> None:
        ticket = Ticket(held.session)
        try:
            await held.settle(io, patience)
            held.writes.add(held.session.draw(ticket, held.part))
            subject = {"key": self.key} if path == PUT else {"holds": held.number}
            await _write(io, ticket, path, {**subject, **fields}, patience)
            ticket.finish()
        except BaseException as error:
            ticket.abandon()
            if (
                isinstance(error, Refused)
                and error.code == "ticket_finished"
                and error.problem["ticket"] == held.number
            ):
                held.lose(FORCED)
                held.abandon()
                raise self._lost(FORCED) from None
            if isinstance(error, Error) and not held.session.remaining():
                raise self._lost(held.session.end_reason) from None
            raise

    async def finish_run(self, io: Io, status: int, stopped: bool) -> None:
        """Records the result of a job and releases it, trying for as long as the session lasts."""
        held = self.check()
        held.given_up = True
        patience = NEVER if status == 0 else self.core.patience()
        await self._write_under(io, held, "/v1/jobs/finish", {"status": status, "stopped": stopped}, patience)
        held.finish()
        self._forget()

    async def release(self, io: Io) -> None:
        """Raises `LockLost` if the claim did not last until now."""
        ticket = self.ticket
        assert ticket is not None
        if why := self.why_lost():
            raise self._lost(why)
        if ticket.given_up:
            return
        try:
            if await ticket.withdraw(io, self.core.patience()) == "forced":
                ticket.loss = FORCED
        except Error as error:
            if isinstance(error, Refused) and error.status == 410 and not self.core.closed.is_set:
                ticket.loss = ticket.session.end_reason
            else:
                log().info("%r is released in the background, or by the TTL: %s", self.key, error)
            ticket.abandon()
        self._forget()
        if ticket.loss:
            ticket.lost.set()
            raise self._lost(ticket.loss)

    def abandon(self) -> None:
        if self.ticket:
            self.ticket.loss = self.why_lost() if self.grant else ""
            self.ticket.abandon()
        self._forget()

    def _forget(self) -> None:
        if self.core.claims.get(self._name) is self:
            self.core.claims.pop(self._name, None)


async def _write(io: Io, ticket: Ticket, path: str, fields: Json, patience: float) -> None:
    try:
        await ticket.send(io, path, fields, patience)
    except Refused as error:
        problem = error.problem
        # The repeat of a write that was carried out.
        if (error.code, problem.get("ticket"), problem.get("outcome")) != ("ticket_finished", ticket.number, "done"):
            raise
