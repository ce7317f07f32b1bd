"""Takes a list of keys from the start of a watch, which shows one moment of each shard however long the list is."""

from __future__ import annotations

from ._answers import WATCH, Request
from ._attempt import Attempt
from ._core import Core
from ._errors import Failure, Refused, Unavailable, Unusable, quoted
from ._events import EventStream
from ._io import GLANCE, Io, jitter, now
from ._proxies import ANSWER_TIME, Race
from ._records import Consistency, Event, Item
from ._runtime import WARNING, log
from ._watch import OF_KEYS, event_of


class Listing:
    def __init__(self, core: Core, prefix: str, consistency: Consistency) -> None:
        self._core = core
        self._prefix = prefix
        level = {} if consistency == "stale" else {"consistency": "linearizable"}
        self._request = Request(WATCH, {"prefix": prefix or "", **level})
        self._terms = core.read_terms()
        # Only a listing that gets further than all earlier ones extends the time limit.
        self._most_rows = 0

    async def read(self, io: Io) -> list[Item] | None:
        """Returns None if the watch is refused."""
        while True:
            # The race tries each route once, because a refusal by a gateway looks like an outage to it.
            race = Race(self._core.proxies, self._request, self._terms._replace(patience=now()))
            try:
                if (items := await self._try(io, race)) is not None:
                    return items
                refusal: Exception | None = next(filter(_is_refusal, race.failures.values()), None)
            except Refused as error:
                if error.code == "other_cluster":
                    raise
                refusal = None if error.code == "cluster_reset" else error
            self._core.check_open()
            if refusal:
                problem = "the list of %s may not be of one moment, because a watch was refused: %s"
                log(WARNING, problem, quoted(self._prefix), str(refusal))
                return None
            if now() >= self._terms.patience:
                raise self._core.proxies.unavailable(race.failures)
            await io.wait(self._terms.stop, min(now() + jitter(0.2), self._terms.limit))

    async def _try(self, io: Io, race: Race) -> list[Item] | None:
        try:
            attempt = await race.finish(io)
        except Unavailable:
            return None
        race.failures.clear()
        try:
            return await self._until_listed(io, attempt)
        except Failure as failure:
            race.fail(attempt, failure)
            return None
        finally:
            attempt.close()

    async def _until_listed(self, io: Io, attempt: Attempt) -> list[Item]:
        connection, parser, body = attempt.connection, EventStream(), bytes(attempt.body)
        assert connection is not None
        items: dict[str, Item] = {}
        rows, heard_at = 0, now()
        while True:
            for event in filter(None, map(event_of, parser.feed(body))):
                if event.kind == "listed":
                    return [items[key] for key in sorted(items)]
                if event.kind == "listing":
                    items, rows = {}, 0
                elif event.space in OF_KEYS:
                    _apply(event, items)
                rows += event.kind == "row"
            if rows > self._most_rows:
                self._most_rows, self._terms, heard_at = rows, self._core.read_terms(), now()
            until = min(max(self._terms.patience, heard_at + ANSWER_TIME), self._terms.limit)
            if connection.exchange.done or now() >= until:
                raise Failure("the proxy did not complete the list")
            await io.wait(self._terms.stop, min(until, now() + GLANCE), [connection.interest])
            self._core.check_open()
            body = connection.read()


def _is_refusal(failure: Failure) -> bool:
    return isinstance(failure, Unusable) or failure.status in (400, 429, 501)


def _apply(event: Event, items: dict[str, Item]) -> None:
    if event.what in ("stands", "put"):
        revisions, lasting = (event.modified, event.created or 0), event.space == "lasting"
        item = Item(
            event.key, event.value or "", *revisions, lasting, event.owner, None if lasting else event.session_id
        )
        items[event.key] = item._with(ending=event.ending)
    else:
        items.pop(event.key, None)
