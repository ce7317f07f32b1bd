"""Runs a request as overlapping attempts, on one route after the other, until the cluster has answered."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from ._answers import BLOCKED, FREES, OPEN, RENEW, WHICH_PORT, Request
from ._attempt import Attempt
from ._check import Check
from ._cluster import Cluster
from ._errors import HINT, Error, Failure, NotHttp, OtherCluster, Refused, Unanswered, Unavailable, Unusable
from ._io import GLANCE, NEVER, Io, Signal, jitter, now
from ._outage import Outage
from ._routes import Route, Routes
from ._runtime import INFO, WARNING, log
from ._settings import Settings

# How long an attempt may take beyond the wait that it has asked for, before the next one starts beside it.
ANSWER_TIME = 5.0
ATTEMPTS_MAX = 8
# After failures for this long, an election no longer explains them.
ELECTION_TIME = 5.0


class Terms(NamedTuple):
    """For how long a request is tried."""

    stop: Signal
    # After this it ends as soon as every route has failed.
    patience: float
    # At this time it ends, whatever is under way.
    limit: float = NEVER
    # A wait of a client that has reached its cluster ends only by its limit, or by a refusal.
    is_wait: bool = False
    # The call of a job, which may give up before the other terms end.
    outage: Outage | None = None


class Proxies:
    """What all requests of a client have in common."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.routes = Routes(settings.endpoints)
        self.cluster = Cluster(settings.pin, self.routes.urls)
        # The level at which the outage of each shard is in the log. None stands for the whole cluster.
        self.outages: dict[int | None, int] = {}
        # A candidate has no caller who would notice an outage, so an outage is then worth a warning.
        self.candidates: set[object] = set()
        # Has an entry from the warning that no address responds until the next response. Only one thread can add it.
        self._warned: dict[None, object] = {}
        self._failing_since = NEVER
        self._check = Check(self.routes)

    @property
    def is_unreachable(self) -> bool:
        return bool(self._warned)

    def on_reached(self) -> None:
        self._failing_since = NEVER
        self._warned.clear()

    def on_failed(self, failures: dict[Route, Failure]) -> None:
        """A wait without a timeout never fails, and would hide the outage."""
        self._failing_since = min(self._failing_since, now())
        if self._has_lasted:
            self.warn_if_unreachable(failures)

    @property
    def _has_lasted(self) -> bool:
        return now() >= self._failing_since + ELECTION_TIME

    def warn_if_unreachable(self, failures: dict[Route, Failure]) -> None:
        """Call this when a call fails, because the application may hide the error."""
        failures, mark = failures.copy(), object()
        has_answer = any(
            failure.refusal or (failure.is_real and not (failure.is_unavailable and self._has_lasted))
            for failure in failures.values()
        )
        has_tried_all = all(route in failures for route in self.routes.in_order())
        if has_tried_all and not has_answer and self._warned.setdefault(None, mark) is mark:
            log(WARNING, "cannot reach the cluster %s", self._causes(failures))

    def join_check(self, route: Route, limit: float) -> Callable[[Route], bool] | None:
        # A check sets the ID before it is over.
        check = self._check
        is_over = check.is_over
        if self.cluster.pin or self.cluster.id or len(self.routes.in_order()) == 1:
            return None
        if is_over:
            check = self._check = Check(self.routes)
        check.join(route, limit)
        return partial(check.lets_pass, self)

    def describe(self, failures: Iterable[tuple[object, Failure]]) -> tuple[str, str]:
        """Returns the list of failures without their hints, and the first of those hints."""
        parts = [f"{where}: {self._explain(failure)}".partition(HINT) for where, failure in failures]
        return "; ".join(text for text, _, _ in parts), next((hint for _, _, hint in parts if hint), "")

    def unavailable(self, failures: dict[Route, Failure]) -> Unavailable:
        return Unavailable(f"the cluster is unavailable {self._causes(failures)}")

    def _causes(self, failures: dict[Route, Failure]) -> str:
        each = {str(route): failure for route, failure in failures.copy().items()}
        each = each or {str(url): url.failure for url in self.routes.urls if url.failure}
        text, hint = self.describe(each.items())
        is_absent = each and all(failure.errno == errno.ECONNREFUSED for failure in each.values())
        if is_absent and not self.settings.has_url:
            hint = "start `palisade dev`, or set PALISADE_URL"
        hint = hint or "check that the cluster is running, and check the client's URL or PALISADE_URL"
        return f"({text or 'no response in time'}); hint: {hint}"

    def _explain(self, failure: Failure) -> str:
        text = failure.strerror or str(failure)
        if isinstance(failure, (NotHttp, Unanswered)) and not self.cluster.is_reached:
            return f"{text}; hint: {WHICH_PORT}, not the binary port, with https:// if the port has TLS"
        return text


def _pace(left: float) -> float:
    """How long an attempt runs alone, if its request has so many seconds."""
    return min(max(left / 3, 0.5), ANSWER_TIME)


class Race:
    """The attempts of one request. No timer ends an attempt, so an answer that comes in time is never discarded.

    The limit of an open or a renewal is the end of the lease, which also sets its pace.
    """

    def __init__(self, proxies: Proxies, request: Request, terms: Terms, shard: int | None = None) -> None:
        # In a batch it differs between attempts, and is that of the latest one to be answered.
        self.request = request
        self.terms = terms
        # Whether the application loses a key if an outage lasts. That is worth a warning.
        self.is_urgent: Callable[[], bool] = bool
        self.failures: dict[Route, Failure] = {}
        self._proxies = proxies
        self._path = path = request.path
        self._shard = shard
        self._is_lease = path in (OPEN, RENEW)
        self._open: list[Attempt] = []
        # The attempt that was started last, until it fails or is overdue, and when the next one is due.
        self._latest: Attempt | None = None
        self._due = -NEVER
        self._round: set[Route] = set()
        self._failed = 0
        self._backoff = 0.02
        self._may_reuse = True
        self._has_stalled = False

    async def finish(self, io: Io) -> Attempt:
        """Returns the attempt that has succeeded."""
        try:
            while not (answered := await self.advance(io)):
                pass
            return answered
        finally:
            self.close()

    def close(self) -> None:
        while self._open:
            self._open.pop().close()

    def repeat(self, due: float, limit: float) -> None:
        """Goes on with the next renewal. The attempts that are still open can serve as that."""
        self.terms = self.terms._replace(limit=limit)
        self._may_reuse = True
        self._latest, self._due = None, max(due, self._due if self._open else due)
        self.failures, self._round, self._failed, self._backoff = {}, set(), 0, 0.02

    def hurry(self, limit: float) -> None:
        """Starts the next attempt early enough for a call that ends at this time."""
        if self._latest:
            self._due = min(self._due, self._latest.sent + _pace(limit - self._latest.sent))

    def time_out(self) -> None:
        if self._latest:
            self.fail(self._latest, Failure("no response in time"))

    @property
    def is_open(self) -> bool:
        return bool(self._open)

    @property
    def has_failed_everywhere(self) -> bool:
        return all(route in self.failures or now() < self._free_at(route) for route in self._routes())

    @property
    def is_hopeless(self) -> bool:
        """Whether no answer is to be expected for now."""
        return not self._open and self.has_failed_everywhere

    async def advance(self, io: Io, longest: float = GLANCE) -> Attempt | None:
        """Starts what is due, waits, and reads. It judges only after reading, since this process may have stalled."""
        stop, patience, limit, _, outage = self.terms
        if stop.is_set or now() >= limit or (outage and outage.is_too_long(self._error)):
            if not stop.is_set:
                self.time_out()
                self._note_given_up(self._path)
            raise self._error()
        sockets, until = self.prepare(min(now() + longest, limit))
        await io.wait(stop, min(until, patience) if patience > now() else until, sockets)
        if now() >= max(limit, until + GLANCE / 2) and not (self._is_lease or self._has_stalled):
            # The time was lost here, perhaps before the request was even sent.
            self.terms, self._has_stalled = self.terms._replace(limit=now() + GLANCE), True
        return self.read()

    def prepare(self, until: float) -> tuple[list[tuple[int, bool]], float]:
        """Starts what is due. Returns the sockets to wait for, and until when at the latest."""
        due, sockets = self._start_due(), self.sockets()
        # DNS has no socket to wait for.
        return sockets, min(until, due, NEVER if len(sockets) == len(self._open) else now() + 0.005)

    def sockets(self) -> list[tuple[int, bool]]:
        return [attempt.connection.interest for attempt in self._open if attempt.connection]

    def read(self) -> Attempt | None:
        """Returns the attempt that has succeeded, if one has. Raises `Refused` if the cluster has said no."""
        for attempt in self._open.copy():
            if self._has_succeeded(attempt):
                return attempt
        return None

    def _request_for(self, route: Route) -> Request | None:
        return self.request

    def _has_frees(self) -> bool:
        return self._path in FREES

    def _routes(self) -> list[Route]:
        return self._proxies.routes.in_order()

    def _free_at(self, route: Route) -> float:
        since, until = route.url.pause
        if until == -NEVER or until <= now():
            return until
        if self._is_lease:
            return min(until, since + (self.terms.limit - since) / 3)
        return route.url.pause_of_frees[1] if self._has_frees() else until

    def _start_due(self) -> float:
        """Returns when to look again."""
        while True:
            time = now()
            if self._latest:
                if time < self._due:
                    return self._due
                self._note(self._latest.route, Failure("no response in time"))
                self._latest = None
            routes = self._routes()
            free = [route for route in routes if self._free_at(route) <= time]
            if self._failed or not free:
                self._give_up_if_due()
            if time < self._due:
                return self._due
            if not free:
                return min(map(self._free_at, routes))
            if self._round.issuperset(free):
                self._round.clear()
            route = next(route for route in free if route not in self._round) if self._round else free[0]
            if (request := self._request_for(route)) is None:
                return NEVER
            self._start(route, request)

    def _start(self, route: Route, request: Request) -> None:
        if len(self._open) == ATTEMPTS_MAX:
            self._open.pop(ATTEMPTS_MAX // 2).close()
        self._round.add(route)
        may_reuse = self._may_reuse and not self._failed
        self._latest = attempt = Attempt(self._proxies, route, request, may_reuse, self.terms.limit)
        left = self.terms.limit - attempt.sent
        if self._is_lease:
            self._due = attempt.sent + min(max(left / 6, 0.05), 3.0)
        else:
            wait = request.body.get("wait_ms", 0) / 1000
            self._due = attempt.sent + wait + _pace(left - wait)
        self._open.append(attempt)
        self._has_succeeded(attempt)

    def _has_succeeded(self, attempt: Attempt) -> bool:
        try:
            if not attempt.advance():
                return False
        except Refused as refusal:
            if refusal.status == 410 or not self._is_lease:
                self._win(attempt)
                raise
            failure = Failure(str(refusal))
            failure.refusal = refusal
            self.fail(attempt, failure)
            return False
        except Failure as failure:
            if isinstance(failure, Unanswered) and attempt.is_reused:
                self._redial(attempt)
            else:
                self.fail(attempt, failure.with_traceback(None))
            return False
        self._win(attempt)
        return True

    def _redial(self, attempt: Attempt) -> None:
        """Servers close idle connections, some with a 408, which says nothing about their health."""
        attempt.close()
        attempt.route.drop_connections()
        self._open.remove(attempt)
        self._may_reuse = False
        if attempt is self._latest:
            self._round.discard(attempt.route)
            self._latest, self._due = None, -NEVER

    def _win(self, attempt: Attempt) -> None:
        while (earlier := self._open.pop(0)) is not attempt:
            earlier.close()
        self.request = attempt.request
        proxies = self._proxies
        proxies.on_reached()
        if self._failed:
            proxies.routes.preferred = attempt.route
            done = "retried at" if self.failures.keys() == {attempt.route} else "failed over to"
            log(INFO, "%s %s (%s)", done, attempt.route, proxies.describe(self.failures.items())[0])
        elif self._shard in proxies.outages:
            proxies.outages.pop(self._shard, None)
            log(INFO, "the cluster is available again at %s", attempt.route)

    def fail(self, attempt: Attempt, failure: Failure) -> None:
        attempt.close()
        if attempt in self._open:
            self._open.remove(attempt)
        self._note(attempt.route, failure)
        if attempt is self._latest:
            self._latest, self._due = None, now()
            if all(route in self._round or now() < self._free_at(route) for route in self._routes()):
                self._due += min(jitter(self._backoff), max(self.terms.limit - now(), 0.02) / 4)
                self._backoff = min(self._backoff * 2, 0.5)

    def _note(self, route: Route, failure: Failure) -> None:
        proxies = self._proxies
        proxies.routes.fail(route, failure)
        self._round.add(route)
        self.failures[route] = failure
        self._failed += 1
        proxies.on_failed(self.failures)
        is_outage = self._failed > 1 and proxies.cluster.is_reached and self.has_failed_everywhere
        # A gateway that blocks a path needs an operator.
        level = WARNING if proxies.candidates or self.is_urgent() or failure.status in BLOCKED else INFO
        if is_outage and level > proxies.outages.get(self._shard, 0):
            proxies.outages[self._shard] = level
            doing = "renew the session" if self._path == RENEW else f"complete the request {self._path}"
            log(level, "cannot %s, retrying: %s", doing, proxies.unavailable(self.failures))

    def _give_up_if_due(self) -> None:
        _, patience, limit, is_wait, _ = self.terms
        if (
            self._path != RENEW
            and self.has_failed_everywhere
            and not self._goes_on(now() < patience, limit != NEVER, is_wait)
        ):
            self._note_given_up(self._path)
            raise self._error()

    def _note_given_up(self, path: str) -> None:
        """Renewals and releases fail no call of the application."""
        if path not in (RENEW, *FREES):
            self._proxies.warn_if_unreachable(self.failures)

    def _goes_on(self, has_patience: bool, has_limit: bool, is_wait: bool) -> bool:
        """Whether a call with such terms is tried further, now that every route has failed."""
        cluster, failures = self._proxies.cluster, self.failures.values()
        is_patient = has_patience or (is_wait and cluster.is_reached and not has_limit)
        if self._refusal():
            # One proxy may be at fault, so a route that asks for a retry, or is merely slow, gets its chance.
            may_pass = any(failure.is_real for failure in failures) or 0 < len(self._open) < 3
            return self._failed < 2 or (may_pass and is_patient)
        if failures and all(isinstance(failure, (Unusable, NotHttp)) for failure in failures):
            is_elsewhere = cluster.is_pinned and all(isinstance(failure, OtherCluster) for failure in failures)
            return is_patient and (is_wait and cluster.is_confirmed if is_elsewhere else cluster.is_reached)
        return is_patient or (bool(self._open) and has_limit)

    def _refusal(self) -> Refused | None:
        return next((failure.refusal for failure in self.failures.values() if failure.refusal), None)

    def _error(self) -> Error:
        refusal = self._refusal()
        if refusal and self.has_failed_everywhere and not any(failure.is_real for failure in self.failures.values()):
            return refusal
        return self._proxies.unavailable(self.failures)
