"""Tells a registration that its key is absent, which a renewal would report only later."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from ._answers import Request
from ._core import Core
from ._errors import Failure, Refused, Unavailable
from ._io import BLOCKING, jitter, now, run
from ._proxies import Race, Terms
from ._routes import Route
from ._runtime import spawn
from ._watch import OF_KEYS, Stream

# Each watch is a connection and a thread.
WATCHES_MAX = 16


class _QuietRace(Race):
    """No call depends on this request, so its failures concern neither the routes nor the log."""

    def _note(self, route: Route, failure: Failure) -> None:
        self._round.add(route)
        self.failures[route] = failure
        self._failed += 1

    def _note_given_up(self, path: str) -> None:
        pass


class Vacancy(Stream):
    def __init__(self, core: Core, key: str) -> None:
        super().__init__(lambda: core, key, None, None)

    def _new_race(self, core: Core, request: Request) -> Race:
        return _QuietRace(core.proxies, request, Terms(self._closed, now()))

    def start(self, on_absent: Callable[[], Awaitable[None]]) -> None:
        core = self._core()
        with core.mutex:
            core.vacancies = [other for other in core.vacancies if not other.is_closed]
            if len(core.vacancies) >= WATCHES_MAX:
                return
            core.vacancies.append(self)
        spawn("vacancy", lambda: run(self._report(on_absent)))

    async def _report(self, on_absent: Callable[[], Awaitable[None]]) -> None:
        is_present, pause = True, 0.0
        while not self.is_closed:
            try:
                while event := await self.next(BLOCKING):
                    if event.kind == "listing" or event.space in OF_KEYS:
                        is_present, pause = event.what in ("stands", "put"), 0.0
                    if not is_present and event.kind in ("listed", "change"):
                        await on_absent()
            except Unavailable:
                pause = min(pause * 2 + 0.1, self._core().settings.ttl / 3)
                await BLOCKING.wait(self._closed, now() + jitter(pause))
            except Refused:
                self.close()
