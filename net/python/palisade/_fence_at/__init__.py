"""`fence_at=`: commits a grant's takeover in a database, and passes its fences before each write of its block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from .._databases import is_of, sqlstate
from .._errors import Superseded
from .._io import BLOCKING, Io
from .._records import Fence
from .._sql_waits import FOR_TAKEOVER, logged_if_long
from . import scopes
from .for_django import DjangoTarget
from .for_psycopg import AsyncPsycopgTarget, PsycopgTarget
from .for_sqlalchemy import AlchemyTarget
from .target import Target, translated

if TYPE_CHECKING:
    from .._claim import Claim
    from .._session import Ticket

# When each grant took over each place. A re-entered lock shares its ticket with the outer hold.
_takeovers: WeakKeyDictionary[Ticket, dict[object, int]] = WeakKeyDictionary()

# The exceptions and the SQLSTATE classes of a database that is down, full or busy.
_OUTAGES = frozenset(("OperationalError", "InterfaceError", "OSError", "TimeoutError", "08", "53", "55", "57"))


class FenceAt:
    """The argument of a lock. It is resolved for each grant, because a session or a connection can be per thread."""

    def __init__(self, value: object, io: Io) -> None:
        self._value, self._io = value, io
        self._kind = _kind_of(value)
        if io is BLOCKING and self._kind.is_async(value):
            raise TypeError(f"fence_at got an async {type(value).__name__}; hint: take the lock with palisade.aio")

    def resolve(self) -> Target:
        return self._kind(self._value)

    async def take_over(self, target: Target, claim: Claim) -> None:
        """If the claim has a block, also fences the writes that the caller makes until that block ends."""
        # A client that moves to another cluster first ends its grants, so the check also confirms this ID.
        cluster = claim.core.proxies.cluster.id
        tickets = {Fence(part.grant["fence"]): part.check() for part in claim.parts_by_key()}
        if due := [fence for fence, ticket in tickets.items() if target.place not in _takeovers.get(ticket, ())]:
            with translated(), logged_if_long(due[0], FOR_TAKEOVER):
                if self._io is BLOCKING:
                    target.take_over(due, cluster)
                else:
                    await target.take_over_async(due, cluster)
            claim.check()
            for fence in due:
                _takeovers.setdefault(tickets[fence], {})[target.place] = scopes.tick()
        since = max(_takeovers[ticket][target.place] for ticket in tickets.values())
        target.forget_reads(since)
        if claim.is_block:
            target.begin(scopes.enter(claim, target.place, list(tickets), since))

    def may_recover(self, error: Exception) -> bool:
        """Whether a takeover that has raised this error can succeed with a later grant."""
        names = {kind.__name__ for kind in type(error).__mro__} | {(sqlstate(error) or "")[:2]}
        is_outage = not _OUTAGES.isdisjoint(names)
        return isinstance(error, Superseded) or (is_outage and self._kind.can_reconnect(self._value))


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
    raise TypeError(
        f"fence_at cannot use a {type(value).__name__}; hint: pass django.db.connection, an engine or session of "
        "SQLAlchemy (with Flask, db.session), or a psycopg connection (with a pool, one that you have borrowed)"
    )
