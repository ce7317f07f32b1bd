"""Queues the callers of a client that want the same key.

Only the first few send their claims. So they use little of the session's limit, and other processes get their turns.
Consecutive readers all send their claims, because they share one turn.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from ._io import NEVER, Bell, Io, Loop, now
from ._mutex import Mutex
from ._records import Json

# How many claims wait in the cluster for one key, so that the next holder is there when the key is released.
AHEAD = 2
AHEAD_IN_POOL = 16


class Place:
    """The position of one caller, from when it asks until it has given the key up."""

    __slots__ = ("abandon", "bell", "failure", "is_admitted", "is_reader", "is_shared", "late_at", "loop", "name")

    def __init__(self, name: object, is_shared: bool, loop: Loop | None, abandon: Callable[[], object]) -> None:
        self.name = name
        self.is_shared = is_shared
        # Whether it wants a shared lock, as opposed to a place in a pool.
        self.is_reader = False
        self.loop = loop
        self.abandon = abandon
        # Only a caller that has to queue has one.
        self.bell: Bell | None = None
        self.is_admitted = False
        # From then on, the caller would probably time out just before its grant arrives.
        self.late_at = NEVER
        # Why the waits of all callers of its key are over.
        self.failure = ""

    @property
    def is_orphaned(self) -> bool:
        """Whether its task will never run again."""
        return self.loop is not None and self.loop.is_closed()


class _Line:
    __slots__ = ("holder", "is_shared", "met", "queued", "sent")

    def __init__(self) -> None:
        self.queued: OrderedDict[Place, None] = OrderedDict()
        self.sent: set[Place] = set()
        self.holder: Place | None = None
        # Whether the claims that were sent are shared. They are all of one kind.
        self.is_shared = False
        # The holder that a new caller meets. If the list is empty, the next holder that becomes known is added.
        self.met: list[Json] = []

    def forget_met(self) -> None:
        """Earlier callers keep a list that has their holder."""
        if self.met:
            self.met = []


class LocalQueues:
    """Each method can be repeated after an interrupt, and then finishes its work."""

    def __init__(self) -> None:
        self._lines: dict[object, _Line] = {}
        # Re-entrant, because a signal handler or the garbage collector may end a claim.
        self._mutex = Mutex()

    def join(self, place: Place, io: Io) -> bool:
        """Says whether the claim is behind another one of this client."""
        with self._mutex:
            if (line := self._lines.get(place.name)) is None:
                line = self._lines[place.name] = _Line()
                line.is_shared = place.is_shared
                line.sent.add(place)
                place.is_admitted = True
                return False
            place.bell = io.bell(place.loop)
            line.queued[place] = None
            self._admit(line)
        # Each of a crowd of readers would check all the others, so that is left to the next renewal.
        if not place.is_reader or len(line.sent) <= AHEAD:
            _abandon_orphans(line)
        return True

    def hold(self, place: Place) -> None:
        with self._mutex:
            if not place.is_shared:
                line = self._lines.get(place.name) or self._lines.setdefault(place.name, _Line())
                line.holder = place
            self._stop_waiting(place)

    def leave(self, place: Place) -> None:
        with self._mutex:
            if (line := self._lines.get(place.name)) and line.holder is place:
                line.holder = None
                line.forget_met()
            self._stop_waiting(place)

    def met_by(self, place: Place) -> list[Json]:
        line = self._lines.get(place.name)
        return line.met if line else []

    def meet(self, place: Place, holder: Json) -> None:
        """Takes note of the key's holder. An answer may be older than a grant of this client."""
        with self._mutex:
            if (line := self._lines.get(place.name)) and line.holder in (None, place):
                line.forget_met()
                line.met.append(holder)

    def fail(self, place: Place, why: str) -> None:
        """Ends the waits of the callers behind this one."""
        with self._mutex:
            for other in list(line.queued) if (line := self._lines.get(place.name)) else ():
                other.failure = why
                _wake(other)

    def wake_all(self) -> None:
        with self._mutex:
            for line in self._lines.copy().values():
                for place in list(line.queued):
                    _wake(place)

    def abandon_orphans(self) -> None:
        for line in self._lines.copy().values():
            _abandon_orphans(line)

    def _stop_waiting(self, place: Place) -> None:
        if line := self._lines.get(place.name):
            line.sent.discard(place)
            if line.queued:
                line.queued.pop(place, None)
                self._admit(line)
            if not (line.queued or line.sent or line.holder):
                self._lines.pop(place.name, None)

    def _admit(self, line: _Line) -> None:
        while line.queued:
            first = next(iter(line.queued))
            if first not in line.sent and not (first.is_orphaned or first.failure):
                if line.sent or line.holder:
                    if not first.is_reader and len(line.sent) >= (AHEAD_IN_POOL if first.is_shared else AHEAD):
                        return
                    if first.late_at < now() < next(reversed(line.queued)).late_at:
                        # A later caller can make use of the turn. This one still asks once, at its deadline.
                        line.queued.pop(first, None)
                        continue
                    # Claims can pass each other on their way, and a reader must not pass a writer.
                    if line.sent and line.is_shared != first.is_shared:
                        return
                line.is_shared = first.is_shared
                line.sent.add(first)
            first.is_admitted = True
            _wake(first)
            line.queued.pop(first, None)


def _abandon_orphans(line: _Line) -> None:
    for place in line.sent.copy():
        if place.is_orphaned:
            place.abandon()


def _wake(place: Place) -> None:
    if place.bell:
        place.bell.ring()
