"""A watch that goes on at another proxy when its stream breaks."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable
from typing import Protocol, TypeVar

from ._answers import CHANGE, WATCH, Request, error_of, is_problem, parse
from ._attempt import Attempt
from ._connection import Connection
from ._core import Core
from ._errors import Failure, Malformed, Refused, Unavailable
from ._events import EventStream, Message
from ._io import Io, Signal, jitter, now
from ._proxies import Race, Terms
from ._records import Event, Json, value_of
from ._runtime import INFO, log

# Three times the pause between a proxy's signs of life.
SILENCE = 15.0
# Far more changes than one revision makes.
REPEATS_MAX = 1_000_000
OF_KEYS = ("ephemeral", "lasting")


T_co = TypeVar("T_co", covariant=True)


class Source(Protocol[T_co]):
    @property
    def is_closed(self) -> bool: ...

    async def next(self, io: Io) -> T_co | None: ...

    def close(self) -> None: ...


class Stream:
    def __init__(self, core: Callable[[], Core], key: str | None, prefix: str | None, cursor: str | None) -> None:
        if (key is None) == (prefix is None):
            raise ValueError('a watch needs either a key or a prefix; hint: use prefix="" to watch all keys')
        self.events: deque[Event] = deque()
        self._core = core
        # The watch stays with its cluster when a test's fixture redirects the client.
        self._own_core: Core | None = None
        self._selector = {"key": key, "prefix": prefix}
        self._cursor = cursor
        self._is_listing = False
        # Changes of one revision share a cursor, so those since the last one come again after a break.
        self._since_cursor: set[int] = set()
        self._closed = Signal()
        self._link: tuple[Attempt, Connection, EventStream] | None = None
        self._heard_at = 0.0
        self._pid = os.getpid()
        self._backoff = 0.0
        # It is raised after the events that came before it.
        self._refusal: Refused | None = None

    @property
    def is_closed(self) -> bool:
        return self._closed.is_set

    def close(self) -> None:
        self._closed.set()
        if (link := self._link) and self._pid == os.getpid():
            link[1].interrupt()
        self._link = None

    async def next(self, io: Io) -> Event | None:
        """Returns None once the watch or its client is closed."""
        if not self.events:
            if not (core := self._own_core) or core.pid != os.getpid():
                core = self._own_core = self._core()
            try:
                core.stopping.listen(self.close)
                while not self.events and not self._closed.is_set:
                    await self._advance(core, io)
            finally:
                core.stopping.forget(self.close)
        return None if self._closed.is_set else self.events.popleft()

    async def _advance(self, core: Core, io: Io) -> None:
        if refusal := self._refusal:
            self._refusal = None
            raise refusal
        link = self._link if self._pid == core.pid else None
        try:
            if link is None:
                link = await self._connect(core, io)
                body = bytes(link[0].body)
            else:
                await io.wait(self._closed, self._heard_at + SILENCE, [link[1].interest])
                # If an interrupt comes between reading and parsing, the stream begins again at the cursor.
                self._link = None
                body = link[1].read()
            self._take(core, link, body)
            self._link = None if self._closed.is_set else link
        except Failure as failure:
            if link and not self._closed.is_set:
                core.proxies.routes.fail(link[0].route, failure)
                log(INFO, "the watch at %s was interrupted, resuming: %s", link[0].route, str(failure))
        except Unavailable:
            if not self._closed.is_set:
                raise
        except Refused as error:
            if error.code == "cluster_reset":
                self._cursor = None
            elif self.events:
                self._refusal = error
            else:
                raise

    async def _connect(self, core: Core, io: Io) -> tuple[Attempt, Connection, EventStream]:
        pause, self._backoff = jitter(self._backoff), min(self._backoff * 2 + 0.02, 1.0)
        await io.wait(self._closed, now() + pause)
        request = Request(WATCH, {**self._selector, "cursor": self._cursor})
        attempt = await self._new_race(core, request).finish(io)
        assert attempt.connection is not None
        self._pid, self._heard_at = core.pid, now()
        return attempt, attempt.connection, EventStream()

    def _new_race(self, core: Core, request: Request) -> Race:
        return Race(core.proxies, request, Terms(self._closed, core.patience(), is_wait=True))

    def _take(self, core: Core, link: tuple[Attempt, Connection, EventStream], body: bytes) -> None:
        attempt, connection, parser = link
        if body:
            # The client may have moved to another cluster since the stream began.
            core.proxies.cluster.admit(attempt.route.url, attempt.cluster)
            self._heard_at = now()
        for message in parser.feed(body):
            self._hear(message)
        if connection.exchange.done:
            raise Failure("the proxy ended the watch")
        if now() >= self._heard_at + SILENCE:
            raise Failure("the watch was silent for too long")

    def _hear(self, message: Message) -> None:
        event = event_of(message)
        if event is None:
            # A resumed stream reports progress before it repeats the changes of an unfinished revision.
            if self._since_cursor:
                return
        elif event.kind == "listing":
            self._is_listing, self._cursor = True, None
            self._since_cursor.clear()
            self.events.append(event)
        elif event.kind == "listed":
            self._is_listing = False
            self.events.append(event)
        elif self._is_listing:
            self.events.append(event._replace(cursor=None) if event.cursor else event)
        else:
            if (digest := hash((repr(event[:-1]), event.coalesced))) not in self._since_cursor:
                self.events.append(event)
            if len(self._since_cursor) < REPEATS_MAX:
                self._since_cursor.add(digest)
        if message.id and not self._is_listing:
            self._cursor, self._backoff = message.id, 0.0
            self._since_cursor.clear()


def event_of(message: Message) -> Event | None:
    """Returns None for a message that the application does not see. Raises the error that ends a stream."""
    if (data := parse(message.data)) is None:
        raise Malformed("an event is not valid JSON")
    if message.event == "error":
        raise error_of(data, Request(WATCH, {})) if is_problem(data) else Malformed("an error event is malformed")
    if message.event == "listing":
        return Event("listing", cause=data.get("why"))
    if message.event == "listed":
        return Event("listed", cursor=message.id)
    if message.event not in ("row", "change"):
        return None
    if not CHANGE.fits(data):
        raise Malformed("a change event is malformed")
    return Event(
        kind="row" if message.event == "row" else "change",
        what=data["what"],
        space=data["space"],
        key=data["key"],
        value=value_of(data),
        epoch=_number(data, "epoch"),
        revision=int(data["revision"]),
        owner=data.get("owner"),
        session_id=data.get("session_id"),
        cause=data.get("cause"),
        cursor=message.id,
    )._with(
        modified=_number(data, "modified") or (int(data["revision"]) if data["what"] == "put" else 0),
        created=_number(data, "created"),
        barrier=_number(data, "barrier"),
        ending=bool(data.get("ending")),
        coalesced=bool(data.get("coalesced")),
    )


def _number(data: Json, name: str) -> int | None:
    return None if data.get(name) is None else int(data[name])


class WholeRevisions(Stream):
    """Holds changes back until their revision is complete."""

    def __init__(self, core: Callable[[], Core], prefix: str) -> None:
        super().__init__(core, None, prefix, None)
        self._unfinished: list[Message] = []

    async def _connect(self, core: Core, io: Io) -> tuple[Attempt, Connection, EventStream]:
        # The new stream repeats these changes, but the cursor of another shard's change can come first.
        self._unfinished = []
        return await super()._connect(core, io)

    def _hear(self, message: Message) -> None:
        if message.event == "listing":
            self._unfinished = []
        if message.event == "change" and not self._is_listing:
            self._unfinished.append(message)
            if message.id:
                changes, self._unfinished = self._unfinished, []
                for change in changes:
                    super()._hear(change)
        else:
            super()._hear(message)
