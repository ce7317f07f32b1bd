"""Asks all addresses for their cluster before a client uses any. With two clusters, a lock could have two holders."""

from __future__ import annotations

import copy
from contextlib import suppress

from ._answers import CLUSTER_ID, Request
from ._attempt import Attempt, Sender
from ._errors import HINT, Failure, Refused, refusal
from ._io import BLOCKING, NEVER, Signal, now, run
from ._routes import Route, Routes, Url
from ._runtime import original, spawn

# How long the other addresses have after the first answer, and how long a failure counts as news.
CHECK_TIME = 1.0
CHECK_TIME_MIN = 0.25
# How long a silent address keeps its connection while no other answers.
PROBE_TIME = 30.0
TICK = 0.005


class Check:
    """Lasts until an address has answered. A thread does the work, so that no caller's cancellation affects another."""

    def __init__(self, routes: Routes) -> None:
        self.is_over = False
        self._routes = routes
        self._ids: dict[Route, str] = {}
        self._failures: dict[Route, Failure | Refused] = {}
        # The routes whose failure an attempt has reported.
        self._reported: set[Route] = set()
        # The URLs that the thread is to ask.
        self._due: set[Url] = set()
        self._asked_at = self._wanted_at = -NEVER
        self._time = CHECK_TIME
        self._busy = original("_thread", "allocate_lock")()

    def join(self, route: Route, limit: float) -> None:
        """Has the addresses asked again if the last round has no news for an attempt on this route."""
        # A call with a strict limit keeps half of its time, so that a hung address does not fail the call.
        self._time = min(self._time, max((limit - now()) / 2, CHECK_TIME_MIN))
        if not self._ids and (route in self._reported or now() >= self._asked_at + CHECK_TIME):
            self._due.update(url for url in self._routes.urls if url is route.url or url.pause[1] <= now())
            self._failures, self._reported, self._asked_at = {}, set(), now()

    def lets_pass(self, sender: Sender, route: Route) -> bool:
        """Never waits. A route that has failed in the check fails the attempt, which so gets the usual retries."""
        self._wanted_at = now()
        if not (self.is_over or self._busy.locked() or spawn("check", lambda: self._work(sender))):
            self._work(sender)
        is_over = self.is_over
        if is_over and len(set(self._ids.values())) > 1:
            raise self._mixture()
        if is_over and route in self._ids:
            return True
        if failure := self._failures.get(route):
            self._reported.add(route)
            # Callers must not share an exception, which keeps its traceback.
            failure = copy.copy(failure)
            if isinstance(failure, Failure):
                failure.refusal = copy.copy(failure.refusal)
            raise failure
        if is_over:
            raise Failure("no response in time")
        return False

    def _mixture(self) -> Refused:
        found = ", ".join(f"{route} serves cluster {named}" for route, named in self._ids.items())
        hint = "correct the URLs, or set cluster_id= or PALISADE_CLUSTER_ID"
        detail = f"the URLs lead to different clusters ({found}){HINT}{hint}"
        return refusal({"code": "other_cluster", "status": 421, "detail": detail})

    def _work(self, sender: Sender) -> None:
        if not self._busy.acquire(False):
            return
        probes: list[Attempt] = []
        try:
            if not self.is_over:
                self._ask(sender, probes)
        finally:
            for probe in probes:
                probe.close()
            self._busy.release()

    def _ask(self, sender: Sender, probes: list[Attempt]) -> None:
        """Returns when the check is over, or when nothing has answered and no attempt waits any longer."""
        resolving: set[Url] = set()
        answered_at = NEVER
        while True:
            while self._due:
                resolving.add(url := self._due.pop())
                url.look_up()
            for url in resolving.copy():
                with suppress(Failure):
                    if not url.first_route():
                        continue
                    probes += [Attempt(sender, route, Request(CLUSTER_ID, {}), False) for route in url.routes]
                resolving.remove(url)
            time = now()
            probes[:] = [probe for probe in probes if not self._has_ended(probe)]
            if self._ids:
                answered_at = min(answered_at, now())
                if time >= answered_at + self._time or not (probes or resolving or self._due):
                    return self._conclude(sender)
            elif time >= self._wanted_at + CHECK_TIME:
                self._time = CHECK_TIME
                self._due.update(resolving, (probe.route.url for probe in probes))
                return None
            sockets = [probe.connection.interest for probe in probes if probe.connection]
            run(BLOCKING.wait(Signal(), now() + TICK, sockets))

    def _has_ended(self, probe: Attempt) -> bool:
        try:
            if probe.advance():
                self._ids[probe.route] = probe.answer["cluster"]
            elif now() < probe.sent + PROBE_TIME:
                return False
        except (Failure, Refused) as failure:
            self._failures[probe.route] = failure.with_traceback(None)
        probe.close()
        return True

    def _conclude(self, sender: Sender) -> None:
        if len(set(self._ids.values())) == 1:
            for route, named in self._ids.items():
                # A name that had only one address may have told another ID meanwhile.
                with suppress(Failure):
                    sender.cluster.admit(route.url, named)
        self.is_over = True
