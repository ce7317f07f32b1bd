"""Frees keys in sessions that the client has given up, but that the cluster may still have."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from ._io import BLOCKING, NEVER, Io, Signal, now
from ._lanes import Call, Lane, Lanes
from ._proxies import Proxies, Terms

if TYPE_CHECKING:
    from ._session import Ticket

# How long a close waits for the releases of lapsed sessions.
LAST_CHANCE = 2.0


class LateReleases:
    def __init__(self, proxies: Proxies, lanes: Lanes) -> None:
        # Is set when the client is closed, or has moved to another cluster.
        self.dropped = Signal()
        self._proxies = proxies
        self._lanes = lanes
        self._pending: set[Ticket] = set()

    def add(self, ticket: Ticket) -> None:
        self._pending.add(ticket)
        calls = ticket.late_calls(Terms(self.dropped, NEVER))
        self._post_next(ticket, calls, self._lanes.of(BLOCKING, ticket.session.shard))

    def _post_next(self, ticket: Ticket, calls: Iterator[Call], lane: Lane) -> None:
        if not self.dropped.is_set and (call := next(calls, None)):
            call.wake = partial(self._post_next, ticket, calls, lane)
            lane.post(call)
        else:
            self._pending.discard(ticket)

    def retry(self) -> None:
        """Uses new lanes, because the present attempts may hang on dead connections."""
        self._lanes = Lanes(self._proxies)
        for ticket in self._pending.copy():
            self.add(ticket)

    async def finish(self, io: Io, limit: float) -> None:
        while self._pending and now() < limit and not self.dropped.is_set:
            await io.wait(self.dropped, now() + 0.01)
        self.dropped.set()
