"""What both kinds of `share` have in common. The cluster says how many places to hold, and the member obeys."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Generic, TypeVar

from ._answers import ACQUIRE, SHARE, is_blocked
from ._candidate import PAUSE
from ._claim import Claim
from ._closer import CLOSE_TIME
from ._errors import Busy, Closed, Error, LockLost, Refused, Unavailable, quoted
from ._handles import Handle
from ._io import GLANCE, NEVER, Signal, jitter, now
from ._proxies import Terms
from ._records import Json
from ._runtime import INFO, WARNING, log
from ._session import FORCED
from ._settings import seconds

L = TypeVar("L", bound=Handle)

# How long a place still counts after its work has ended on its own, so that bad work makes no busy loop.
REST = 5.0
# How many places are requested concurrently.
REQUESTS_MAX = 64


def _is_outage(error: BaseException) -> bool:
    if isinstance(error, Refused):
        return error.status == 410 or is_blocked(error.problem)
    return isinstance(error, (Unavailable, LockLost, Closed))


class _Tenancy(Claim):
    """The claim of a place. Its work can be told to stop while the grant stays valid, as in a close."""

    is_traced = False

    def __init__(self, seat: Seat[Any], *arguments: Any) -> None:
        super().__init__(*arguments)
        self._seat, self._is_told, self.has_begun = seat, False, False
        self.stop, self.has_grace = seat.member.leaving, False
        seat.claim = self

    @property
    def is_stopped(self) -> bool:
        return self._is_told or super().is_stopped

    def begin_work(self) -> None:
        self.has_begun = True

    def tell_to_stop(self) -> None:
        if self.grant and not self.is_over:
            self._is_told = True
            self.signal.set()

    def stop_error(self) -> LockLost:
        return self._lost(self.why_lost() or "the member is giving the place back")

    def _check_wanted(self) -> None:
        """A place must not be requested in a later session than that of the membership."""
        super()._check_wanted()
        self._seat.membership.check()

    async def take(self, *arguments: Any) -> Json:
        grant = await super().take(*arguments)
        self.listen(self._limit_stop)
        self._seat.answered.set()
        return grant

    def _limit_stop(self) -> None:
        self._seat.deadline = now() + self._seat.member.stop_timeout
        if self.ticket and self.remaining():
            self.core.max_holds.add(self.ticket, self._seat.deadline)


class Seat(Generic[L]):
    """One request for a place, and the work under its grant. A thread or task enters the seat, and then its lock."""

    def __init__(self, member: Member[L], membership: Claim, lock: L) -> None:
        self.member, self.membership, self.lock = member, membership, lock
        lock._claim_type = partial(_Tenancy, self)
        self.claim: _Tenancy | None = None
        self.answered, self.done = Signal(), Signal()
        self.done.listen(self.answered.set)
        # Why no place was granted.
        self.denial: Exception | None = None
        # When work that ignores its signal is given up.
        self.deadline = NEVER
        self._rests_until = -NEVER

    @property
    def place(self) -> int | None:
        return self.claim.grant.get("place") if self.claim else None

    @property
    def counts(self) -> bool:
        return now() < (self._rests_until if self.done.is_set else self.deadline)

    def stop(self) -> None:
        if self.claim:
            self.claim.tell_to_stop()

    def __enter__(self) -> None:
        pass

    def __exit__(self, _: object, error: BaseException | None, __: object) -> bool:
        try:
            # A grant can arrive just as the member leaves, before its own signal.
            is_told = self.member.leaving.is_set or (self.claim and self.claim.must_stop)
            if not (self.claim and self.claim.grant):
                self.denial = error if isinstance(error, Exception) else None
            elif isinstance(error, Exception) and not (is_told or self._may_recover(self.claim, error)):
                self.member.failure = error
            elif not (is_told and isinstance(error, (LockLost, Closed, SystemExit, type(None)))):
                self._rests_until = -NEVER if is_told else now() + REST
                what = "failed" if error else "has returned before it was told to stop"
                log(WARNING, "the work for place %s of %s %s", self.place, quoted(self.lock.key), what, error=error)
        finally:
            self.done.set()
        return isinstance(error, Exception)

    def _may_recover(self, claim: _Tenancy, error: Exception) -> bool:
        """An error between the grant and the work is that of the takeover."""
        return claim.has_begun or not self.lock._fence_at or self.lock._fence_at.may_recover(error)


class Member(Generic[L]):
    def __init__(self, new_lock: Callable[..., L], of: int, max_places: int | None, stop_timeout: float) -> None:
        self._new_lock = new_lock
        self._lock = new_lock(of=of)
        self._core, self._io, self._key = self._lock._core(), self._lock._io, self._lock.key
        self._core.check_not_stopped(self._core.closing)
        if not seconds("stop_timeout", stop_timeout):
            raise ValueError("stop_timeout must be greater than 0")
        self.stop_timeout = stop_timeout
        self.leaving = Signal()
        # The error of a takeover that no later grant can cure. It ends the member at its next question.
        self.failure: Exception | None = None
        # The size for the next join.
        self._of = of
        self._ceiling = {} if max_places is None else {"max_places": max_places}
        self._membership: Claim | None = None
        # The places that are requested, running, stopping or resting.
        self._seats: list[Seat[L]] = []
        self._has_unassigned = self._has_met_limit = False

    async def run(self, start: Callable[[Seat[L]], object]) -> None:
        """Returns when the client is closed. `start` gives a seat its thread or task."""
        core = self._core
        try:
            core.proxies.candidates.add(self)
            core.closing.listen(self._leave)
            while not self.leaving.is_set:
                if membership := await self._join():
                    await self._serve(membership, start)
        except GeneratorExit:
            self._leave()
            raise
        except BaseException:
            await self._finish()
            raise
        await self._finish()
        # The program may exit as soon as `share` returns.
        await core.closer.wait(self._io)

    async def _join(self) -> Claim | None:
        fields = {**self._lock._fields, "of": self._of, "member": True, **self._ceiling}
        del fields["shared"]
        level = WARNING
        while not self.leaving.is_set:
            self._membership = claim = Claim(self._core, self._key, ACQUIRE, False, lambda: self)
            claim.stop, claim.is_traced = self._core.closing, False
            try:
                await claim.take(self._io, fields, None)
                return claim
            except Error as error:
                self._check(error)
                claim.abandon()
                # Only the beginning of an outage is worth a warning.
                level = INFO if self._core.proxies.is_unreachable or self.leaving.is_set else level
                log(level, "cannot join the pool %s, retrying: %s", quoted(self._key), error)
                level = INFO
            await self._io.wait(self.leaving, now() + jitter(PAUSE))
        return None

    def _check(self, error: Exception | None = None) -> None:
        """Raises what ends the member."""
        if self.failure:
            raise self.failure
        if (claim := self._membership) and claim.ticket and claim.ticket.session.was_removed:
            raise claim._lost(claim.ticket.session.end_reason)
        if error and not _is_outage(error):
            raise error

    async def _serve(self, membership: Claim, start: Callable[[Seat[L]], object]) -> None:
        """Follows the cluster's answers until the membership has ended."""
        while (ticket := membership.ticket) and ticket.remaining():
            pause, terms = PAUSE, Terms(ticket.session.waits.closing, self._core.patience())
            try:
                share = await ticket.send(self._io, SHARE, {"key": self._key}, terms)
            except Error as error:
                if isinstance(error, Refused) and error.code == "ticket_finished":
                    membership.refuted(FORCED)
                else:
                    self._check(error)
            else:
                await self._follow(share, membership, start)
                pause = share["next_ms"] / 1000
            if ticket.remaining():
                await self._io.wait(self.leaving, now() + pause)
        self._check()
        membership.abandon()

    async def _follow(self, share: Json, membership: Claim, start: Callable[[Seat[L]], object]) -> None:
        self._check()
        # The cluster refuses a size above the present one, and a restore can undo an enlargement.
        self._of = min(self._lock._fields["of"], share["of"])
        if share["unassigned"] and not self._has_unassigned:
            problem = f"no member may take {share['unassigned']} of the places in the pool {quoted(self._key)}"
            log(WARNING, "%s; hint: start more members, or raise max_places", problem)
        self._has_unassigned = share["unassigned"] > 0
        self._seats, surplus = [seat for seat in self._seats if seat.counts], set(share["give_back"])
        for seat in self._seats:
            if seat.place in surplus:
                seat.stop()
        for wanted in range(min(share["take"] - len(self._seats), share["free"]), 0, -REQUESTS_MAX):
            seats = [Seat(self, membership, self._new_lock(of=share["of"])) for _ in range(min(wanted, REQUESTS_MAX))]
            for seat in seats:
                self._seats.append(seat)
                start(seat)
            for seat in seats:
                await self._io.wait(seat.answered, NEVER)
                self._note(seat.denial)
            if any(seat.denial for seat in seats):
                return

    def _note(self, denial: Exception | None) -> None:
        if isinstance(denial, Refused) and denial.code == "limit_reached":
            if not self._has_met_limit:
                log(WARNING, "cannot take a place in %s, retrying: %s", quoted(self._key), denial)
            self._has_met_limit = True
        elif denial and not isinstance(denial, Busy):
            self._check(denial)

    def _leave(self) -> None:
        """The membership goes first, so that the shares of the others have grown when the places become free."""
        self._core.closing.forget(self._leave)
        self._core.proxies.candidates.discard(self)
        # Before the release, which the member's own thread would otherwise take for a loss.
        self.leaving.set()
        if self._membership:
            self._membership.abandon()
        for seat in self._seats.copy():
            seat.stop()

    async def _finish(self) -> None:
        self._leave()
        # A seat without a claim gets no place any more. Its thread may never have started.
        seats = [seat for seat in self._seats if seat.claim]
        for seat in seats:
            while not (seat.done.is_set or self._core.closed.is_set) and now() < seat.deadline:
                await self._io.wait(seat.done, min(seat.deadline, now() + GLANCE))
        # These releases go on in the background.
        limit = now() + CLOSE_TIME
        for claim in (self._membership, *(seat.claim for seat in seats)):
            while (
                claim and (ticket := claim.ticket) and ticket.is_open and ticket.session.remaining() and now() < limit
            ):
                await self._io.wait(ticket.session.ended, now() + 0.01)
