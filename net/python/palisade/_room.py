"""Shares the capacity of a session among keys.

The cluster counts claims, not keys. A claim beyond the first of its key is an *extra*, and must not make a call fail.
"""

from __future__ import annotations

from collections.abc import Callable

from ._errors import Refused, is_session_full
from ._io import NEVER, Bell, Io, Signal, jitter, now

# The cluster's default and highest limit. Only a refusal shows a lower limit, which is then heeded for a while.
CLAIMS_MAX = 1000
SETTLE_TIME = 5.0
# How long callers wait for room while no extra ends. The readers that fill a session may all wait for other keys.
STALL_TIME = 10.0
# Readers leave some capacity, because they may need other keys before they can release theirs.
READERS_SHARE = 0.9
# How long a refused key has to take the room that an extra has made for it.
RESERVE_TIME = 2.0
# Capacity can appear unnoticed, as when a write deletes an ephemeral key, so waiting callers also retry.
RETRY_PAUSE = 0.25
RETRIES_PER_SECOND = 100


class Room:
    def __init__(self) -> None:
        # The key of each open claim by ticket number, oldest first.
        self._claims: dict[int, str] = {}
        self._waiting: dict[Signal, str] = {}
        # The granted readers that have not started, by ticket number. One that is removed from here gives way.
        self.held_back: dict[int, Bell] = {}
        # How many extras have given way lately. Their room is reserved, or their retries would take it back.
        self._reserved, self._reserved_until = 0, -NEVER
        self._freed_at = -NEVER
        self._limit = CLAIMS_MAX
        self._refused_at = self._stalled_at = -NEVER
        # The first refusal since an extra has ended.
        self._full_since = NEVER

    def hear(self, error: Refused) -> None:
        if is_session_full(error.problem):
            if self._full_since == NEVER or now() > self._refused_at + STALL_TIME:
                self._full_since = now()
            if now() >= self._full_since + STALL_TIME:
                self._stalled_at = now()
            self._limit, self._refused_at = int(error.problem.get("limit") or CLAIMS_MAX), now()

    def has_stalled_since(self, began_at: float) -> bool:
        """A stall counts for all who waited, or each reader that fails would restart the wait of the others."""
        return began_at <= self._stalled_at

    def enter(self, number: int, key: str) -> None:
        self._claims[number] = key

    def forget(self, number: int) -> None:
        """For a rejected claim, whose end frees nothing."""
        self._claims.pop(number, None)

    def leave(self, number: int) -> None:
        """Wakes one caller, and prefers one whose key has no claim."""
        if (freed := self._claims.pop(number, None)) is None:
            return
        if self._full_since != NEVER and now() <= self._refused_at + STALL_TIME and self.has(freed):
            self._full_since = NEVER
        self._freed_at = now()
        if waiting := self._waiting.copy():
            keys = self._keys()
            turn = next((turn for turn, key in waiting.items() if key not in keys), next(iter(waiting)))
            self._waiting.pop(turn, None)
            turn.set()

    def _keys(self) -> set[str]:
        return set(self._claims.copy().values())

    def has(self, key: str) -> bool:
        return key in self._keys()

    def admits_reader(self, key: str) -> bool:
        count = len(self._claims)
        if now() < self._reserved_until and count >= self._limit - self._reserved:
            return not self.has(key)
        most = READERS_SHARE * (self._limit if now() < self._refused_at + SETTLE_TIME else CLAIMS_MAX)
        return count < most or count - len(keys := self._keys()) < most or key not in keys

    def is_taken_by_extras(self, error: Refused, sent: float) -> bool:
        """Whether one more key may have fitted without the extras, which can have ended since the request was sent."""
        if not is_session_full(error.problem):
            return False
        keys = len(self._keys())
        return keys < int(error.problem.get("limit") or 0) and (keys < len(self._claims) or self._freed_at >= sent)

    def displace_extra(self, displace: Callable[[int], bool]) -> bool:
        """Offers the ticket numbers of the extras, newest first, until one gives way. Returns whether one did."""
        claims = list(self._claims.copy().items())[::-1]
        firsts = {key: number for number, key in claims}
        extras = (number for number, key in claims if number != firsts[key])
        if not any(displace(number) or self._displace_held_back(number) for number in extras):
            return False
        self._reserved = self._reserved + 1 if now() < self._reserved_until else 1
        self._reserved_until = now() + RESERVE_TIME
        return True

    def _displace_held_back(self, number: int) -> bool:
        if bell := self.held_back.pop(number, None):
            bell.ring()
        return bell is not None

    async def wait(self, io: Io, key: str, stop: Signal, until: float) -> None:
        turn, pause = Signal(), jitter(RETRY_PAUSE + len(self._waiting) / RETRIES_PER_SECOND)
        try:
            self._waiting[turn] = key
            stop.listen(turn.set)
            await io.wait(turn, min(until, now() + pause))
        finally:
            stop.forget(turn.set)
            self._waiting.pop(turn, None)
