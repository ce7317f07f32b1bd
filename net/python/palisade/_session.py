"""A session, its parts and its tickets: the lease, the thread that renews it, and the clearing up after callers."""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from ._connection import Connection, Dialer
from ._errors import Error, Refused, Unavailable
from ._io import BLOCKING, GLANCE, NEVER, Io, Signal, Worker, jitter, log, now, run, spawn
from ._proxies import ANSWER_TIME, Pool, Proxies, answer_of, unavailable
from ._records import Json
from ._settings import Settings

# How many requests of an event loop are under way at a time, waits aside.
CALLS = 32
# Of so many keys a session remembers the shards.
KEYS_KEPT = 10_000
_FREES = ("/v1/release", "/v1/keys/delete", "/v1/jobs/finish")

FORCED = "an operator has released it by force"
FORKED = "it belongs to the process that this one was forked from"
CLOSED = "the client was closed"


class Part:
    """What a session is in one shard. Each part numbers its own tickets."""

    def __init__(self) -> None:
        self.handle = ""
        self.id = ""
        self.last_ticket = 0
        self.is_usable = False
        # The end of the last try to make it usable, and why that has failed.
        self.tried: Signal | None = None
        self.error: Error | None = None


class Ticket:
    """A claim, an ephemeral key or a write, from before it is sent until the cluster has finished it."""

    __slots__ = (
        "__weakref__",
        "deletes",
        "deletion",
        "given_up",
        "loss",
        "lost",
        "number",
        "part",
        "session",
        "writes",
    )

    def __init__(self, session: Session, deletes: str | None = None) -> None:
        self.session = session
        # Until it is drawn it has no number, and nothing was sent under it.
        self.part = session.home
        self.number = 0
        self.given_up = False
        self.loss = ""
        self.lost = Signal()
        self.writes: set[Ticket] = set()
        self.deletes = deletes
        self.deletion: Ticket | None = None

    @property
    def is_open(self) -> bool:
        return self in self.session.tickets

    def remaining(self) -> float:
        left = self.session.remaining()
        return 0.0 if self.given_up or self.loss else left

    def why_lost(self) -> str:
        if self.session.remaining() == 0 and not self.given_up:
            return self.loss or self.session.end_reason or FORKED
        return self.loss

    def lose(self, why: str) -> None:
        if not self.given_up:
            self.loss = self.loss or why
            self.lost.set()

    def finish(self) -> None:
        self.session.tickets.discard(self)

    def abandon(self) -> None:
        """Leaves the withdrawal to a thread, for a caller that cannot wait."""
        self.given_up = True
        if not self.number:
            self.finish()
        elif self.is_open and self.session.remaining():
            self.session.sweeper.add(self._sweep)

    def _sweep(self) -> None:
        while self.is_open and self.session.remaining():
            try:
                run(self.withdraw(BLOCKING, NEVER))
            except Error:
                run(BLOCKING.wait(self.session.ended, now() + jitter(1.0)))

    async def withdraw(self, io: Io, patience: float, limit: float = NEVER) -> str:
        """Gives up whatever the ticket holds or may yet get, and returns the outcome."""
        self.given_up = True
        if not self.number:
            self.finish()
            return "cancelled"
        if self.deletes is not None:
            await self.settle(io, patience, limit)
        if not self.session.remaining():
            raise self.session.failure()
        outcome = str((await self.send(io, "/v1/release", {}, patience, limit)).get("outcome"))
        # A put whose outcome is no longer known may have been done.
        if self.deletes is not None and outcome in ("done", "unknown"):
            await self._delete(io, patience, limit)
        self.finish()
        return outcome

    async def _delete(self, io: Io, patience: float, limit: float) -> None:
        self.deletion = deletion = self.deletion or self.session.draw(Ticket(self.session), self.part)
        try:
            await deletion.send(io, "/v1/keys/delete", {"key": self.deletes}, patience, limit)
        except Refused as error:
            if error.code not in ("owned_by_other", "ticket_finished", "not_allowed"):
                raise
            await deletion.withdraw(io, patience, limit)
        deletion.finish()

    async def settle(self, io: Io, patience: float, limit: float = NEVER) -> None:
        """Withdraws the writes under this ticket that were left unanswered, so that none lands after a later one."""
        for write in self.writes.copy():
            if write.is_open and (write.given_up or self.given_up):
                await write.withdraw(io, patience, limit)
            if not write.is_open:
                self.writes.discard(write)

    async def send(self, io: Io, path: str, fields: Json, patience: float, limit: float = NEVER) -> Json:
        async with io.turn("frees" if path in _FREES else "calls", CALLS, limit):
            return await self.poll(io, path, fields, patience, limit, 0.0)

    async def poll(self, io: Io, path: str, fields: Json, patience: float, limit: float, wait: float) -> Json:
        if io.is_full("frees", CALLS) and path not in _FREES:
            # What frees a key goes before what asks for one, or a crowd of tasks would fill the session.
            async with io.turn("frees", CALLS, limit):
                pass
        session = self.session
        body = {"session": self.part.handle, "ticket": self.number, **fields}
        try:
            return await session.pool.call(io, path, body, session.ended, patience, limit, wait + ANSWER_TIME)
        except Refused as error:
            session.hear(error)
            raise


class Session:
    """Its thread opens it and then renews it. Nothing else runs there, and the connection is its own.

    It begins in the shard of the key `near`, and gets a part in each further shard that it uses. All have one lease.
    """

    def __init__(
        self, settings: Settings, proxies: Proxies, pool: Pool, is_wanted: Callable[[], object], near: str
    ) -> None:
        self.pool = pool
        self.home = Part()
        self.tickets: set[Ticket] = set()
        self.ready = Signal()
        self.ended = Signal()
        self.end_reason = ""
        # Whether it merely ran out, so that those who wait may go on in a new session.
        self.has_lapsed = False
        self.sweeper = Worker("sweeper")
        self._settings = settings
        self._proxies = proxies
        self._own = Pool(proxies)
        self._is_wanted = is_wanted
        self._pid = os.getpid()
        owner = settings.owner or f"{socket.gethostname()}:{self._pid}"
        self._opening = {"secret": os.urandom(16).hex(), "ttl_ms": round(settings.ttl * 1000), "owner": owner}
        self._near = near
        # By their shards. There are none if the cluster has only one.
        self._parts: dict[int, Part] = {}
        self._shards: dict[str, int] = {}
        self._drawing = threading.RLock()
        self._ttl = settings.ttl
        self._renewed = now()
        self._failures: dict[Dialer, OSError] = {}
        self._error: Error | None = None

    def start(self) -> None:
        if not spawn("keeper", lambda: run(self._keep())):
            # The interpreter is ending. One lease is still good for a handler of `atexit`.
            run(self._open())
            self.ready.set()

    def draw(self, ticket: Ticket, part: Part) -> Ticket:
        with self._drawing:
            ticket.part = part
            ticket.number = part.last_ticket = part.last_ticket + 1
            self.tickets.add(ticket)
        return ticket

    async def part_for(self, io: Io, key: str, patience: float) -> Part:
        """The part of this session, which is ready, that takes the key."""
        if not self._parts:
            return self.home
        if (shard := self._shards.get(key)) is None:
            async with io.turn("calls", CALLS, NEVER):
                shard = (await self._call(io, "/v1/keys/shard", {"key": key}, patience))["shard"]
            if len(self._shards) >= KEYS_KEPT:
                self._shards.clear()
            self._shards[key] = shard
        part = self._parts.setdefault(shard, Part())
        if part.is_usable:
            return part
        if (tried := part.tried) is None or tried.is_set:
            tried = Signal()
            # It goes on without its caller: a part that was opened and then expired could never be opened again.
            if not spawn("part", partial(self._join, part, key, tried, NEVER)):
                self._join(part, key, tried, patience)
            part.tried = tried
        await io.wait(tried, max(patience, now() + GLANCE))
        if part.is_usable:
            return part
        if tried.is_set and part.error:
            import copy

            raise copy.copy(part.error)
        raise Unavailable(f"no answer from shard {shard}, which has {key!r}")

    def _join(self, part: Part, key: str, tried: Signal, patience: float) -> None:
        try:
            if not part.handle:
                opened = run(self._call(BLOCKING, "/v1/sessions/open", {**self._opening, "key": key}, patience))
                part.id, part.handle = opened["session_id"], opened["session"]
            # Each renewal names it from now on. This one makes it outlast the lease that those before have given.
            run(self._call(BLOCKING, "/v1/sessions/renew", self._whole(), patience))
            part.is_usable = True
        except Error as error:
            part.error = error
            if isinstance(error, Refused):
                self.hear(error)
        finally:
            tried.set()

    async def _call(self, io: Io, path: str, body: Json, patience: float) -> Json:
        return await self.pool.call(io, path, body, self.ended, patience, NEVER, ANSWER_TIME)

    def _further(self) -> list[Part]:
        return [part for part in self._parts.copy().values() if part.handle and part is not self.home]

    def _whole(self) -> Json:
        parts = [part.handle for part in self._further()]
        return {"session": self.home.handle, "parts": parts} if parts else {"session": self.home.handle}

    def _deadline(self) -> float:
        return self._renewed + self._ttl - min(self._ttl / 10, 1.0)

    def remaining(self) -> float:
        """For how long the session may be believed. Once this was 0, it stays so."""
        if self.end_reason or self._pid != os.getpid():
            return 0.0
        left = self._deadline() - now()
        if left > 0:
            return left
        cause = self._error or (unavailable(self._failures) if self._failures else "this process did not run")
        self.end(f"its session was not renewed within the TTL of {self._ttl:g} s: {cause}", has_lapsed=True)
        return 0.0

    def end(self, why: str, has_lapsed: bool = False) -> None:
        if not self.end_reason:
            self.has_lapsed, self.end_reason = has_lapsed, why
        for ticket in self.tickets.copy():
            ticket.lose(self.end_reason)
        self.ended.set()
        self.ready.set()

    def hear(self, error: Refused) -> None:
        if error.code == "session_ended":
            cause = error.problem.get("cause")
            self.end(f"its session has ended ({cause})", has_lapsed=cause in ("expired", "unknown"))
        elif error.code == "cluster_reset":
            self.end("the cluster was restored or replaced")

    async def until_ready(self, io: Io, until: float) -> bool:
        """Says whether the session can be used. Each proxy gets its chance, whatever `until` is."""
        while not self.ready.is_set and self.remaining():
            if now() >= until and (self.home.handle or len(self._failures) == len(self._proxies.dialers)):
                return False
            await io.wait(self.ready, min(now() + GLANCE, max(until, now() + 0.05)))
        return self.remaining() > 0

    def failure(self) -> Error:
        """Why the session did not become ready."""
        if self._error is not None:
            import copy

            return copy.copy(self._error)
        if self.home.handle:
            return Unavailable(self.end_reason or "no proxy on a Unix socket has tied the session")
        return unavailable(self._failures)

    async def close(self, io: Io, limit: float) -> None:
        """Belief ends first. What the cluster does not hear of, the TTL frees."""
        was_alive = self.remaining() > 0
        self.end(CLOSED)
        if was_alive and self.home.handle:
            await self._say_closed(io, limit)

    async def _say_closed(self, io: Io, limit: float) -> None:
        allow = (limit - now()) / len(self._proxies.dialers)
        try:
            await self.pool.call(io, "/v1/sessions/close", self._whole(), Signal(), limit, limit, allow)
        except Error as error:
            log().info("the session is left to expire: %s", error)

    async def _keep(self) -> None:
        try:
            if await self._open():
                # An open that took long has used up much of its lease.
                if now() >= self._renewed + self._ttl / 3:
                    await self._renew()
                self._tie_or_begin()
            while left := self.remaining():
                due = self._renewed + self._ttl / 3
                if not self.tickets and not self._is_wanted():
                    await self.close(BLOCKING, now() + ANSWER_TIME)
                elif now() < due:
                    await BLOCKING.wait(self.ended, min(due, now() + min(left, GLANCE)))
                else:
                    await self._renew()
        finally:
            self.end("the thread that renews its session has failed")
            self._own.close()

    async def _ask(self, path: str, body: Callable[[], Json]) -> tuple[float, Json]:
        """Returns when the request that was answered was sent. It names all parts that there were by then."""

        async def attempt(dialer: Dialer) -> tuple[float, Json]:
            sent = now()
            left = self._deadline() - sent
            return sent, await self._own.ask(BLOCKING, dialer, path, body(), sent + min(max(left / 3, 0.05), left, 3.0))

        answered = await self._proxies.persist(BLOCKING, attempt, self.ended, NEVER, self._deadline(), self._failures)
        self._failures, self._error = {}, None
        return answered

    async def _open(self) -> bool:
        try:
            _, answer = await self._ask("/v1/sessions/open", lambda: {**self._opening, "near": self._near})
        except Error as error:
            if self.remaining():
                self._error = error
                self.end(str(error))
            return False
        self._ttl = min(self._ttl, answer["ttl_ms"] / 1000)
        self.home.handle, self.home.is_usable = answer["session"], True
        if (shard := answer.get("shard")) is not None:
            self._parts[shard] = self.home
        if self.end_reason == CLOSED:
            await self._say_closed(BLOCKING, now() + ANSWER_TIME)
        return self.remaining() > 0

    async def _renew(self) -> None:
        try:
            sent, answer = await self._ask("/v1/sessions/renew", self._whole)
        except Error as error:
            # A token that is refused now may be replaced while the lease lasts.
            self._error = error
            if isinstance(error, Refused):
                self.hear(error)
            await BLOCKING.wait(self.ended, now() + min(jitter(0.5), self.remaining() / 3 + 0.005))
            return
        self._lose(self.home, answer.get("lost_tickets"))
        lost = {of_part["session_id"]: of_part["tickets"] for of_part in answer.get("lost") or ()}
        for part in self._further():
            self._lose(part, lost.get(part.id))
        if self.remaining():
            self._renewed = sent

    def _lose(self, part: Part, numbers: list[int] | None) -> None:
        if not numbers:
            return
        known = {ticket.number: ticket for ticket in self.tickets.copy() if ticket.part is part}
        for number in numbers:
            if (ticket := known.get(number)) is None:
                # One that is finished here is named until it is released once more.
                ticket = Ticket(self)
                ticket.part, ticket.number = part, number
                self.tickets.add(ticket)
            ticket.lose(FORCED)
            ticket.abandon()

    def _tie_or_begin(self) -> None:
        """A tie is never closed for being late, so every proxy on a Unix socket gets one, and the first counts."""
        if not self._settings.tied:
            self.ready.set()
            return
        for dialer in self._proxies.dialers:
            if dialer.endpoint.scheme == "unix":
                spawn("tie", partial(self._stay_tied, dialer))

    def _stay_tied(self, dialer: Dialer) -> None:
        backoff = 0.02
        while self.remaining():
            try:
                with suppress(OSError):
                    run(self._tie(run(dialer.connect(BLOCKING, now() + ANSWER_TIME)), dialer))
                    backoff = 0.02
            except Refused as error:
                self.hear(error)
                if not self.ready.is_set:
                    self._error = error
                    run(self.close(BLOCKING, now() + ANSWER_TIME))
            run(BLOCKING.wait(self.ended, now() + jitter(backoff)))
            backoff = min(backoff * 2, 0.5)

    async def _tie(self, connection: Connection, dialer: Dialer) -> None:
        request = dialer.request("/v1/sessions/tie", {"session": self.home.handle})
        await connection.send(BLOCKING, request, now() + ANSWER_TIME)
        response, body = connection.response, b""
        # To close it would free the locks of a lost session early, while their work may still be stopping.
        while not response.done and self.end_reason != CLOSED and now() < self._renewed + 2 * self._ttl + ANSWER_TIME:
            with suppress(TimeoutError):
                body = (body + await connection.read(BLOCKING, now() + ANSWER_TIME))[:65536]
            if response.status == 200:
                self.ready.set()
        if response.done and response.status != 200:
            answer_of(response.status, body)
