"""A session in one shard, and its tickets: the lease, the thread that renews it, and the clearing up after callers."""

from __future__ import annotations

import itertools
import os
from collections.abc import Awaitable, Callable, Iterator
from typing import Protocol

from ._answers import CLOSE, OPEN, RELEASE, RENEW, Request
from ._errors import Error, Refused, Unavailable, quoted
from ._io import BLOCKING, GLANCE, NEVER, Io, Signal, jitter, now, run
from ._lanes import Call, Lanes
from ._late_releases import LAST_CHANCE, LateReleases
from ._proxies import ANSWER_TIME, Proxies, Race, Terms
from ._records import Json
from ._runtime import INFO, WARNING, Worker, log, persist, spawn
from ._waits import Waits

_WHO = "; hint: run `palisade describe` with the key to see who did it and why"
FORCED = "an operator released the lock by force" + _WHO
FORKED = "this process was forked, and the session belongs to the parent process"
CLOSED = "the client was closed"
OVERHELD = "the maximum hold time was exceeded; hint: finish the work sooner, or raise max_hold or stop_timeout"
LAPSED = "the session was not renewed in time"
RESET = "the cluster was restored or replaced"
# The message for each cause of a session's end that the HTTP API reports.
_ENDINGS = {
    "closed": "the session was closed",
    "expired": "the session expired",
    "reported_dead": "the session was reported dead" + _WHO,
    "evicted": "an operator evicted the session" + _WHO,
    "unknown": "the cluster no longer recognizes the session",
}


class Owner(Protocol):
    def review(self) -> None:
        """Is called after each renewal."""


class Ticket:
    """A claim or a write, from before it is sent until the cluster has finished it."""

    __slots__ = (
        "__weakref__",
        "epoch",
        "expires",
        "given_up",
        "has_quarantine",
        "holds",
        "is_kept",
        "is_swept",
        "is_unused_run",
        "loss",
        "lost",
        "number",
        "outlasts_lease",
        "session",
        "takeovers",
    )

    def __init__(self, session: Session) -> None:
        self.session = session
        # Until it is drawn it has no number, and nothing was sent under it.
        self.number = 0
        # The key and the epoch, once the application has been told that it holds the key.
        self.holds = self.epoch = ""
        # When the grant took over at each place. A re-entered lock shares its ticket with the outer hold.
        self.takeovers: dict[object, int] = {}
        self.given_up = self.is_swept = self.has_quarantine = False
        # Whether it must never be released, because the library has interrupted the work under its quarantine.
        self.is_kept = False
        # Whether it is the claim of a job that an outage has ended before the work began.
        self.is_unused_run = False
        # Whether it is a claim that still needs a release if the lease runs out.
        self.outlasts_lease = False
        # When its longest hold ends.
        self.expires = NEVER
        self.loss = ""
        # Tells the holder to stop. While the client closes, it is set before the grant is lost.
        self.lost = Signal()

    @property
    def is_open(self) -> bool:
        return self in self.session.tickets

    def remaining(self) -> float:
        left = self.session.remaining()
        if self.given_up or self.loss:
            return 0.0
        return left if self.expires == NEVER else max(min(left, self.expires - now()), 0.0)

    def why_lost(self) -> str:
        if not self.given_up and self.session.remaining() == 0:
            return self.loss or self.session.end_reason or FORKED
        if self.expires != NEVER and now() >= self.expires:
            self.lose(OVERHELD)
        return self.loss

    def lose(self, why: str) -> None:
        if not self.given_up:
            self.record_loss(why)

    def record_loss(self, why: str) -> None:
        is_news, self.loss = not self.loss, self.loss or why
        try:
            if is_news and self.holds and why != CLOSED:
                log(WARNING, "lost %s: %s", quoted(self.holds), why)
        finally:
            self.lost.set()

    def finish(self) -> None:
        self.session.polling.discard(self)
        self.session.tickets.discard(self)

    def leave_to_quarantine(self) -> None:
        if self.has_quarantine and not (self.given_up or self.is_kept):
            self.is_kept = True
            problem = "the work under %s was cancelled, so the key stays locked, in quarantine once the session ends"
            log(
                WARNING, problem + "; hint: when the work has stopped, run `palisade force-release`", quoted(self.holds)
            )

    def abandon(self) -> None:
        """Leaves the withdrawal to a thread, for a caller that cannot wait."""
        self.given_up = True
        if self.is_kept:
            return
        if not self.number:
            self.finish()
        elif self.is_open and not self.is_swept and self.session.remaining():
            self._withdraw_in_background()
        self.is_swept = bool(self.number)
        self.release_after_lapse()

    def _withdraw_in_background(self) -> None:
        """Nobody waits for a plain release, so those of a crowd go in batches."""
        session = self.session
        call = self.call(RELEASE, {"overheld": True} if self.loss == OVERHELD else {}, session.terms(NEVER))
        call.wake = lambda: self.finish() if isinstance(call.outcome, dict) else session.sweeper.add(self._sweep)
        if not session.lanes.of(BLOCKING, session.shard).post(call):
            session.sweeper.add(self._sweep)

    def release_after_lapse(self) -> None:
        """After an outage, the cluster gives every session a full TTL again, during which a claim blocks its key."""
        session, keeps_quarantine = self.session, self.has_quarantine and self.loss
        if self.is_swept and self.outlasts_lease and self.is_open and session.may_live_on and not keeps_quarantine:
            self.outlasts_lease = False
            session.late.add(self)

    def return_unused_run(self) -> None:
        """The cluster may have started the run of this claim. A mere release would then count as an attempt."""
        if self.number and self.is_open:
            self.given_up = self.is_unused_run = True
            self.finish()
            self.session.late.add(self)

    def late_calls(self, terms: Terms) -> Iterator[Call]:
        """The steps of `withdraw` in a session that has ended here. Each call must be answered before the next."""
        if self.is_unused_run:
            stop = self.session.draw(Ticket(self.session))
            stop.finish()
            yield stop.call("/v1/jobs/finish", {"holds": self.number, "status": 1, "stopped": True}, terms)
            yield stop.call(RELEASE, {}, terms)
        yield self.call(RELEASE, {}, terms)

    def _sweep(self) -> None:
        while self.is_open and self.session.remaining():
            try:
                run(self.withdraw(BLOCKING, self.session.terms(NEVER)))
            except Error:
                run(BLOCKING.wait(self.session.ended, now() + jitter(1.0)))

    async def withdraw(self, io: Io, terms: Terms) -> str:
        """Gives up whatever the ticket holds or may yet get, and returns the outcome."""
        self.given_up = True
        if not self.number:
            self.finish()
            return "cancelled"
        if not self.session.remaining():
            raise self.session.failure()
        outcome = str((await self.send(io, RELEASE, {}, terms))["outcome"])
        self.finish()
        return outcome

    async def may_be_done(self, io: Io, write: Call, patience: float) -> bool:
        """Whether a write may have been applied although it was refused. The release looks the ticket up."""
        try:
            return await self.withdraw(io, self.session.terms(patience)) in ("done", "unknown")
        except Error as error:
            return write.unanswered > 0 or not isinstance(error, Refused) or error.status == 410

    def call(self, path: str, fields: Json, terms: Terms) -> Call:
        return Call(path, {"session": self.session.handle, "ticket": self.number, **fields}, terms, self.session.hear)

    def send(self, io: Io, path: str, fields: Json, terms: Terms) -> Awaitable[Json]:
        return self.session.lanes.of(io, self.session.shard).send(self.call(path, fields, terms))


class Session:
    """Its thread opens it and then renews it. Nothing else runs there."""

    def __init__(
        self,
        proxies: Proxies,
        lanes: Lanes,
        opening: Json,
        shard: int | None,
        owner: Callable[[], Owner | None],
        on_open: Callable[[Session], object],
        late: LateReleases | None = None,
    ) -> None:
        self.late = late or LateReleases(proxies, lanes)
        self.proxies = proxies
        self.lanes = lanes
        # None if the cluster has only one.
        self.shard = shard
        self.handle = ""
        self.tickets: set[Ticket] = set()
        # The claims that wait on requests of their own.
        self.polling: set[Ticket] = set()
        self.ready = Signal()
        self.ended = Signal()
        self.waits = Waits(proxies.settings.ttl / 3)
        self.ended.listen(self.waits.ended.set)
        self.end_reason = ""
        # Whether it merely ran out, so that those who wait may go on in a new session.
        self.has_lapsed = False
        self.is_misplaced = False
        # Whether its client has stopped renewing it, but has not yet asked the cluster to close it.
        self.needs_close = False
        self.sweeper = Worker("sweeper")
        self._owner = owner
        self._on_open = on_open
        self._pid = os.getpid()
        self._numbers = itertools.count(1)
        self._ttl = proxies.settings.ttl
        self._renewed = now()
        self._error: Error | None = None
        self._race = Race(proxies, Request(OPEN, opening), self._lease_terms(), shard)
        self.key, self.holder_name = opening["key"], opening.get("owner")

    def start(self) -> None:
        if not spawn("keeper", self._keep):
            # The interpreter is ending. One lease is still good for a handler of `atexit`.
            run(self._open(now() + self.proxies.settings.patience))
            self.ready.set()

    def terms(self, patience: float, limit: float = NEVER) -> Terms:
        return Terms(self.ended, patience, limit)

    def send(self, io: Io, call: Call) -> Awaitable[Json]:
        return self.lanes.of(io, self.shard).send(call)

    def draw(self, ticket: Ticket) -> Ticket:
        ticket.number = next(self._numbers)
        self.tickets.add(ticket)
        return ticket

    def _deadline(self) -> float:
        return self._renewed + self._ttl - (1.0 if self._ttl > 10 else self._ttl / 10)

    def _lease_terms(self) -> Terms:
        return Terms(self.ended, NEVER, self._deadline(), is_wait=True)

    def remaining(self) -> float:
        """For how long the session may be believed. Once this was 0, it stays so."""
        if self.end_reason or self._pid != os.getpid():
            return 0.0
        left = self._deadline() - now()
        if left > 0:
            return left
        advice = "; hint: if this process was paused or the cluster was slow, use a longer TTL"
        cause = f" because {self.proxies.unavailable(self._race.failures)}" if self._race.failures else advice
        self.end(LAPSED + cause, has_lapsed=True)
        return 0.0

    @property
    def is_ready(self) -> bool:
        return self.ready.is_set and not self.end_reason

    @property
    def has_run_out(self) -> bool:
        return self.has_lapsed and now() >= self._deadline()

    @property
    def may_live_on(self) -> bool:
        """Whether only this process's clock has ended the session."""
        return self.end_reason.startswith(LAPSED) and self._pid == os.getpid()

    @property
    def was_removed(self) -> bool:
        """Whether an operator has ended the session, so that its work must not continue in a new one."""
        return self.end_reason in (_ENDINGS["evicted"], _ENDINGS["reported_dead"])

    @property
    def lapsed_at(self) -> float | None:
        return self._deadline() if self.has_run_out else None

    @property
    def may_be_relied_on(self) -> bool:
        """The work under a lost session may still be stopping, until the cluster has surely ended the session."""
        is_closed = self.end_reason == CLOSED and not self.needs_close
        return not is_closed and now() < self._renewed + 2 * self._ttl + ANSWER_TIME

    def end(self, why: str, has_lapsed: bool = False) -> None:
        if not self.end_reason:
            self.has_lapsed, self.end_reason = has_lapsed, why
        for ticket in self.tickets.copy():
            ticket.lose(self.end_reason)
            ticket.release_after_lapse()
        self.ended.set()
        self.ready.set()

    def ask_to_stop(self) -> None:
        """Ends the waits, and tells the holders, whose keys stay held."""
        self.waits.ended.set()
        for ticket in self.tickets.copy():
            if ticket.holds and not ticket.given_up:
                ticket.lost.set()

    def stop_renewing(self) -> None:
        """A session that was already lost is never closed, because that would lift its quarantines."""
        if self.remaining():
            self.needs_close = True
        self.end(CLOSED)

    def fail(self, error: Error) -> None:
        """Ends a session that cannot become ready."""
        if self.remaining():
            self._error = error
            self.end(str(error))

    def hear(self, error: Refused) -> None:
        if self.ended.is_set:
            # Each call in flight brings the same news, and `end` visits every ticket.
            return
        if error.code == "cluster_reset":
            self.end(RESET, has_lapsed=True)
        elif error.status == 410:
            cause = error.problem.get("cause")
            why = _ENDINGS.get(str(cause), f"the session ended ({cause})")
            self.end(why, has_lapsed=cause in ("expired", "unknown"))

    async def until_ready(self, io: Io, terms: Terms) -> bool:
        """Says whether the session can be used. Only a timeout ends the wait, since the cluster has been reached."""
        patience = NEVER if terms.limit == NEVER else terms.patience
        while not self.ready.is_set and self.remaining():
            if terms.stop.is_set or now() >= terms.limit or (now() >= patience and self._race.is_hopeless):
                return False
            if terms.outage and terms.outage.is_too_long(self.failure):
                return False
            await io.wait(self.ready, min(now() + GLANCE, terms.limit, max(patience, now() + 0.1)))
        return self.remaining() > 0

    def failure(self) -> Error:
        """Why the session did not become ready."""
        if self._error is not None:
            import copy

            return copy.copy(self._error)
        if self.end_reason or (self.handle and self.proxies.settings.tied):
            untied = "cannot tie the session; hint: check that the proxy on the Unix socket is running"
            return Unavailable(self.end_reason or untied)
        self.proxies.warn_if_unreachable(self._race.failures)
        return self.proxies.unavailable(self._race.failures)

    def _keep(self) -> None:
        try:
            if run(self._open(NEVER)):
                persist("keeper", lambda: self.remaining() and run(self._renew()))
        finally:
            persist("keeper", lambda: self.end("the thread that renews the session failed"))

    async def _open(self, patience: float) -> bool:
        race = self._race
        race.terms = race.terms._replace(patience=patience)
        try:
            opened = await race.finish(BLOCKING)
        except Error as error:
            if isinstance(error, Refused):
                self.hear(error)
            self.fail(error)
            return False
        if opened.answer.get("shard") != self.shard:
            # It is not closed, because its secret may have found a session that is in use.
            self.is_misplaced = True
            self.end("the cluster's shards have changed", has_lapsed=True)
        self._ttl = min(self._ttl, min(opened.answer["ttl_ms"], 2**32) / 1000)
        self.handle = opened.answer["session"]
        return self.remaining() > 0

    async def _renew(self) -> None:
        renewal = Request(RENEW, {"session": self.handle})
        self._race = race = Race(self.proxies, renewal, self._lease_terms(), self.shard)
        race.is_urgent = lambda: any(ticket.holds for ticket in self.tickets.copy())
        race.repeat(self._renewed + self._ttl / 3, self._deadline())
        # An open that took long has used up much of its lease, so a renewal comes before the first claim.
        is_announced = now() < self._renewed + self._ttl / 3
        if is_announced:
            self._on_open(self)
        try:
            while self.remaining():
                if not self.tickets and not self._owner():
                    await close(BLOCKING, [self], now() + ANSWER_TIME)
                elif renewed := await race.advance(BLOCKING):
                    self._lose(renewed.answer["lost_tickets"])
                    if self.remaining():
                        self._renewed = max(self._renewed, renewed.sent)
                    race.repeat(self._renewed + self._ttl / 3, self._deadline())
                    if not is_announced:
                        is_announced = True
                        self._on_open(self)
                    self._review()
        except Error as error:
            if isinstance(error, Refused):
                self.hear(error)
            self.remaining()
        finally:
            race.close()

    async def fetch_losses(self, io: Io, patience: float) -> None:
        """Learns now, instead of at the next renewal, which grants were taken away."""
        race = Race(self.proxies, Request(RENEW, {"session": self.handle}), self.terms(patience, patience), self.shard)
        try:
            self._lose((await race.finish(io)).answer["lost_tickets"])
        except Error as error:
            if isinstance(error, Refused):
                self.hear(error)
            if self.remaining():
                raise

    def _review(self) -> None:
        if owner := self._owner():
            owner.review()

    def _lose(self, numbers: list[int]) -> None:
        known = {ticket.number: ticket for ticket in self.tickets.copy()} if numbers else {}
        for number in numbers:
            if (ticket := known.get(number)) is None:
                # One that is finished here is named until it is released once more.
                ticket = Ticket(self)
                ticket.number = number
                self.tickets.add(ticket)
            ticket.is_kept = False
            ticket.lose(FORCED)
            ticket.abandon()


class PersistentSession(Session):
    """Once open, it lasts until the cluster says that it has ended. It is not ready while its renewal is overdue."""

    def _deadline(self) -> float:
        return now() + self._ttl if self.ready.is_set else super()._deadline()

    @property
    def is_ready(self) -> bool:
        return super().is_ready and now() < super()._deadline()

    async def until_ready(self, io: Io, terms: Terms) -> bool:
        while not terms.stop.is_set and await super().until_ready(io, terms):
            if self.is_ready:
                return True
            # A wait without a timeout continues through an outage, but not with a token that is rejected.
            may_give_up = terms.limit != NEVER or any(each.refusal for each in self._race.failures.copy().values())
            if now() >= terms.limit or (may_give_up and now() >= terms.patience and self._race.is_hopeless):
                break
            await io.wait(self.ended, min(now() + 0.1, terms.limit))
        return False

    async def _renew(self) -> None:
        while self.remaining():
            await super()._renew()


async def close(io: Io, sessions: list[Session], limit: float) -> None:
    """Belief ends first. A dead shard holds up no other, and what the cluster does not hear of, the TTL frees."""
    for session in sessions:
        session.stop_renewing()
    late_releases, late_limit = {session.late for session in sessions}, min(limit, now() + LAST_CHANCE)
    for late in late_releases:
        late.retry()
    for session in sessions:
        tickets = session.tickets.copy()
        if session.needs_close and any(ticket.is_kept for ticket in tickets):
            # Closing the session would lift the quarantine, so the session frees its other keys and expires.
            session.needs_close, late_limit = False, limit
            for ticket in tickets:
                if ticket.number and not ticket.is_kept:
                    session.late.add(ticket)
    terms = Terms(Signal(), limit, limit)
    races = [
        Race(session.proxies, Request(CLOSE, {"session": session.handle}), terms, session.shard)
        for session in sessions
        if session.needs_close and session.handle
    ]
    while races:
        race = races.pop(0)
        try:
            if not await race.advance(io, 0.01 if races else GLANCE):
                races.append(race)
                continue
        except Error as error:
            log(INFO, "cannot close the session, so it will expire: %s", error)
        race.close()
    for session in sessions:
        session.needs_close = False
    for late in late_releases:
        await late.finish(io, late_limit)
