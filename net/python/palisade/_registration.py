"""A registration, which belongs to the client and outlasts its sessions."""

from __future__ import annotations

import copy
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Literal

from ._answers import PUT, RELEASE
from ._claim import Claim
from ._core import Core
from ._errors import Busy, Error, NotAllowed, Refused, in_doubt, quoted
from ._io import BLOCKING, NEVER, Io, Signal, jitter, now, run
from ._lanes import Call
from ._proxies import ANSWER_TIME, Terms
from ._records import Json
from ._runtime import INFO, WARNING, Worker, log
from ._session import CLOSED, FORCED, FORKED, Session, Ticket
from ._vacancy import Vacancy

DELETE = "/v1/keys/delete"
# The longest pause after an attempt that has ended with its session.
PAUSE = 0.2


class _Entry(Ticket):
    """The key in one session. Its withdrawal ends the puts first, so that none of them lands after the deletion."""

    def __init__(self, session: Session, key: str) -> None:
        super().__init__(session)
        self.key = key
        self.puts: set[Ticket] = set()
        self._deletion: Ticket | None = None
        # It counts as sent. A real number that is never used would take up capacity in the cluster.
        self.number, self.outlasts_lease = -1, True

    def _withdraw_in_background(self) -> None:
        self.session.sweeper.add(self._sweep)

    def late_calls(self, terms: Terms) -> Iterator[Call]:
        yield from [put.call(RELEASE, {}, terms) for put in self.puts.copy()]
        yield self.session.draw(Ticket(self.session)).call(DELETE, {"key": self.key}, terms)

    async def withdraw(self, io: Io, terms: Terms) -> str:
        self.given_up = True
        for put in self.puts.copy():
            if put.is_open:
                await put.withdraw(io, terms)
        if not self.session.remaining():
            raise self.session.failure()
        self._deletion = deletion = self._deletion or self.session.draw(Ticket(self.session))
        try:
            await deletion.send(io, DELETE, {"key": self.key}, terms)
        except Refused as error:
            if error.code not in ("owned_by_other", "class_mismatch", "ticket_finished", "not_allowed"):
                raise
            await deletion.withdraw(io, terms)
        deletion.finish()
        self.finish()
        return "released"


class _Update:
    def __init__(self, fields: Json) -> None:
        self.fields = fields
        self.done = Signal()
        self.outcome: Error | Literal[True] | None = None

    def settle(self, outcome: Error | Literal[True]) -> None:
        self.outcome = outcome
        self.done.set()


def _is_obstacle(error: BaseException) -> bool:
    """Whether a new ticket or session would get the same error."""
    return isinstance(error, Refused) and error.status != 410 and error.code not in ("ticket_finished", "other_shard")


class Registered(Claim):
    """The caller makes the first put. One thread makes all later puts, so that they cannot overtake each other."""

    # The last acknowledged put, whose value is `fields`.
    _last: Ticket

    def __init__(self, core: Core, key: str, path: str, is_block: bool, user: Callable[[], object]) -> None:
        super().__init__(core, key, path, is_block, user)
        self._number = str(int.from_bytes(os.urandom(8), "big") % (2**63 - 1) + 1)
        # One for each session that may have the key. The last is `ticket`.
        self._entries: list[_Entry] = []
        # The values that were given since the last acknowledged put.
        self._updates: list[_Update] = []
        self._is_away = False
        self._loss = ""
        self._stopped = Signal()
        self._wake = Signal()
        self._worker = Worker("register", most=1)
        self._vacancy = Vacancy(core, key)

    @property
    def signal(self) -> Signal:
        return self._stopped

    def remaining(self) -> float:
        return self.core.settings.ttl if self.grant and not (self.is_over or self.why_lost()) else 0.0

    def why_lost(self) -> str:
        if self._loss or self.is_over or not self.grant:
            return self._loss
        return FORKED if self.core.pid != os.getpid() else CLOSED if self.core.closed.is_set else ""

    def _mark_over(self) -> None:
        self._loss = self.why_lost()
        super()._mark_over()

    async def take(self, io: Io, fields: Json, timeout: float | None) -> Json:
        self._begin(io, fields, timeout)
        self.grant = await self._insist(io, {**fields, "replace": True})
        self.core.stopping.listen(self._tell_of_close)
        # The news of a loss may have overtaken the answer.
        self._hear(self._last)
        self._vacancy.start(self._on_absent)
        return self.grant

    async def _on_absent(self) -> None:
        """A watch can lag behind the latest put, so the session decides whether the key is lost."""
        if self.remaining():
            with suppress(Error):
                await self._last.session.fetch_losses(BLOCKING, self.core.patience())
            self._resume()

    def _tell_of_close(self) -> None:
        if not self.core.is_exiting:
            self._stopped.set()

    async def _ask(self, io: Io, ticket: Ticket, fields: Json) -> Json:
        try:
            await self._put(io, ticket, fields, self._terms(self._wait_ended))
        except Refused as error:
            is_certain = not error.in_doubt and error.code != "ticket_finished"
            if is_certain and self._entries and self._entries[-1].puts == {ticket}:
                self._entries[-1].finish()
            raise
        return {"state": "granted"}

    async def _put(self, io: Io, put: Ticket, fields: Json, terms: Terms) -> None:
        try:
            while not (entry := self._enter(put)):
                await self.core.finish_deletion(io, self.key, terms)
            put.lost.listen(partial(self._hear, put))
            await self.core.shards.abandoned_writes(put.session.shard).settle(io, terms)
            await self._write(io, put, PUT, {"key": self.key, **fields, "registration": self._number}, terms)
        except BaseException:
            put.abandon()
            raise
        if self.grant:
            self._last.finish()
        self._last, self._entries = put, [entry]
        entry.puts = {put}

    def _enter(self, put: Ticket) -> _Entry | None:
        """Files a put under its session's entry. Returns None until an earlier registration has deleted the key."""
        with self.core.mutex:
            # A session may delete its own key, so two registrations of one client exclude each other here.
            if (rival := self.core.registered.get(self.key)) and rival not in self._entries:
                if not rival.given_up:
                    advice = "call update() on that registration"
                    raise Busy(f"this client has already registered {quoted(self.key)}; hint: {advice}")
                if rival.is_open and rival.session.remaining():
                    return None
            entry = self._entries[-1] if self._entries else None
            if not (entry and entry.session is put.session and entry.is_open):
                self._entries.append(entry := _Entry(put.session, self.key))
                entry.lost.listen(partial(self._hear, entry))
            entry.puts = {put, *(earlier for earlier in entry.puts if earlier.is_open or not self.grant)}
            # A release on another thread either finds the entry and the put, or is seen here.
            if self.is_over or self._loss:
                raise self._lost("it was released")
            put.session.tickets.add(entry)
            self.core.registered[self.key] = self.ticket = entry
            return entry

    def _hear(self, ticket: Ticket) -> None:
        """Is called on any thread when a put is reported lost, or a session ends."""
        if self.grant and (why := ticket.why_lost()):
            if ticket.session.was_removed:
                self._lose(ticket.session.end_reason)
            self._warn("another client has replaced or deleted the key" if why == FORCED else why)
            self._resume()

    def _warn(self, why: object) -> None:
        if self.remaining() and not self._is_away:
            self._is_away = True
            log(WARNING, "trying to register %s again: %s", quoted(self.key), why)

    def _lose(self, why: str) -> None:
        if not self.why_lost():
            self._loss = why
            log(WARNING, "lost %s: %s", quoted(self.key), why)
            self._stopped.set()
            self._remove()

    def _resume(self) -> None:
        self._wake.set()
        if self.remaining():
            self._worker.add(lambda: run(self._keep()))

    async def _keep(self) -> None:
        """Returns when the key has the latest value, or the registration has ended."""
        while self.remaining() and (self._updates or self._is_away or self._last.why_lost()):
            self._wake = wake = Signal()
            try:
                await self._put_again()
            except NotAllowed as error:
                self._lose(str(error))
            except (Error, SystemExit) as error:
                if _is_obstacle(error):
                    self._warn(error)
                    await BLOCKING.wait(wake, now() + self.core.settings.ttl / 3)
                else:
                    await BLOCKING.wait(self.core.closed, now() + jitter(PAUSE))
        for update in () if self.remaining() else self._updates.copy():
            update.done.set()

    async def _put_again(self) -> None:
        core, terms = self.core, Terms(self.core.closed, NEVER)
        shard = await core.shards.shard_of(BLOCKING, self.key, terms)
        with core.mutex:
            session = core.session(shard, self.key)
        if not await session.until_ready(BLOCKING, terms):
            if session.is_misplaced:
                core.shards.forget()
            raise session.failure()
        updates = self._updates.copy()
        fields = updates[-1].fields if updates else self.fields
        try:
            await self._put(BLOCKING, session.draw(Ticket(session)), fields, session.terms(NEVER))
        except Refused as error:
            if error.code == "other_shard":
                core.shards.forget()
            if updates and error.code in ("bad_request", "too_large"):
                # An invalid value must not keep the key away.
                self._updates.pop(len(updates) - 1).settle(error)
                return
            if updates and _is_obstacle(error):
                del self._updates[: len(updates) - 1]
                # The value is still to be put.
                error.in_doubt = True
                for update in updates:
                    update.settle(error)
            raise
        self.fields = fields
        del self._updates[: len(updates)]
        if self._is_away and not self._last.why_lost():
            self._is_away = False
            log(INFO, "registered %s again", quoted(self.key))
        for update in updates:
            update.settle(True)

    async def write(self, io: Io, path: str, fields: Json) -> None:
        self.check()
        self._updates.append(update := _Update(fields))
        self._resume()
        await io.wait(update.done, max(self.core.patience(), now() + ANSWER_TIME))
        if update.outcome is not True:
            self.check()
            raise copy.copy(update.outcome) or in_doubt(self.key, self.core.proxies.unavailable({}))

    def _remove(self) -> None:
        self.core.stopping.forget(self._tell_of_close)
        self._vacancy.close()
        self._wake.set()
        for entry in self._entries.copy():
            entry.abandon()

    def abandon(self) -> None:
        self._mark_over()
        self._remove()
        if not self._loss:
            self._stopped.listeners.clear()
        super().abandon()
