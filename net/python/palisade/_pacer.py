"""Starts a crowd of granted readers in rounds.

If all started together and took further keys, each could get some of its keys, and none the rest. A reader that has not
started can still give way to those keys.
"""

from __future__ import annotations

import _thread
from collections import OrderedDict
from collections.abc import Callable

from ._io import NEVER, Bell, Io, now

# How many readers may wait behind another claim of their key, and still start without a round.
UNPACED_MAX = 64
# How many readers start in one round. One that ends within its round is replaced immediately.
ROUND_SIZE = 16
# How long they have to ask for further keys. The round then lasts until the cluster has answered.
TICK = 0.02
ROUND_TIME_MAX = 1.0
# So many claims can wait for a busy key on their first request, so a round does not wait for their answers.
UNANSWERED_MAX = 2


class Pacer:
    """Has no thread. The first reader that is held back watches the time, and the others do if its loop is blocked."""

    def __init__(self, mutex: _thread.RLock) -> None:
        self._mutex = mutex
        # The callers of new keys whose claims the cluster has neither queued nor granted yet.
        self.asking: set[object] = set()
        self._unpaced: set[object] = set()
        self._held_back: OrderedDict[object, Bell] = OrderedDict()
        self._round: set[object] = set()
        self._began_at = -NEVER
        # Who was asking at the first tick of the round.
        self._awaited: set[object] | None = None

    def is_needed(self, reader: object, ahead: int) -> bool:
        """Decides for a reader that is sent behind so many waiting claims of its key."""
        if 0 < ahead < ROUND_SIZE and len(self._unpaced) < UNPACED_MAX:
            self._unpaced.add(reader)
            return False
        return ahead > 0

    def stop_waiting(self, caller: object) -> None:
        self.asking.discard(caller)
        self._unpaced.discard(caller)

    def remove(self, reader: object) -> None:
        with self._mutex:
            self._held_back.pop(reader, None)
            self._round.discard(reader)
            self._fill()
            self._ring_first()

    async def wait(self, io: Io, reader: object, bell: Bell, until: float, is_over: Callable[[], bool]) -> None:
        """Returns when the reader may start. Whoever makes `is_over` true rings the bell."""
        with self._mutex:
            self._held_back[reader] = bell
        while now() < until and not is_over():
            with self._mutex:
                if self._fill():
                    self._ring_first()
                if reader not in self._held_back:
                    return
                pause = TICK if next(iter(self._held_back), None) is reader else ROUND_TIME_MAX
            await io.sleep(bell, min(until, now() + pause))
        self.remove(reader)

    def _ring_first(self) -> None:
        if bell := next(iter(self._held_back.values()), None):
            bell.ring()

    def _is_round_over(self) -> bool:
        if (age := now() - self._began_at) < TICK:
            return False
        self._awaited = self.asking.copy() if self._awaited is None else self._awaited & self.asking
        return len(self._awaited) <= UNANSWERED_MAX or age >= ROUND_TIME_MAX

    def _fill(self) -> bool:
        """Returns whether a reader has started."""
        if (count := len(self._held_back)) and self._is_round_over():
            self._round, self._began_at, self._awaited = set(), now(), None
        while self._held_back and len(self._round) < ROUND_SIZE:
            reader, bell = self._held_back.popitem(last=False)
            self._round.add(reader)
            bell.ring()
        return len(self._held_back) < count
