"""Ends the grants that have reached their `max_hold`, with one thread for all, which exists while there are some."""

from __future__ import annotations

from ._bells import ThreadBell
from ._io import BLOCKING, NEVER, run
from ._runtime import original, persist, spawn
from ._session import OVERHELD, Ticket


class MaxHolds:
    def __init__(self) -> None:
        self._tickets: set[Ticket] = set()
        self._bell = ThreadBell()
        self._wakes_at = NEVER
        self._busy = original("_thread", "allocate_lock")()

    def add(self, ticket: Ticket, expires: float) -> None:
        ticket.expires = expires
        self._tickets.add(ticket)
        self.resume()
        if expires < self._wakes_at:
            self._bell.ring()

    def resume(self) -> None:
        """Starts the thread if it is needed. An earlier start may have failed."""
        if self._tickets and not self._busy.locked():
            spawn("max-hold", lambda: persist("max-hold", self._work))

    def _work(self) -> None:
        while self._tickets and self._busy.acquire(False):
            try:
                # A grant that is added during the review rings.
                self._wakes_at = NEVER
                self._wakes_at = self._review()
                if self._tickets:
                    run(self._sleep())
            finally:
                self._busy.release()

    async def _sleep(self) -> None:
        await BLOCKING.sleep(self._bell, self._wakes_at)

    def _review(self) -> float:
        """Returns when the next grant expires."""
        soonest = NEVER
        for ticket in self._tickets.copy():
            if ticket.remaining():
                soonest = min(soonest, ticket.expires)
                continue
            # Asking tells the holder, which comes before the release.
            if ticket.why_lost() == OVERHELD:
                ticket.abandon()
            self._tickets.discard(ticket)
        return soonest
