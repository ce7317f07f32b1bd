"""`fence_at=`: takes over at a resource. On PostgreSQL and MySQL, it also passes the fences before each write."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .._databases import is_of, sqlstate
from .._errors import Superseded
from .._io import BLOCKING, Io
from .._records import Fence
from .._sql_waits import logged_if_long
from . import scopes
from .for_django import DjangoTarget
from .for_function import FunctionTarget
from .for_gate import GateTarget
from .for_psycopg import AsyncPsycopgTarget, PsycopgTarget
from .for_sqlalchemy import AlchemyTarget
from .for_sqlite import SqliteTarget
from .target import Target, translated

if TYPE_CHECKING:
    from .._claim import Claim

# The exceptions and the SQLSTATE classes of a database that is down, full or busy.
_OUTAGES = frozenset(("OperationalError", "InterfaceError", "OSError", "TimeoutError", "08", "53", "55", "57"))


class FenceAt:
    """The argument of a lock. It is resolved for each grant, because a session or a connection can be per thread."""

    def __init__(self, value: Any, io: Io) -> None:
        self._io = io
        self._resources = [(_kind_of(it), it) for it in (value if isinstance(value, (list, tuple)) else [value])]
        if not self._resources:
            raise ValueError("fence_at got an empty list; hint: list the resources that check the fence")
        for kind, it in self._resources:
            if io is BLOCKING and kind.is_async(it):
                raise TypeError(f"fence_at got an async {type(it).__name__}; hint: take the lock with palisade.aio")
            if kind is GateTarget:
                # A wrong URL fails where it is given.
                kind(it)

    def resolve(self) -> list[Target]:
        return [kind(it) for kind, it in self._resources]

    async def take_over(self, targets: list[Target], claim: Claim) -> None:
        """If the claim has a block, also fences the writes that the caller makes until that block ends."""
        for target in targets:
            await self._take_over_at(target, claim)

    async def _take_over_at(self, target: Target, claim: Claim) -> None:
        tickets = {Fence(part.grant["fence"]): part.check() for part in claim.parts_by_key()}
        if due := [fence for fence, ticket in tickets.items() if target.place not in ticket.takeovers]:
            cluster = claim.cluster
            target.note_grant(claim)
            with translated(cluster), logged_if_long(due[0], target.waits_for):
                if self._io is BLOCKING:
                    target.take_over(due, cluster)
                else:
                    await target.take_over_async(due, cluster)
            claim.check()
            for fence in due:
                tickets[fence].takeovers[target.place] = scopes.tick()
        since = max(ticket.takeovers[target.place] for ticket in tickets.values())
        target.forget_reads(since)
        if claim.is_block and target.passes_fences:
            target.begin(scopes.enter(claim, target.place, list(tickets), since))

    def may_recover(self, error: Exception) -> bool:
        """Whether a takeover that has raised this error can succeed with a later grant."""
        names = {kind.__name__ for kind in type(error).__mro__} | {(sqlstate(error) or "")[:2]}
        is_outage = not _OUTAGES.isdisjoint(names)
        can_reconnect = all(kind.can_reconnect(it) for kind, it in self._resources)
        return isinstance(error, Superseded) or (is_outage and can_reconnect)


def fence_at_of(value: object, io: Io) -> FenceAt | None:
    return None if value is None else FenceAt(value, io)


def _kind_of(value: Any) -> type[Target]:
    """Looks only at the type, because a proxy may not be usable yet."""
    if is_of("django", value) and type(value).__name__ in ("ConnectionProxy", "DatabaseWrapper"):
        return DjangoTarget
    if is_of("sqlalchemy", value) and AlchemyTarget.accepts(value):
        return AlchemyTarget
    if (is_of("psycopg", value) or is_of("psycopg2", value)) and hasattr(value, "cursor_factory"):
        return AsyncPsycopgTarget if hasattr(value, "__aenter__") else PsycopgTarget
    if hasattr(value, "set_authorizer") and not hasattr(value, "__aenter__"):
        return SqliteTarget
    if isinstance(value, str):
        return GateTarget
    if callable(value):
        return FunctionTarget
    raise TypeError(
        f"fence_at cannot use a {type(value).__name__}; hint: pass django.db.connection, an engine or session of "
        "SQLAlchemy (with Flask, db.session), a psycopg or sqlite3 connection (with a pool, one that you have "
        "borrowed), a gate's URL, or a function of the fence and the cluster ID"
    )
