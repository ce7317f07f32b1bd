"""The spans and histograms of docs/clients/tracing.md.

OpenTelemetry is never imported here, because a program that has configured a provider has imported the API already.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, TypeVar

from ._errors import Busy
from ._io import NEVER, now
from ._records import Fence, Json
from ._runtime import INFO, log, raise_if_foreign, run_aside
from ._session import Ticket

T = TypeVar("T")

WAIT, HOLD = "palisade.wait", "palisade.hold"
BUCKETS = (0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 1800)


def _harmless(call: Callable[[], T]) -> T | None:
    try:
        return call()
    except Exception as error:
        log(INFO, "cannot record telemetry: %r", error)
        return None


def _is_configured(provider: object) -> bool:
    """The providers that the API itself defines record nothing."""
    return not type(provider).__module__.startswith(("builtins", "opentelemetry.trace", "opentelemetry.metrics"))


@lru_cache(maxsize=1)
def _instruments_of(tracers: Any, meters: Any) -> Json:
    """The tracer, and the histogram of each span, as far as they are configured."""
    instruments = {"tracer": _harmless(lambda: tracers.get_tracer("palisade"))} if _is_configured(tracers) else {}
    for name in (WAIT, HOLD) if _is_configured(meters) else ():
        instruments[name] = _harmless(partial(_histogram, meters, f"{name}.duration"))
    return instruments


def _histogram(meters: Any, name: str) -> Any:
    return meters.get_meter("palisade").create_histogram(name, unit="s", explicit_bucket_boundaries_advisory=BUCKETS)


def begin_trace(kind: str, key: str, is_pool: bool = False) -> Trace | None:
    trace, metrics = sys.modules.get("opentelemetry.trace"), sys.modules.get("opentelemetry.metrics")
    try:
        instruments = _instruments_of(trace and trace.get_tracer_provider(), metrics and metrics.get_meter_provider())
    except Exception as error:
        # Another thread may be in the middle of importing the API.
        raise_if_foreign(error)
        return None
    return Trace(instruments, kind, key, is_pool) if instruments else None


class Trace:
    """The wait of one claim, and then its hold. Any thread may end either, and only the first end counts."""

    def __init__(self, instruments: Json, kind: str, key: str, is_pool: bool) -> None:
        # Begins with the first holder that the wait has met. Callers that queue together share this list.
        self.met: list[Json] = []
        self._instruments, self._kind, self._key, self._is_pool = instruments, kind, key, is_pool
        self._pid = os.getpid()
        self._ticket: Ticket | None = None
        # The open span, and when it began by `now` and by the calendar.
        self._open: dict[str, tuple[Any, float, int]] = {}
        span = self._start(WAIT, {})
        self.is_recording = span is not None and bool(_harmless(span.is_recording))

    def _start(self, name: str, attributes: Json) -> Any:
        tracer, began, date = self._instruments.get("tracer"), now(), time.time_ns()
        attributes = {"palisade.key": self._key, "palisade.kind": self._kind, **attributes}
        span = tracer and _harmless(lambda: tracer.start_span(name, attributes=attributes, start_time=date))
        self._open[name] = (span, began, date)
        return span

    def fail(self, error: BaseException) -> None:
        self.end_wait("busy" if isinstance(error, Busy) else "error" if isinstance(error, Exception) else "canceled")

    def end_wait(self, outcome: str) -> None:
        attributes: Json = {}
        for holder in self.met[:1]:
            attributes["palisade.holder.epoch"] = epoch = int(holder["epoch"])
            if holder.get("owner"):
                attributes["palisade.holder.owner"] = holder["owner"]
            if not (holder["shared"] or self._is_pool):
                attributes["palisade.holder.fence"] = f"{self._key}@{epoch}/{epoch}"
        self._end(WAIT, outcome, attributes, NEVER)

    def grant(self, ticket: Ticket, grant: Json) -> None:
        self.end_wait("granted")
        if fence := _harmless(lambda: Fence(grant["fence"])):
            text = f"{fence.key}@{fence.epoch}/{fence.barrier}"
            self._ticket = ticket
            self._start(HOLD, {"palisade.fence": text, "palisade.epoch": fence.epoch})
            ticket.lost.listen(self._end_if_lost)
            # A close or an exit ends a hold that is never released.
            ticket.session.ended.listen(self.end)

    def _end_if_lost(self) -> None:
        if self._ticket and self._ticket.loss:
            self.end()

    def end(self, at: float = NEVER, is_lost: bool = False) -> None:
        if ticket := self._ticket:
            ticket.session.ended.forget(self.end)
            self._end(HOLD, "lost" if is_lost or ticket.loss else "released", {}, at)
        else:
            self.end_wait("canceled")

    def _end(self, name: str, outcome: str, attributes: Json, at: float) -> None:
        # The spans that a forked child has inherited are its parent's to end.
        if not (opened := self._open.pop(name, None)) or self._pid != os.getpid():
            return
        span, began, date = opened
        seconds, labels = max(min(at, now()) - began, 0.0), {"palisade.kind": self._kind, "palisade.outcome": outcome}

        def end_span() -> None:
            span.set_attributes({**attributes, **labels})
            if outcome in ("error", "lost"):
                span.set_status(sys.modules["opentelemetry.trace"].StatusCode.ERROR)
            span.end(date + int(seconds * 1e9))

        # An exporter may block, and must not hold up a renewal.
        if histogram := self._instruments.get(name):
            run_aside(lambda: _harmless(lambda: histogram.record(seconds, labels)))
        if span is not None:
            run_aside(lambda: _harmless(end_span))
