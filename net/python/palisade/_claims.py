"""The claims of `lock_all`, which act as one."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterable, Mapping
from functools import partial

from ._claim import Claim
from ._core import Core
from ._errors import Busy, LockLost, quoted
from ._io import NEVER, Io, Signal, now
from ._records import Json, checked_key, lock_fields
from ._session import Ticket

KEYS_MAX = 64


def fields_of_all(
    keys: Mapping[str, str] | Iterable[str], advisory: bool, shared: bool, quarantine: bool
) -> tuple[str, Json]:
    """A name for messages, and the fields of each key's claim in the order in which all clients take the keys."""
    if isinstance(keys, (str, bytes)) or isinstance(keys, Mapping) == bool(advisory):
        raise TypeError("lock_all needs either a dict of keys and their resources, or a list of keys and advisory=True")
    resources: Mapping[str, str | None] = keys if isinstance(keys, Mapping) else dict.fromkeys(keys)
    # The order of code points is that of the bytes in UTF-8.
    ordered = sorted(map(checked_key, resources))
    if not 1 <= len(ordered) <= KEYS_MAX:
        raise ValueError(f"lock_all takes 1 to {KEYS_MAX} keys, not {len(ordered)}")
    fields = {key: lock_fields(resources[key], advisory, shared, None, quarantine) for key in ordered}
    if not advisory and len(set(resources.values())) < len(ordered):
        raise ValueError("two keys cannot protect the same resource; hint: give each key its own resource")
    return ", ".join(ordered[:3] + ["..."] * (len(ordered) > 3)), fields


class Claims(Claim):
    """It has no ticket of its own."""

    def __init__(self, core: Core, key: str, path: str, is_block: bool, user: Callable[[], object]) -> None:
        super().__init__(core, key, path, is_block, user)
        self.parts: list[Claim] = []
        self._any_lost = Signal()

    @property
    def signal(self) -> Signal:
        return self._any_lost

    def remaining(self) -> float:
        return min(part.remaining() for part in self.parts) if self.grant and not self.is_over else 0.0

    def why_lost(self) -> str:
        return _first_loss(self.parts) if self.grant else ""

    def lapsed_at(self) -> float | None:
        return max(filter(None, (part.lapsed_at() for part in self.parts)), default=None)

    def check(self) -> Ticket:
        if not self.remaining():
            raise self._lost(self.why_lost() or "it was released")
        return self.parts[0].check()

    async def take(self, io: Io, fields: Json, timeout: float | None) -> Json:
        deadline = NEVER if timeout is None else now() + timeout
        while True:
            try:
                why = await self._take_each(io, fields, deadline)
            except Busy:
                # The caller may turn to other keys next, or tell others that these are free.
                await self.send_release(io, *self._release_times())
                raise
            if not why:
                break
            await self.send_release(io, *self._release_times())
            if now() >= deadline:
                raise Busy(f"timed out before all keys were held together: {why}")
        expires = NEVER if self.max_hold is None else now() + self.max_hold
        self.grant = {"state": "granted"}
        for part in self.parts:
            self.has_quarantine |= part.has_quarantine
            part.listen(self._any_lost.set)
            if expires != NEVER and part.ticket and not part.levels:
                self.core.max_holds.add(part.ticket, expires)
        return self.grant

    async def _take_each(self, io: Io, fields: Json, deadline: float) -> str:
        """Returns why it must begin again, if it must."""
        parts: list[Claim] = []
        self.parts = parts
        for key, own_fields in fields.items():
            part = Claim(self.core, key, self.path, self.is_block, self._user)
            part.is_reentrant, part.stop, part.whole = self.is_reentrant, self.stop, weakref.ref(self)
            parts.append(part)
            if why := _first_loss(parts):
                return why
            try:
                await part.take(io, own_fields, None if deadline == NEVER else max(deadline - now(), 0.0))
            except LockLost:
                if why := _first_loss(parts):
                    return why
                raise
            part.listen(partial(_interrupt_last, parts))
        return _first_loss(parts)

    async def send_release(self, io: Io, patience: float, limit: float) -> None:
        """In an outage only one release waits, and the others go on in the background."""
        unreleased = [part for part in self.parts if part.end()]
        for part in reversed(self.parts):
            if part in unreleased and now() < limit:
                await part.send_release(io, patience, limit)
            part.abandon()

    def begin_work(self) -> None:
        for part in self.parts:
            part.begin_work()

    def end(self) -> bool:
        self._keep_if_interrupted()
        self._mark_over()
        return True

    def parts_by_key(self) -> list[Claim]:
        return self.parts

    def _tickets(self) -> list[Ticket | None]:
        return [part.ticket for part in self.parts]

    def abandon(self) -> None:
        self._keep_if_interrupted()
        self._mark_over()
        for part in self.parts:
            part.abandon()
        if not self.why_lost():
            self._any_lost.listeners.clear()
        self._listeners = ()
        self.core.closer.end_block(self)

    def disown(self) -> None:
        for part in self.parts:
            part.disown()


def _first_loss(parts: list[Claim]) -> str:
    losses = (f"{quoted(part.key)} was lost because {why}" for part in parts if part.grant and (why := part.why_lost()))
    return next(losses, "")


def _interrupt_last(parts: list[Claim]) -> None:
    # A close also sets the signal of each key.
    if _first_loss(parts):
        parts[-1].interrupt("an earlier key was lost")
