"""Ties the sessions of one secret to connections on Unix sockets, so that they end with the process."""

from __future__ import annotations

from functools import partial

from ._answers import TIE, Request
from ._attempt import Attempt
from ._errors import Failure, Refused
from ._io import BLOCKING, GLANCE, Signal, jitter, now, run
from ._proxies import Proxies
from ._routes import Route
from ._runtime import WARNING, log, spawn
from ._session import Session


class Tie:
    """A tie is never closed for being late, so every proxy on a Unix socket gets one, and the first counts."""

    def __init__(self, proxies: Proxies, sessions: dict[int | None, Session]) -> None:
        self._proxies = proxies
        self._sessions = sessions
        self._routes = [url.routes[0] for url in proxies.routes.urls if url.endpoint.scheme == "unix"]
        self._unstarted = self._routes.copy()
        self._refusing: set[Route] = set()
        self._made = Signal()

    def cover(self, session: Session) -> None:
        """The session becomes ready when it is tied."""
        self._made.listen(session.ready.set)
        while self._unstarted:
            try:
                route = self._unstarted.pop()
            except IndexError:
                return
            spawn("tie", partial(self._stay_tied, route))

    def _is_needed(self) -> bool:
        return any(session.may_be_relied_on for session in self._sessions.copy().values())

    def _stay_tied(self, route: Route) -> None:
        failed = 0
        while self._is_needed():
            usable = [session for session in self._sessions.copy().values() if session.handle and session.remaining()]
            if usable and now() >= route.url.pause[1]:
                # The proxy renews the session that is named, so a dead shard must not be asked each time.
                session = usable[failed % len(usable)]
                request = Request(TIE, {"session": session.handle})
                try:
                    run(self._hold(Attempt(self._proxies, route, request, False)))
                    failed = 0
                except (Refused, Failure) as error:
                    self._hear(route, session, error)
                    if (failed := failed + 1) == 5:
                        log(WARNING, "cannot tie the session at %s, retrying: %s", route, error)
            run(BLOCKING.wait(Signal(), now() + jitter(min(0.02 * 2 ** min(failed, 5), 0.5) if usable else 0.5)))

    def _hear(self, route: Route, session: Session, error: Refused | Failure) -> None:
        if isinstance(error, Failure):
            self._proxies.routes.fail(route, error)
        if refusal := error if isinstance(error, Refused) else error.refusal:
            session.hear(refusal)
            self._refusing.add(route)
            if not self._made.is_set and self._refusing.issuperset(self._routes):
                session.fail(refusal)

    async def _hold(self, attempt: Attempt) -> None:
        """To close the connection frees all locks of the secret, so it stays open while any may be relied on."""
        try:
            is_tied = attempt.advance()
            while (connection := attempt.connection) and not connection.exchange.done and self._is_needed():
                await BLOCKING.wait(Signal(), now() + GLANCE, [connection.interest])
                if is_tied:
                    connection.read()
                elif is_tied := attempt.advance():
                    self._made.set()
        finally:
            attempt.close()
