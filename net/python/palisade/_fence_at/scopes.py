"""Which fences the running code has. A task or a copied context inherits them, but a new thread does not."""

from __future__ import annotations

import itertools
import os
from collections.abc import Iterable
from contextvars import ContextVar
from typing import TYPE_CHECKING

from .._records import Fence

if TYPE_CHECKING:
    from .._claim import Claim

_scopes: ContextVar[tuple[Scope, ...]] = ContextVar("palisade.fence_at", default=())
_clock = itertools.count(1)


def tick() -> int:
    """Orders takeovers and the beginnings of transactions."""
    return next(_clock)


class Scope:
    """The block of a grant, in which the writes to one place carry the grant's fences."""

    def __init__(self, claim: Claim, place: object, fences: list[Fence], since: int) -> None:
        self._claim = claim
        self.place = place
        self.fences = fences
        # The tick of the last takeover.
        self.since = since

    @property
    def is_open(self) -> bool:
        """A block can end in another context. After a loss or a release inside it, the database must still refuse."""
        # A forked child has inherited the context, but no lock.
        if self._claim.core.pid != os.getpid():
            return False
        block = self._claim.block
        return block.claim is not None if block else not self._claim.is_over


def enter(claim: Claim, place: object, fences: list[Fence], since: int) -> Scope:
    scope = Scope(claim, place, fences, since)
    _scopes.set((*still_open(_scopes.get()), scope))
    return scope


def still_open(scopes: Iterable[Scope]) -> list[Scope]:
    return [scope for scope in scopes if scope.is_open]


def current(place: object) -> list[Scope]:
    return [scope for scope in _scopes.get() if scope.place == place and scope.is_open]


def fences_of(scopes: list[Scope]) -> str:
    """One fence a line, in the order that avoids deadlocks.

    Generators share a context, so a write may come from any block of a key. The oldest fence therefore counts.
    """
    parts = {(fence.key, fence.epoch, fence.barrier) for scope in scopes for fence in scope.fences}
    return "\n".join(f"{key}@{epoch}/{barrier}" for key, epoch, barrier in sorted(parts))
