"""The terms whose work is running, which a client lets finish before it gives their leaderships up."""

from __future__ import annotations

import threading
from contextvars import ContextVar
from typing import TYPE_CHECKING

from ._io import BLOCKING, Io, Signal

if TYPE_CHECKING:
    from ._claim import Claim

# The ends of the terms whose work has started the current thread or task.
_around: ContextVar[tuple[Signal, ...]] = ContextVar("palisade.terms", default=())


class Term:
    """A block around a candidate's work."""

    def __init__(self, leadership: Claim) -> None:
        self.leadership = leadership
        self.ended = Signal()

    def __enter__(self) -> None:
        _around.set((*(ended for ended in _around.get() if not ended.is_set), self.ended))
        self.leadership.core.terms.add(self)

    def __exit__(self, *_: object) -> None:
        self.leadership.core.terms.discard(self)
        self.ended.set()

    def needs_caller(self, io: Io) -> bool:
        """Whether the work may be unable to end while the caller waits."""
        return self.ended in _around.get() or (io is BLOCKING and self.leadership.thread is threading.current_thread())

    def relies_on(self, claim: Claim) -> bool:
        return self.leadership.caller in (claim.caller, *claim.caller.ancestors)
