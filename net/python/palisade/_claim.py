"""One acquisition of a lock, a leadership or a job, from asking for it to giving it up."""

from __future__ import annotations

import math
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from ._answers import ACQUIRE, CAMPAIGN, ONCE, PUT, Request
from ._callers import Block, Caller, current_task, is_on_loop
from ._cancellation import is_from_library
from ._core import Core
from ._errors import Busy, Error, LockLost, Refused, Unauthenticated, Unavailable, in_doubt, quoted, unhinted
from ._io import BLOCKING, GLANCE, NEVER, Io, Signal, jitter, now, run
from ._local_queue import Place
from ._outage import Outage
from ._proxies import ANSWER_TIME, Race, Terms
from ._records import Json, conflict_of, holder_of
from ._reentry import outer_level, was_left_to_run_out
from ._runtime import INFO, WARNING, log
from ._session import CLOSED, FORCED, Ticket
from ._telemetry import Trace, begin_trace

if TYPE_CHECKING:
    from ._futures import ReturnedFuture
    from ._guard import Guard

# How many claims of a session wait on requests of their own.
POLLS = 2
# The first wait is short, to find a dead proxy soon.
SHORT_WAIT = 1.0
# How long after its timeout a caller still waits for an answer.
GRACE = 1.0
# However short the timeout, a request that is under way gets so long, unless the caller knows the holder.
LEAST_TIME = 3.0
# How long a block that has raised waits for its release, which then goes on in the background.
HURRY = 0.5
RELEASE_TIME = 10.0
# How long a claim may need to be granted while its key passes quickly from caller to caller.
TURN_TIME = 0.25
MISSES_MAX = 8


class Claim:
    """Whoever makes one calls `abandon` at any exception, so that no interruption leaves a ticket behind."""

    max_hold: float | None = None
    is_reentrant = has_quarantine = False
    # The claims of `share` are not.
    is_traced = True
    trace: Trace | None = None
    # A weak reference to the task that has asked.
    task: Callable[[], Any] | None = None
    # Once a grant has been re-entered, its open holds. They share this list and the ticket, which the last releases.
    levels: list[Claim] | None = None
    # A weak reference to the set of keys that it is a part of.
    whole: Callable[[], Claim | None] | None = None
    # Set for a job that waits through outages.
    outage: Outage | None = None
    # Cancels the task that is inside its block.
    guard: Guard | None = None
    # The future that its function has returned, until the caller has seen that future's outcome.
    future: ReturnedFuture | None = None
    # If the caller leaves early, the block stays open until this signal: for a future, or for the result of a job.
    lasts_until: Signal | None = None
    # Whether it has ended after the signal of a close.
    _has_ended_late = False
    _listeners: tuple[Callable[[], object], ...] = ()
    # Why another thread has ended its wait.
    _interruption = ""
    # Whether a cancellation by the library has ended its block.
    _is_interrupted = False
    # Is set when the session of its ticket ends, or a close rejects this acquisition.
    _wait_ended: Signal

    def __init__(self, core: Core, key: str, path: str, is_block: bool, user: Callable[[], object]) -> None:
        self.core = core
        self.key = key
        self.caller = Caller.current()
        self.thread = threading.current_thread()
        self.is_on_loop = False
        self.ticket: Ticket | None = None
        self.grant: Json = {}
        self.is_block = is_block
        self.block: Block | None = None
        # Whether its block has raised.
        self.is_cut_short = False
        # Until it is granted, the grant that its caller had before.
        self.previous: Claim | None = None
        self.began_at = now()
        self.ended_at = NEVER
        # Is set when a close rejects this acquisition.
        self.stop = core.closing if path == ONCE else core.stopping
        # Whether its block delays the signal of a close.
        self.has_grace = path not in (CAMPAIGN, PUT)
        # Returns the object through which it can be released, unless the application has dropped that.
        self._user = user
        self.path = path
        self._names: tuple[tuple[object, str], ...] = ()
        self.fields: Json = {}
        self._queued: Json = {}
        self._place: Place | None = None
        # Whether another caller of this client wanted its key first.
        self._is_behind = False
        self._patience = self._deadline = NEVER

    @property
    def is_over(self) -> bool:
        """Whether the application has given it up, or has begun to."""
        return self.ended_at != NEVER

    @property
    def is_plain(self) -> bool:
        """Whether it is a handle from `acquire`, without a `with` statement or quarantine."""
        return not (self.is_block or self.has_quarantine)

    @property
    def is_confined(self) -> bool:
        """Whether it lasts until its caller leaves a block. A handle or an `ExitStack` can be passed to others."""
        if self.whole and (whole := self.whole()):
            return not whole.grant or whole.is_confined
        return self.path == ONCE or (self.block is not None and self.block.is_statement)

    @property
    def is_unfinished(self) -> bool:
        return self.lasts_until is not None and not self.lasts_until.is_set

    @property
    def is_forsaken(self) -> bool:
        """Whether its grant has ended, and a close has no reason to wait for its release."""
        if self.is_plain:
            return bool(self.why_lost())
        if not self.is_block and all(ticket and ticket.loss and ticket.given_up for ticket in self._tickets()):
            return True
        return self._user() is None and not self.is_unfinished and not self.remaining()

    @property
    def is_stopped(self) -> bool:
        """Whether it was held at the signal of a close. Its work may then be half done, so a return is no success."""
        return bool(self.grant) and (self._has_ended_late if self.is_over else self.core.stopping.is_set)

    @property
    def must_stop(self) -> bool:
        return bool(self.why_lost()) or self.is_stopped

    @property
    def signal(self) -> Signal:
        """Is set when the grant is lost, or at the signal of a close."""
        assert self.ticket is not None
        return self.ticket.lost

    def listen(self, on_loss: Callable[[], object]) -> None:
        self._listeners += (on_loss,)
        self.signal.listen(on_loss)

    def remaining(self) -> float:
        return self.ticket.remaining() if self.ticket and self.grant else 0.0

    def why_lost(self) -> str:
        return self.ticket.why_lost() if self.ticket else ""

    def check(self) -> Ticket:
        if self.ticket and self.remaining():
            return self.ticket
        raise self._lost(self.why_lost() or "it was released")

    def leave_to_expire(self) -> None:
        """For lost work whose end the client may not see."""
        for ticket in filter(None, self._tickets()):
            ticket.outlasts_lease = False

    def parts_by_key(self) -> list[Claim]:
        """The claims that have a fence."""
        return [self]

    @property
    def cluster(self) -> str:
        cluster: str = self.parts_by_key()[0].grant["cluster"]
        return cluster

    def _tickets(self) -> list[Ticket | None]:
        return [self.ticket]

    def begin_work(self) -> None:
        """Quarantine protects work, so it does not apply to a grant that never reaches the application."""
        if self.ticket:
            self.ticket.has_quarantine = self.has_quarantine

    def note_exit(self, error: BaseException | None) -> None:
        """Records how its block has ended."""
        if error is not None:
            self.is_cut_short = True
            self._is_interrupted = self.has_quarantine and is_from_library(error, self.caller, self.began_at)

    def _mark_over(self) -> None:
        if not self.is_over:
            self._has_ended_late = self.core.stopping.is_set
            self.ended_at = now()

    def _keep_if_interrupted(self) -> None:
        """A returned future that has outlived the cancellation has ended by itself."""
        if self._is_interrupted and (not self.future or self.future.last.cancelled()):
            for ticket in filter(None, self._tickets()):
                ticket.leave_to_quarantine()

    def stop_error(self) -> LockLost:
        return self._lost(self.why_lost() or CLOSED)

    def _lost(self, why: str) -> LockLost:
        error = LockLost(f"{quoted(self.key)} is no longer held: {why}")
        error._lapsed_at = self.lapsed_at()
        return error

    def lapsed_at(self) -> float | None:
        return self.ticket.session.lapsed_at if self.ticket else None

    def refuted(self, why: str) -> LockLost:
        """Takes note that the cluster has called the grant over."""
        if (ticket := self.ticket) and not ticket.given_up:
            ticket.lose(why)
            ticket.abandon()
        return self._lost(self.why_lost() or why)

    async def until_lost(self, io: Io, timeout: float | None) -> bool:
        until = NEVER if timeout is None else now() + timeout
        while not self.must_stop and now() < until:
            await io.wait(self.signal, min(until, now() + min(self.remaining() or GLANCE, GLANCE)))
        return self.must_stop

    async def take(self, io: Io, fields: Json, timeout: float | None) -> Json:
        """Returns the grant, or the answer that a job's slot is over."""
        self._begin(io, fields, timeout)
        # One caller may hold several places.
        own = (self if "of" in fields else self.caller, self.key)
        self._names = (own,) if "of" in fields else (own, (self.thread, self.key))
        if self.is_reentrant and (outer := outer_level(self)):
            return self._reenter(outer)
        if self.path == ACQUIRE and self.is_traced:
            self.trace = begin_trace("lock", self.key, "of" in fields)
        try:
            return await self._take_in_turn(io, fields, timeout)
        except BaseException as error:
            if self.trace:
                self.trace.fail(error)
            raise

    async def _take_in_turn(self, io: Io, fields: Json, timeout: float | None) -> Json:
        if "of" not in fields and self._would_wait_for_itself(io, timeout):
            raise RuntimeError(
                f"this thread or task already holds {quoted(self.key)}, which is not re-entrant; "
                "hint: release it first, or take the lock with reentrant=True"
            )
        queues, is_shared = self.core.queues, "of" in fields or bool(fields.get("shared"))
        self._place = place = Place(self.key, is_shared, io.loop(), self.abandon)
        place.is_reader = bool(fields.get("shared"))
        if timeout:
            place.late_at = self._deadline - min(timeout * 0.75, TURN_TIME)
        self._is_behind = timeout != 0 and queues.join(place, io)
        if self.trace and timeout != 0:
            self.trace.met = self.trace.met or queues.met_by(place)
        if self._is_behind and not place.is_admitted:
            self._explain(None, now())
            await self._until_admitted(io, place)
        answer = await self._insist(io, {"key": self.key, **fields})
        self.core.explainer.forget(self)
        if self.ticket and self.grant:
            queues.hold(place)
            if self.trace:
                self.trace.grant(self.ticket, self.grant)
                if not is_shared:
                    owner = self.ticket.session.holder_name
                    queues.meet(place, {"epoch": self.grant["epoch"], "owner": owner, "shared": False})
            self.ticket.lost.listen(self._leave_queue)
            if self.max_hold is not None:
                self.core.max_holds.add(self.ticket, now() + self.max_hold)
            if conflict := conflict_of(self.grant):
                self.core.warn_of_conflict(self.key, conflict)
        else:
            self._leave_queue()
        return answer

    def _begin(self, io: Io, fields: Json, timeout: float | None) -> None:
        self.fields = fields
        self.is_on_loop = io.loop() is not None or is_on_loop()
        if self.is_on_loop:
            self.task = current_task()
        self._patience = NEVER if self.outage else self.core.patience()
        self._deadline = NEVER if timeout is None else now() + timeout

    def _reenter(self, holder: Claim) -> Json:
        """A grant that is lost is not replaced, because the outer hold's work depends on it."""
        self.levels = holder.levels = holder.levels or [holder]
        ticket = holder.check()
        self.fields, self._names, self._place, self.grant = holder.fields, holder._names, holder._place, holder.grant
        self.ticket, self.has_quarantine, self.trace = ticket, ticket.has_quarantine, holder.trace
        self.levels.append(self)
        # Another thread may have begun to release it, and not have seen this hold.
        if holder.is_over:
            raise self._lost("it was released")
        self.listen(self._leave_queue)
        return self.grant

    def _leave_level(self, levels: list[Claim]) -> None:
        """If another hold is open, leaves the ticket to it, and keeps a finished one that tells how this hold ended."""
        self._mark_over()
        ticket, other = self.ticket, next((level for level in levels.copy() if not level.is_over), None)
        if ticket and ticket.number and other:
            ended = Ticket(ticket.session)
            ended.given_up, ended.loss = True, ticket.why_lost()
            for listener in () if ended.loss else self._listeners:
                ticket.lost.forget(listener)
            for name in self._names:
                if self.core.claims.get(name) is self:
                    self.core.claims[name] = other
            self._place, self.trace, self.ticket = None, None, ended
        with suppress(ValueError):
            levels.remove(self)

    def interrupt(self, why: str) -> None:
        """Ends the wait with `LockLost`, from any thread."""
        self._interruption = why
        if (place := self._place) and place.bell:
            place.bell.ring()
        if (ticket := self.ticket) and not self.grant:
            ticket.abandon()

    def _check_wanted(self) -> None:
        self.core.check_not_stopped(self.stop)
        if self._interruption:
            raise LockLost(f"stopped waiting for {quoted(self.key)}: {self._interruption}")

    async def _until_admitted(self, io: Io, place: Place) -> None:
        """A caller whose time or patience ends here leaves the queue and asks, so that its error names the cause."""
        core = self.core
        assert place.bell is not None
        self.stop.listen(core.queues.wake_all)
        while not (place.is_admitted or place.failure or self._interruption or self.stop.is_set):
            until = self._deadline if core.proxies.cluster.is_reached else min(self._deadline, self._patience)
            if now() >= until:
                return core.queues.leave(place)
            await io.sleep(place.bell, until)
        if place.failure:
            raise LockLost(place.failure)
        return None

    def _explain(self, ticket: Ticket | None, since: float) -> None:
        if self.path != CAMPAIGN:
            self.core.explainer.add(self, ticket, since)

    def _leave_queue(self) -> None:
        # In a forked child, the mutex of the queues may belong to a thread that is gone.
        if (place := self._place) and self.core.pid == os.getpid():
            self.core.queues.leave(place)
            self._place = None

    def _would_wait_for_itself(self, io: Io, timeout: float | None) -> bool:
        own, of_thread = self.core.claims.get(self._names[0]), self.core.claims.get(self._names[1])
        if own and own.ticket and own.ticket.remaining():
            return True
        if not (of_thread and of_thread.ticket and of_thread.ticket.remaining()) or timeout == 0:
            return False
        # This call would stop the event loop that the holder needs, or runs in a loop that the holder has started.
        stops_loop = io is BLOCKING and self.is_on_loop and of_thread.is_on_loop
        return stops_loop or (not of_thread.is_on_loop and of_thread.caller in self.caller.ancestors)

    def _terms(self, stop: Signal) -> Terms:
        """For the next request."""
        deadline, outage = self._deadline, None if self._queued else self.outage
        if deadline == NEVER:
            return Terms(stop, self._patience, NEVER, is_wait=True, outage=outage)
        if self._queued:
            return Terms(stop, deadline, max(deadline, now()) + GRACE, is_wait=True)
        time = now()
        least = max(self.began_at + LEAST_TIME, time + GRACE) if self._is_behind else time + LEAST_TIME
        return Terms(stop, max(deadline, time + GRACE), max(deadline + GRACE, least), time < deadline, outage)

    async def _insist(self, io: Io, fields: Json) -> Json:
        """Asks under one ticket after the other."""
        misses, last_try = 0, max(self._deadline, now() + GRACE)
        while True:
            ticket, was_ready = None, False
            try:
                self._check_wanted()
                shards = self.core.shards
                shard = None if shards.count == 1 else await shards.shard_of(io, self.key, self._terms(self.stop))
                ticket = self._new_ticket(shard)
                session = ticket.session
                self._check_wanted()
                was_ready = session.is_ready or await session.until_ready(io, self._terms(self._wait_ended))
                if not was_ready:
                    raise session.failure()
                if self.outage:
                    self.outage.end()
                session.draw(ticket)
                # The end of the program or of the wait may have passed over the ticket while it had no number.
                self._check_wanted()
                if answer := await self._ask(io, ticket, fields):
                    return answer
            except (Refused, Unavailable) as error:
                self.core.check_not_stopped(self.stop)
                if ticket and self.path == ONCE and isinstance(error, Unavailable):
                    ticket.return_unused_run()
                if self._queued and now() >= self._deadline and isinstance(error, Unavailable):
                    raise self._busy(self._queued) from error
                if ticket is None:
                    raise
                code = error.code if isinstance(error, Refused) else ""
                misses += 1
                if isinstance(error, Refused) and code == "ticket_finished":
                    # The real answer was missed, and a new ticket gets it.
                    ticket.finish()
                    if misses < MISSES_MAX or self._deadline == NEVER or now() < self._deadline:
                        await io.wait(self.stop, now() + jitter(0.02 * min(misses - 1, 25)))
                        continue
                    if error.problem.get("outcome") == "denied":
                        raise self._busy({}) from None
                if code == "other_shard" or session.is_misplaced:
                    self.core.shards.forget()
                elif session.remaining() or not (was_ready or session.has_lapsed):
                    raise
                elif self._queued and not session.has_lapsed:
                    why = f"stopped waiting for {quoted(self.key)}: {session.end_reason}"
                    if self._place:
                        self.core.queues.fail(self._place, why)
                    raise LockLost(why) from None
                if now() >= last_try and (misses > 1 or not code):
                    raise session.failure() from None
                if self.outage:
                    # The position in the queue has ended with the session.
                    self._queued = {}
                ticket.abandon()
                await io.wait(self.stop, now() + jitter(0.02 * min(misses - 1, 25)))
            ticket.abandon()

    def _new_ticket(self, shard: int | None) -> Ticket:
        with self.core.mutex:
            session = self.core.session(shard, self.key)
            self.ticket = ticket = Ticket(session)
            ticket.outlasts_lease = True
            self._wait_ended = session.waits.closing if self.stop is self.core.closing else session.waits.ended
            session.tickets.add(ticket)
            return ticket

    async def _ask(self, io: Io, ticket: Ticket, fields: Json) -> Json | None:
        session, sent, answer = ticket.session, now(), None
        lane = session.lanes.of(io, session.shard)
        try:
            if sent < self._deadline and "member" not in fields:
                fields = {**fields, "wait_ms": 1}
                # Only a claim in the shared wait gets an offer, which keeps the key from going to a dead waiter.
                needs_offer = self.path == CAMPAIGN or "quarantine" in fields
                # Only the answer `queued` names the holder.
                needs_holder = self.trace and self.trace.is_recording
                # In a crowd, a batch is cheaper unless the claim is likely to wait.
                if not (needs_offer or needs_holder) and (self._is_behind or not lane.is_busy):
                    answer = await self._poll(io, ticket, fields)
            answer = answer or await ticket.send(io, self.path, fields, self._terms(self._wait_ended))
            if self.outage:
                self.outage.end()
            while answer["state"] == "queued":
                self._queued = answer
                self._meet(answer)
                if now() >= self._deadline:
                    try:
                        await ticket.withdraw(io, session.terms(now(), now() + HURRY))
                    except Error:
                        ticket.abandon()
                    raise self._busy(answer)
                self._explain(ticket, sent)
                answer = await self._wait(io, ticket, fields)
        except Refused as error:
            if error.code != "held":
                raise
            ticket.finish()
            self._meet(error.problem)
            raise self._busy(error.problem) from None
        if answer["state"] == "granted":
            # If a persistent session is overdue, the key may have passed to another holder since this answer.
            is_ready = session.is_ready or await session.until_ready(io, self._terms(self._wait_ended))
            if not is_ready and session.remaining():
                raise session.failure()
            # The proxy that brings a grant may know less than the proxy that has queued the claim.
            if "conflict" in self._queued:
                answer.setdefault("conflict", self._queued["conflict"])
            return self._believe(ticket, answer)
        ticket.finish()
        return answer

    def _meet(self, answer: Json) -> None:
        if self.trace and (holder := answer.get("holder")):
            if self._place:
                self.core.queues.meet(self._place, holder)
            self.trace.met = self.trace.met or [holder]

    async def _wait(self, io: Io, ticket: Ticket, fields: Json) -> Json:
        """Returns the next answer of a queued claim. At the deadline it asks again, to name the present holder."""
        session, stop = ticket.session, self._wait_ended
        claim = Request(self.path, {"ticket": ticket.number, **fields})
        if grant := await session.waits.wait(io, session, claim, stop, self._deadline, self._abandon_if_orphaned):
            if "of" in fields and grant["key"] != self.key:
                grant.update(place=int(grant["key"].rpartition("#")[2]), of=self._queued.get("of"))
            return grant
        return await ticket.send(io, self.path, fields, self._terms(self._wait_ended))

    async def _poll(self, io: Io, ticket: Ticket, fields: Json) -> Json | None:
        """Waits on a request of its own, or returns None if too many claims do."""
        session = ticket.session
        try:
            session.polling.add(ticket)
            if len(session.polling) > POLLS:
                return None
            wait_ms = max(1, math.ceil(min(min(SHORT_WAIT, self._deadline - now()) * 1000, session.waits.wait_ms)))
            call = ticket.call(self.path, {**fields, "wait_ms": wait_ms}, self._terms(self._wait_ended))
            return (await Race(session.proxies, call, call.terms, session.shard).finish(io)).answer
        except Refused as error:
            session.hear(error)
            raise
        finally:
            session.polling.discard(ticket)

    def _abandon_if_orphaned(self) -> None:
        if (place := self._place) and place.is_orphaned:
            self.abandon()

    def _believe(self, ticket: Ticket, grant: Json) -> Json | None:
        """A grant may have been overtaken by the news of its end."""
        # A client that moves to another cluster first ends its grants, so the next check also confirms this ID.
        grant["cluster"] = self.core.proxies.cluster.id
        self.grant = grant
        if ticket.remaining() and not self.stop.is_set:
            ticket.holds, ticket.epoch = self.key, grant["epoch"]
            self.has_quarantine = "quarantine" in self.fields
            for name in self._names:
                self.core.claims[name] = self
            if "of" in self.fields:
                self.caller.places[self._names[0]] = None
            return grant
        self.grant = {}
        self.core.check_not_stopped(self.stop)
        if not ticket.session.remaining() and not ticket.session.has_lapsed:
            raise self._lost(ticket.session.end_reason)
        if self.path == ONCE:
            ticket.return_unused_run()
        return None

    def _busy(self, answer: Json) -> Busy:
        holder = holder_of(answer["holder"]) if answer.get("holder") else None
        problem = unhinted(f"{self.key!r} is held by {holder or answer.get('owner') or 'another session'}")
        if holder and holder.standing == "quarantined":
            problem += ", in quarantine; hint: once that holder has stopped, run `palisade report-dead`"
        busy = Busy(problem)
        busy.holder = holder
        return busy

    async def write(self, io: Io, path: str, fields: Json) -> None:
        held, patience = self.check(), self.core.patience()
        try:
            await self.core.shards.abandoned_writes(held.session.shard).settle(io, held.session.terms(patience))
        except Error:
            self.check()
            raise
        await self._write_under(io, self.check(), path, fields, patience)

    async def _write_under(self, io: Io, held: Ticket, path: str, fields: Json, patience: float) -> None:
        ticket = Ticket(held.session)
        try:
            held.session.draw(ticket)
            await self._write(io, ticket, path, {"holds": held.number, **fields}, held.session.terms(patience))
            ticket.finish()
        except BaseException as error:
            ticket.abandon()
            if (
                isinstance(error, Refused)
                and error.code == "ticket_finished"
                and error.problem.get("ticket") == held.number
            ):
                raise self.refuted(FORCED) from None
            if isinstance(error, Error) and not held.session.remaining():
                loss = self._lost(held.session.end_reason)
                raise in_doubt(self.key, loss, LockLost) from loss
            if isinstance(error, Unavailable) or (isinstance(error, Refused) and error.in_doubt):
                raise in_doubt(self.key, error) from None
            raise

    async def _write(self, io: Io, ticket: Ticket, path: str, fields: Json, terms: Terms) -> None:
        abandoned = self.core.shards.abandoned_writes(ticket.session.shard)
        try:
            await _send_write(io, ticket, path, fields, terms)
        except BaseException:
            abandoned.add(ticket)
            raise

    async def finish_run(self, io: Io, status: int, stopped: bool, is_hurried: bool = False) -> None:
        """Records the result of a job and releases it. A success is tried for as long as the session lasts."""
        held = self.check()
        fields = {"status": status, "stopped": stopped}
        if is_hurried or self.future:
            is_working, done = self.is_unfinished, self._finish_in_background(held, fields)
            if not is_working:
                await io.wait(done, now() + GRACE)
            return
        try:
            held.given_up = True
            await self._finish(held, fields, io, NEVER if status == 0 else self.core.patience())
        except Error:
            raise
        except BaseException:
            # An interrupt must not withdraw the result, because finished work would then run again.
            self._finish_in_background(held, fields)
            raise

    def _finish_in_background(self, held: Ticket, fields: Json) -> Signal:
        """A future that succeeds although its caller was interrupted makes the run a success."""
        future, done = self.future, Signal()

        def finish(result: Json) -> None:
            try:
                if held.is_open and not held.why_lost():
                    held.given_up = True
                    run(self._finish(held, result, BLOCKING, NEVER))
            except Error as cause:
                log(INFO, "cannot record the result of job %s: %s", quoted(self.key), cause)
            finally:
                done.set()

        def begin() -> None:
            is_success = future and future.has_succeeded and not self.is_stopped
            held.session.sweeper.add(partial(finish, {"status": 0, "stopped": False} if is_success else fields))

        if future:
            future.done.listen(begin)
        else:
            held.given_up = True
            begin()
        self.lasts_until = done
        return done

    async def _finish(self, held: Ticket, fields: Json, io: Io, patience: float) -> None:
        try:
            await self._write_under(io, held, "/v1/jobs/finish", fields, patience)
        except LockLost:
            if self.trace:
                self.trace.end(is_lost=True)
            raise
        held.finish()

    async def release(self, io: Io, has_raised: bool = False) -> None:
        """Raises `LockLost` if the claim did not last until now, or a close has stopped its work.

        If its block has raised, that exception says more than the loss.
        """
        if self.end():
            await self.send_release(io, *self._release_times())
        # The exit has freed what the main thread's finalizers release, and it ends other threads without a traceback.
        if self.core.is_exiting and threading.current_thread() is threading.main_thread():
            return
        if self.must_stop and not has_raised:
            raise SystemExit if self.core.is_exiting else self.stop_error()

    def end(self) -> bool:
        """Ends the work under this hold, so that a later outage is not a loss. Says whether to send a release."""
        self._keep_if_interrupted()
        if self.levels:
            self._leave_level(self.levels)
        self._mark_over()
        if not (ticket := self.ticket) or not self.grant or ticket.why_lost() or ticket.given_up:
            return False
        ticket.given_up = True
        return not ticket.is_kept

    def _release_times(self) -> tuple[float, float]:
        """The patience and the limit of a release. An exception may be the end of the caller's time."""
        time, patience = now(), min(self.core.settings.patience, RELEASE_TIME)
        return (time, time + HURRY) if self.is_cut_short else (time + patience, time + max(patience, ANSWER_TIME))

    async def send_release(self, io: Io, patience: float, limit: float) -> None:
        ticket = self.ticket
        assert ticket is not None
        try:
            if await ticket.withdraw(io, ticket.session.terms(patience, limit)) == "forced":
                ticket.record_loss(FORCED)
        except Error as error:
            has_ended_since = self.core.closed.is_set or ticket.session.has_run_out
            if isinstance(error, Refused) and error.status == 410 and not has_ended_since:
                ticket.record_loss(ticket.session.end_reason)
            else:
                log(INFO, "cannot release %s, retrying in the background: %s", quoted(self.key), error)
            ticket.abandon()

    def abandon(self) -> None:
        """Leaves to the background whatever is not yet released."""
        self._keep_if_interrupted()
        if self.levels:
            self._leave_level(self.levels)
        if self.ticket:
            self.ticket.loss = self.ticket.why_lost() if self.grant else ""
            self.ticket.abandon()
            if not self.ticket.loss:
                # They refer to the handle, which would then live as long as its caller.
                self.ticket.lost.listeners.clear()
        self._listeners = ()
        self._mark_over()
        self.disown()
        self.core.explainer.forget(self)
        self._leave_queue()
        self.core.closer.end_block(self)
        if self.trace:
            self.trace.end(self.ended_at)

    def review(self) -> bool:
        """Says whether the application has dropped the object through which it could release the key."""
        if not self.remaining():
            # Until a lost hold ends, a call that re-enters it must find it.
            is_open = not self.is_over and (self.is_block or self.is_reentrant or self.levels)
            if not is_open or was_left_to_run_out(self) or self._user() is None:
                self.disown()
            return False
        return self._user() is None

    def warn_if_orphaned(self) -> None:
        if self._user() is None and not self.thread.is_alive():
            self._user = object
            problem = f"{quoted(self.key)} stays held because its thread ended without releasing it"
            log(WARNING, "%s; hint: use a `with` block, or call release()", problem)

    def disown(self) -> None:
        """From now on, its caller neither holds nor re-enters the grant."""
        for name in self._names:
            if self.core.claims.get(name) is self:
                self.core.claims.pop(name, None)
                self.caller.places.pop(name, None)


async def _send_write(io: Io, ticket: Ticket, path: str, fields: Json, terms: Terms) -> None:
    while True:
        call = ticket.call(path, fields, terms)
        try:
            await ticket.session.send(io, call)
            return
        except Refused as error:
            is_repeat = (error.code, error.problem.get("ticket")) == ("ticket_finished", ticket.number)
            outcome = error.problem.get("outcome") if is_repeat else None
            if outcome == "done":
                return
            # The result of a job outlasts a change of the token. A token that stays wrong ends the session.
            if not (isinstance(error, Unauthenticated) and terms.patience == NEVER and ticket.session.remaining()):
                error.in_doubt = outcome == "unknown" or (error.status != 409 and call.unanswered > 0)
                raise
        await io.wait(terms.stop, now() + jitter(0.2))
