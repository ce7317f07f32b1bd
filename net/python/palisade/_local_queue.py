"""Queues the callers of a client that want the same key.

Only the first few send their claims. So they use little of the session's limit, and other processes get their turns.
Consecutive readers that have to wait all send their claims, because they share one turn.
"""

from __future__ import annotations

import _thread
from collections import OrderedDict
from collections.abc import Callable

from ._io import NEVER, Bell, Io, Loop, now
from ._pacer import Pacer

# How many claims wait in the cluster for one key, so that the next holder is there when the key is released.
AHEAD = 2
AHEAD_SHARED = 16
AHEAD_READERS = 1000
# How many of those, on all keys together, may be behind another claim of this client. Readers do not count.
EXTRAS_MAX = 64


class Place:
    """The position of one caller, from when it asks until it has given the key up."""

    __slots__ = (
        "abandon",
        "bell",
        "failure",
        "is_admitted",
        "is_paced",
        "is_reader",
        "is_shared",
        "late_at",
        "loop",
        "name",
    )

    def __init__(self, name: object, is_shared: bool, loop: Loop | None, abandon: Callable[[], object]) -> None:
        self.name = name
        self.is_shared = is_shared
        # Whether it wants a shared lock, as opposed to a place in a pool.
        self.is_reader = False
        # Whether it waits for a round of the pacer after its grant.
        self.is_paced = False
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
    __slots__ = ("holder", "is_blocked", "queued", "sent")

    def __init__(self) -> None:
        self.queued: OrderedDict[Place, None] = OrderedDict()
        self.sent: set[Place] = set()
        self.holder: Place | None = None
        # Whether the latest answer has queued a claim. Otherwise readers are paced, so that they fill no session.
        self.is_blocked = False


class LocalQueues:
    """Each method can be repeated after an interrupt, and then finishes its work."""

    def __init__(self) -> None:
        self._lines: dict[object, _Line] = {}
        self._extras: set[Place] = set()
        # The lines that wait only because there are too many extras.
        self._starved: OrderedDict[_Line, None] = OrderedDict()
        # Re-entrant, because a signal handler or the garbage collector may end a claim.
        self._mutex = _thread.RLock()
        self.pacer = Pacer(self._mutex)

    def join(self, place: Place, io: Io) -> bool:
        """Says whether the claim is behind another one of this client."""
        with self._mutex:
            if (line := self._lines.get(place.name)) is None:
                line = self._lines[place.name] = _Line()
                line.sent.add(place)
                self.pacer.asking.add(place)
                place.is_admitted = True
                return False
            place.bell = io.bell(place.loop)
            line.queued[place] = None
            self._admit(line)
        # Each of a crowd of readers would check all the others, so that is left to the next renewal.
        if not place.is_reader or len(line.sent) <= AHEAD:
            _abandon_orphans(line)
        return True

    def note_queued(self, place: Place) -> None:
        with self._mutex:
            self.pacer.asking.discard(place)
            if line := self._lines.get(place.name):
                line.is_blocked = True
                self._admit(line)

    def hold(self, place: Place) -> None:
        with self._mutex:
            if line := self._lines.get(place.name):
                line.is_blocked = False
            if not place.is_shared:
                line = self._lines.get(place.name) or self._lines.setdefault(place.name, _Line())
                line.holder = place
            self._stop_waiting(place)

    def leave(self, place: Place) -> None:
        with self._mutex:
            if (line := self._lines.get(place.name)) and line.holder is place:
                line.holder = None
            if place.is_paced:
                self.pacer.remove(place)
            self._stop_waiting(place)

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
        self._extras.discard(place)
        self.pacer.stop_waiting(place)
        if line := self._lines.get(place.name):
            line.sent.discard(place)
            if line.queued:
                line.queued.pop(place, None)
                self._admit(line)
            if not (line.queued or line.sent or line.holder):
                self._lines.pop(place.name, None)
                self._starved.pop(line, None)
        while self._starved and len(self._extras) < EXTRAS_MAX:
            self._admit(self._starved.popitem(last=False)[0])

    def _admit(self, line: _Line) -> None:
        while line.queued:
            first = next(iter(line.queued))
            if first not in line.sent and not (first.is_orphaned or first.failure):
                if line.sent or line.holder:
                    most = AHEAD_SHARED if first.is_shared else AHEAD
                    if len(line.sent) >= (AHEAD_READERS if first.is_reader and line.is_blocked else most):
                        return
                    if first.late_at < now() < next(reversed(line.queued)).late_at:
                        # A later caller can make use of the turn. This one still asks once, at its deadline.
                        line.queued.pop(first, None)
                        continue
                    # Claims can pass each other on their way, and a reader must not pass a writer.
                    if next(iter(line.sent.copy()), first).is_shared != first.is_shared:
                        return
                    if first.is_reader:
                        first.is_paced = self.pacer.is_needed(first, len(line.sent))
                    else:
                        if len(self._extras) >= EXTRAS_MAX and first not in self._extras:
                            self._starved[line] = None
                            return
                        self._extras.add(first)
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
