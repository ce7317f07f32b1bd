"""Tells the cluster which grants the callers of long waits hold, so that it can find deadlocks.

One thread reviews all waits once a second, while there are some. It sends each explanation that has changed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from ._answers import Request
from ._attempt import Attempt
from ._callers import Caller
from ._errors import Error, Failure, Refused, Unusable
from ._io import BLOCKING, Signal, now, run
from ._proxies import ANSWER_TIME, Proxies
from ._runtime import original, spawn
from ._session import Ticket

if TYPE_CHECKING:
    from ._claim import Claim

# How old a wait must be, and the pause between two reviews.
DELAY = 1.0
FENCES_MAX = 8
# The cluster takes a shorter list as complete, so this fence of no grant fills each list.
UNKNOWN = "unknown@9223372036854775807/1"
ATTEMPTS_MAX = 5


class _Holds(NamedTuple):
    """The grants of a waiting caller, newest first."""

    # These stay held until the wait ends.
    certain: list[Claim]
    # Another thread or task may release these.
    possible: list[Claim]


class _Wait:
    __slots__ = ("claim", "failures", "since", "ticket", "told")

    def __init__(self, claim: Claim, ticket: Ticket | None, since: float) -> None:
        self.claim = claim
        # None while the caller is in the client's own queue.
        self.ticket = ticket
        self.since = since
        self.told: list[str] | None = None
        self.failures = 0


class Explainer:
    def __init__(self, proxies: Proxies, grants: dict[Any, Any], closed: Signal) -> None:
        self._proxies = proxies
        # The client's claims that were granted, under any names.
        self._grants = grants
        self._closed = closed
        self._waits: dict[Claim, _Wait] = {}
        self._busy = original("_thread", "allocate_lock")()

    def add(self, claim: Claim, ticket: Ticket | None, since: float) -> None:
        if (known := self._waits.get(claim)) and known.ticket is ticket:
            return
        self._waits[claim] = _Wait(claim, ticket, since)
        if not self._busy.locked():
            spawn("explainer", self._work)

    def forget(self, claim: Claim) -> None:
        self._waits.pop(claim, None)

    def _work(self) -> None:
        while self._waits and not self._closed.is_set and self._busy.acquire(False):
            try:
                run(self._review())
            finally:
                self._busy.release()

    async def _review(self) -> None:
        """A failure ends the review, so an outage causes one request a second."""
        changes, end = self._changes(), now() + DELAY
        for wait, ticket, holding in changes:
            if now() >= end:
                break
            if self._waits.get(wait.claim) is wait and not await self._tell(wait, ticket, holding):
                break
        await BLOCKING.wait(self._closed, end)

    def _changes(self) -> list[tuple[_Wait, Ticket, list[str]]]:
        """The explanations to send, the most useful first."""
        due = now() - DELAY
        waits = sorted((wait for wait in self._waits.copy().values() if wait.since <= due), key=lambda wait: wait.since)
        held: dict[Caller, list[Claim]] = {}
        for grant in set(self._grants.copy().values()) if waits else ():
            if grant.remaining():
                held.setdefault(grant.caller, []).extend(grant.levels or [grant])
        inherited = self._proxies.settings.holding
        # The cluster does not see the callers in the client's queue, so the oldest claim of their key speaks for them.
        behind: dict[str, list[Claim]] = {}
        for wait in waits:
            if not wait.ticket:
                behind.setdefault(wait.claim.key, []).append(wait.claim)
        changes = []
        for wait in waits:
            if (ticket := wait.ticket) and ticket.remaining():
                holds = _holds_of([wait.claim, *behind.pop(wait.claim.key, ())], held)
                holding = _fences(wait.claim.key, holds, inherited)
                if not holding and wait.told is None:
                    continue
                # Any other holder in this client may be waiting for this caller, as for a task or a thread pool.
                holding += [UNKNOWN] * (FENCES_MAX - len(holding))
                if holding != wait.told:
                    changes.append((wait, ticket, holding))
        return sorted(changes, key=lambda change: (change[2][0] in (UNKNOWN, *inherited), change[0].failures))

    async def _tell(self, wait: _Wait, ticket: Ticket, holding: list[str]) -> bool:
        """Makes one attempt, and says whether it has succeeded. Its failure does not count against the route."""
        session = ticket.session
        route = next((route for route in self._proxies.routes.in_order() if route.url.pause[1] <= now()), None)
        if route is None:
            return False
        body = {"session": session.handle, "ticket": ticket.number, "key": wait.claim.key, "holding": holding}
        attempt = Attempt(self._proxies, route, Request("/v1/waits/explain", body), not wait.failures)
        try:
            while not attempt.advance():
                if session.ended.is_set or now() >= attempt.sent + ANSWER_TIME:
                    raise Failure("no response in time")
                # DNS has no socket to wait for.
                sockets = [attempt.connection.interest] if attempt.connection else []
                await BLOCKING.wait(session.ended, now() + (DELAY if sockets else 0.005), sockets)
        except (Error, OSError) as error:
            if isinstance(error, Refused):
                session.hear(error)
            wait.failures += 1
            if wait.failures >= ATTEMPTS_MAX or _is_final(error):
                wait.told = holding
            return False
        finally:
            attempt.close()
        wait.told, wait.failures = holding, 0
        return True


def _is_final(error: Exception) -> bool:
    return isinstance(error, (Refused, Unusable)) or (isinstance(error, Failure) and error.refusal is not None)


def _holds_of(waiting: list[Claim], held: dict[Caller, list[Claim]]) -> _Holds:
    """The grants of these claims' own callers."""
    holds = _Holds([], [])
    for claim in waiting:
        for grant in sorted(held.get(claim.caller, ()), key=lambda grant: -grant.began_at):
            is_stopped = grant.thread is claim.thread and grant.task == claim.task
            (holds.certain if is_stopped and grant.is_confined else holds.possible).append(grant)
    return holds


def _fences(key: str, holds: _Holds, inherited: Iterable[str]) -> list[str]:
    """The cluster takes a grant of the awaited key as certain only if the list begins with such a grant twice."""
    own = [grant.grant["fence"] for grant in holds.certain if grant.key == key][:1]
    possible = [] if own else [grant.grant["fence"] for grant in holds.possible if grant.key == key]
    fences = [*own, *(grant.grant["fence"] for grant in holds.certain), *inherited, *possible]
    return [*own, *dict.fromkeys(fences)][:FENCES_MAX]
