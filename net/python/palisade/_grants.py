"""Which grant an object means when it is asked for its fence, or told to release."""

from __future__ import annotations

from ._callers import Caller
from ._claim import Claim
from ._errors import quoted

# Up to so many open grants of one object are reviewed at each new grant.
FEW = 64


class Grants:
    """The grants that were taken through one object.

    A caller that has used the object sees its own grant, and so do the tasks and threads that inherit its context.
    Others see a grant only while the object is used for one acquire after another, so that they can take it over.
    """

    def __init__(self, own: Claim | None) -> None:
        # The grant that this object is the handle of.
        self.own = own
        self._open: dict[Claim, None] = {}
        self._last: Claim | None = None
        # How many were open after the last review.
        self._reviewed = 0
        # The last block that raised or lost its key. Threads that it has started may still be working.
        self._cut_short: Claim | None = None
        # The last grant that came while another caller had not yet released a lost one. That caller may still work.
        self._after_loss: Claim | None = None

    def begin(self, claim: Claim) -> None:
        earlier = self._latest(claim.caller)
        # An acquire that fails leaves the caller with the grant that it had.
        if not (earlier and earlier.remaining()):
            claim.previous = earlier if earlier is None or earlier.grant else earlier.previous
            claim.caller.latest[self] = claim

    def add(self, claim: Claim) -> None:
        claim.caller.latest[self], claim.previous = claim, None
        # A crowd is reviewed only when it has doubled or lost its keys, so that the time stays linear.
        if self._last and (not FEW < len(self._open) < 2 * self._reviewed or self._last.why_lost()):
            for earlier in self._held():
                if earlier.caller is claim.caller and not earlier.is_block and not earlier.remaining():
                    self._open.pop(earlier, None)
                elif not earlier.is_block and earlier.why_lost():
                    self._after_loss = claim
            self._reviewed = len(self._open)
        self._open[claim] = None
        self._last = claim

    def _latest(self, caller: Caller) -> Claim | None:
        """When a hold that has re-entered is over, or has failed, the hold around it counts again."""
        claim: Claim | None = caller.latest.get(self)
        if claim and claim.levels and claim.is_over:
            ours = (level for level in claim.levels[::-1] if level in self._open or level is self.own)
            return next(ours, claim)
        return claim

    def _held(self) -> list[Claim]:
        """The grants whose release has not begun, oldest first. They may be lost."""
        for claim in self._open.copy():
            if claim.is_over:
                self._open.pop(claim, None)
                if claim.is_block and (claim.is_cut_short or claim.why_lost()):
                    self._cut_short = claim
        return list(self._open.copy())

    def find(self, must_be_sure: bool, is_release: bool = False) -> Claim | None:
        """The grant, which may be over. Raises `RuntimeError` if it must be sure, and the grant may be another's."""
        if self._last is None:
            return self.own
        caller = Caller.current()
        for user in (caller, *caller.ancestors):
            if mine := self._latest(user):
                if mine.grant and not mine.is_over:
                    return mine
                later = [claim for claim in self._held() if _may_take_over(user, mine, claim)]
                return later[0] if len(later) == 1 else mine if mine.grant else mine.previous or self.own
        if self.own:
            return self.own
        held = self._held()
        claim = held[0] if held else self._last
        cut_short = self._cut_short
        is_unclear = len({each.ticket or each for each in held if each.remaining()}) > 1 or (
            claim.is_block and cut_short is not None and cut_short.caller is not claim.caller
        )
        # Each of those two callers releases once, so the later grant stays held until both have finished.
        is_unclear |= claim is self._after_loss and not is_release
        if must_be_sure and is_unclear:
            advice = "use the object that `with` or acquire() returned"
            raise RuntimeError(
                f"several callers hold {quoted(claim.key)} through this object, but this caller does not; "
                f"hint: {advice}"
            )
        return claim


def _may_take_over(user: Caller, mine: Claim, claim: Claim) -> bool:
    """Whether a caller whose own claim is over may mean a later one, which another caller has acquired for it."""
    if claim.is_block or mine.ended_at > claim.began_at:
        return False
    return user in claim.caller.ancestors or not (mine.is_block or mine.why_lost())
