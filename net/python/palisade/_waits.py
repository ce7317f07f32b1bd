"""Waits for all queued claims of a session with one request.

The claims belong to any threads and event loops, so a thread of the client waits for them, while there are some.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Protocol

from ._answers import WAIT, Request, is_blocked
from ._bells import Doorbell
from ._errors import Error, Refused
from ._io import BLOCKING, GLANCE, NEVER, Bell, Io, Signal, jitter, now, run
from ._proxies import Proxies, Race, Terms
from ._records import Json
from ._runtime import original, spawn

WAIT_MAX = 60.0
# A new wait ends the previous one. That gets so long to return before a third takes its connection away.
OVERLAP = 0.1
# How long a claim pauses before it repeats its request, if the shared wait has failed.
PAUSE = 0.5


class Waiting(Protocol):
    """The session."""

    handle: str
    shard: int | None
    proxies: Proxies

    def hear(self, error: Refused) -> None: ...


class _Waiter:
    __slots__ = ("bell", "is_told", "on_told", "outcome", "request")

    def __init__(self, request: Request, bell: Bell, on_told: Callable[[], object]) -> None:
        self.request = request
        self.bell = bell
        self.on_told = on_told
        self.outcome: Json | Error | None = None
        self.is_told = False


class Waits:
    def __init__(self, longest: float) -> None:
        self.wait_ms = int(min(longest, WAIT_MAX) * 1000)
        # Is set when the session ends, or earlier at the signal of a close.
        self.ended = Signal()
        # Ends the waits of job calls, which do not go on during the grace of a close.
        self.closing = Signal()
        self.closing.listen(self._wake_all)
        self.ended.listen(self.closing.set)
        self._waiters: dict[int, _Waiter] = {}
        self._doorbell: Doorbell | None = None
        self._busy = original("_thread", "allocate_lock")()

    async def wait(
        self, io: Io, session: Waiting, claim: Request, stop: Signal, deadline: float, on_told: Callable[[], object]
    ) -> Json | None:
        """Returns the grant of a queued claim, or None if the claim's request is to be repeated."""
        number, waiter = claim.body["ticket"], _Waiter(claim, io.bell(io.loop()), on_told)
        try:
            self._waiters[number] = waiter
            if not self._busy.locked():
                if not spawn("wait", lambda: self._work(session)):
                    self._tell(number, Error("no thread can be started"))
            elif doorbell := self._doorbell:
                doorbell.ring()
            while not (waiter.is_told or stop.is_set) and now() < deadline:
                await io.sleep(waiter.bell, deadline)
        finally:
            self._waiters.pop(number, None)
        if not isinstance(outcome := waiter.outcome, Error):
            return outcome
        if isinstance(outcome, Refused) and is_blocked(outcome.problem):
            raise copy.copy(outcome)
        await io.wait(stop, min(deadline, now() + jitter(PAUSE)))
        return None

    def _wake_all(self) -> None:
        for waiter in self._waiters.copy().values():
            waiter.bell.ring()

    def _work(self, session: Waiting) -> None:
        while self._waiters and self._busy.acquire(False):
            races: list[Race] = []
            try:
                self._doorbell = doorbell = Doorbell()
                self.ended.listen(doorbell.ring)
                try:
                    run(self._serve(session, doorbell, races))
                finally:
                    self.ended.forget(doorbell.ring)
            except BaseException as error:
                if isinstance(error, Refused):
                    session.hear(error)
                # Each claim now asks for itself, and so gets its own answer or error.
                for number in self._waiters.copy():
                    self._tell(number, copy.copy(error) if isinstance(error, Refused) else Error("the wait has failed"))
                if not isinstance(error, (Error, OSError)):
                    raise
            finally:
                for race in races:
                    race.close()
                self._doorbell = None
                self._busy.release()

    async def _serve(self, session: Waiting, doorbell: Doorbell, races: list[Race]) -> None:
        """Raises if the shared wait cannot go on. Stays for a moment without waiters, to keep its connection."""
        newest: Race | None = None
        named: set[int] = set()
        needed_at, third_at = now(), NEVER
        while self._waiters or now() < needed_at + GLANCE:
            doorbell.clear()
            if self.ended.is_set:
                raise Error("the session has ended, or its client is closing")
            races[:] = [race for race in races if race is newest or race.is_open]
            if waiters := self._waiters.copy():
                needed_at = now()
            if waiters and not (newest and named.issuperset(waiters)):
                third_at = min(third_at, now() + OVERLAP)
                if len(races) > 1 and now() >= third_at:
                    races.pop(0).close()
                if len(races) < 2:
                    claims = [waiter.request for waiter in waiters.values()]
                    newest, third_at = self._new_race(session, claims), NEVER
                    named = set(newest.request.body["tickets"])
                    races.append(newest)
            else:
                third_at = NEVER
            until = min(now() + GLANCE, third_at)
            sockets, until = newest.prepare(until) if newest and waiters else ([], until)
            sockets += [each for race in races if race is not newest or not waiters for each in race.sockets()]
            await BLOCKING.wait(self.ended, until, [*sockets, doorbell.interest])
            for race in races:
                if attempt := race.read():
                    race.close()
                    newest = None if race is newest else newest
                    for grant in attempt.answer["granted"]:
                        self._tell(grant["ticket"], grant)
                    for number in attempt.answer["ask_again"]:
                        self._tell(number, None)

    def _new_race(self, session: Waiting, claims: list[Request]) -> Race:
        tickets = [claim.body["ticket"] for claim in claims]
        request = Request(WAIT, {"session": session.handle, "tickets": tickets, "wait_ms": self.wait_ms}, claims)
        return Race(session.proxies, request, Terms(self.ended, NEVER, is_wait=True), session.shard)

    def _tell(self, number: int, outcome: Json | Error | None) -> None:
        if waiter := self._waiters.pop(number, None):
            waiter.outcome, waiter.is_told = outcome, True
            waiter.bell.ring()
            waiter.on_told()
