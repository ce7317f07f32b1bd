"""Keeps a write whose outcome is unknown from landing after a later write."""

from __future__ import annotations

import copy
from functools import partial

from ._answers import RELEASE
from ._errors import Refused
from ._io import BLOCKING, NEVER, Io, Signal, jitter, now, run
from ._lanes import CALLS_MAX, Call, Lane
from ._proxies import ANSWER_TIME, Proxies, Terms
from ._runtime import Worker
from ._session import Ticket


class _Round:
    """One release of each write that is abandoned when the round begins. All later writes share the result."""

    def __init__(self) -> None:
        self.done = Signal()
        self.has_succeeded = False
        self.refusal: Refused | None = None


class AbandonedWrites:
    """The abandoned writes of one client in one shard.

    Each ticket is released in its own session, which can be alive in the cluster although the client has given it up.
    """

    def __init__(self, proxies: Proxies, shard: int | None) -> None:
        self._proxies = proxies
        self._lane = Lane(proxies, BLOCKING, shard, CALLS_MAX)
        self._tickets: set[Ticket] = set()
        self._next = _Round()
        self._worker = Worker("abandoned-writes")

    def add(self, ticket: Ticket) -> None:
        if ticket.number and ticket.is_open:
            self._tickets.add(ticket)

    def forget(self) -> None:
        self._tickets.clear()

    async def settle(self, io: Io, terms: Terms) -> None:
        """Returns when no write that was abandoned before this call can take effect anymore."""
        if not self._tickets:
            return
        patience = NEVER if terms.is_wait else terms.patience
        until = min(max(patience, now() + ANSWER_TIME), terms.limit)
        while now() < until and not terms.stop.is_set:
            this = self._next
            self._worker.add(partial(self._release_all, this))
            await _wait_for_either(io, this.done, terms.stop, until)
            if this.has_succeeded or not self._tickets:
                return
            if this.refusal:
                raise copy.copy(this.refusal)
            if now() >= patience:
                break
            await io.wait(terms.stop, min(until, now() + jitter(0.1)))
        raise self._proxies.unavailable({})

    def _release_all(self, this: _Round) -> None:
        if this is not self._next:
            return
        self._next = _Round()
        try:
            terms = Terms(Signal(), now() + ANSWER_TIME, now() + 2 * ANSWER_TIME)
            tickets = self._tickets.copy()
            self._tickets.difference_update([ticket for ticket in tickets if not ticket.is_open])
            for ticket, call, answered in [self._post(ticket, terms) for ticket in tickets if ticket in self._tickets]:
                run(BLOCKING.wait(answered, NEVER))
                outcome = call.outcome
                if isinstance(outcome, dict) or (isinstance(outcome, Refused) and outcome.status == 410):
                    self._tickets.discard(ticket)
                elif isinstance(outcome, Refused):
                    this.refusal = outcome
            this.has_succeeded = self._tickets.isdisjoint(tickets)
        finally:
            this.done.set()

    def _post(self, ticket: Ticket, terms: Terms) -> tuple[Ticket, Call, Signal]:
        call, answered = ticket.call(RELEASE, {}, terms), Signal()
        call.wake = answered.set
        if not self._lane.post(call):
            answered.set()
        return ticket, call, answered


async def _wait_for_either(io: Io, first: Signal, second: Signal, until: float) -> None:
    either = Signal()
    try:
        first.listen(either.set)
        second.listen(either.set)
        await io.wait(either, until)
    finally:
        first.forget(either.set)
        second.forget(either.set)
