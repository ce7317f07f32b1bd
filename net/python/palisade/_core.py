"""What a client is in one process: its connections and its sessions."""

from __future__ import annotations

import os
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from . import _fixtures
from ._callers import Caller
from ._closer import Closer
from ._errors import Closed, Unavailable, unhinted
from ._exit import Exit
from ._explain import Explainer
from ._io import BLOCKING, Io, Signal, now, run
from ._lanes import LISTS, Call
from ._local_queue import LocalQueues
from ._max_hold import MaxHolds
from ._mutex import Mutex
from ._proxies import Proxies, Terms
from ._records import Json, ResourceConflict
from ._runtime import WARNING, Worker, log, spawn_for_application
from ._session import Session, Ticket
from ._settings import Settings
from ._shards import Shards
from ._slots import job_header

if TYPE_CHECKING:
    from ._claim import Claim
    from ._vacancy import Vacancy

# How many conflicts a client logs.
CONFLICTS_MAX = 1000


class Core:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.pid = os.getpid()
        self.proxies = Proxies(settings)
        self.shards = Shards(self.proxies, weakref.ref(self))
        # Re-entrant, because a signal handler may call the client.
        self.mutex = Mutex()
        self.closer = Closer(self.proxies, self.shards.sessions, self.mutex)
        self.closing, self.stopping, self.closed = self.closer.closing, self.closer.stopping, self.closer.closed
        self.queues = LocalQueues()
        self.max_holds = MaxHolds()
        self.callbacks = Worker("on-lost", spawn_for_application)
        # The grants, by the caller or the thread that has taken them, and the key.
        self.claims: dict[tuple[object, str], Claim] = {}
        self.explainer = Explainer(self.proxies, self.claims, self.stopping)
        # The latest entry of each registered key. It is given up when its registration ends.
        self.registered: weakref.WeakValueDictionary[str, Ticket] = weakref.WeakValueDictionary()
        self.vacancies: list[Vacancy] = []
        self.is_exiting = False
        # The pairs of resource and key whose conflict has been logged.
        self._conflicts: set[tuple[str, str]] = set()

    def warn_of_conflict(self, key: str, conflict: ResourceConflict) -> None:
        with self.mutex:
            if (conflict.resource, key) in self._conflicts or len(self._conflicts) >= CONFLICTS_MAX:
                return
            self._conflicts.add((conflict.resource, key))
        problem = f"the keys {key!r} and {conflict.other!r} both protect the resource {conflict.resource!r}"
        log(WARNING, "%s; hint: use one key for each resource", unhinted(problem))

    def patience(self) -> float:
        return now() + self.settings.patience

    def read_terms(self) -> Terms:
        return Terms(self.closed, self.patience())

    def check_open(self) -> None:
        if self.is_exiting:
            # Only daemon threads are left, and this ends one without a traceback.
            raise SystemExit
        if self.closed.is_set:
            raise Closed("the client is closed")

    def check_not_stopped(self, stop: Signal) -> None:
        """Raises if a close has reached the step that sets this signal."""
        if stop.is_set:
            self.check_open()
            raise Closed("the client is closed")

    def admit(self, claim: Claim) -> None:
        """Call this before the application gets a grant, so that a close either sees the block or prevents it."""
        self.closer.begin_block(claim)
        self.check_not_stopped(claim.stop)
        claim.begin_work()

    def session(self, shard: int | None, key: str) -> Session:
        """The session of a shard, perhaps not yet open, or a new one after its end. The caller has the mutex."""
        self.check_open()
        if (session := self.shards.sessions.get(shard)) and session.remaining():
            return session
        try:
            Exit.enlist(session := self.shards.new_session(shard, key), self)
            session.start()
        except BaseException:
            if begun := self.shards.sessions.get(shard):
                begun.end("opening the session was interrupted", has_lapsed=True)
            raise
        return session

    def review(self) -> None:
        if dropped := [claim for claim in set(self.claims.copy().values()) if claim.review()]:

            def warn() -> None:
                for claim in dropped:
                    claim.warn_if_orphaned()

            # Their threads may be greenlets, which a thread of the client must not touch.
            self.callbacks.add(warn)
        self.closer.end_forsaken_blocks()
        self.queues.abandon_orphans()
        self.max_holds.resume()
        self.callbacks.resume()

    async def finish_deletion(self, io: Io, key: str, terms: Terms) -> None:
        """A registration that is being removed in the background must not delete what the caller writes next."""
        if (ended := self.registered.get(key)) and ended.given_up and ended.is_open and ended.session.remaining():
            await ended.withdraw(io, terms)

    def claims_of(self, caller: Caller, key: str) -> list[Claim]:
        """One level of each grant that a caller has of a key, newest first. Only a pool can have several."""
        names = [(caller, key), *(name for name in reversed(caller.places.copy()) if name[1] == key)]
        return [claim for name in names if (claim := self.claims.get(name))]

    def holds(self, key: str) -> bool:
        return not self.stopping.is_set and any(claim.remaining() for claim in self.claims_of(Caller.current(), key))

    async def read(self, io: Io, path: str, body: Json) -> Json:
        self.check_open()
        terms, shards = self.read_terms(), self.shards
        # A stale read needs no leader, so it must not wait with calls that do.
        key = None if body.get("consistency") == "stale" else body.get("key")
        lane = await shards.lane_of_read(io, key, terms) if isinstance(key, str) else shards.lanes.of(io, LISTS)
        return await lane.send(Call(path, body, terms))

    async def ask_for_slot(self, io: Io, key: str, body: Json, terms: Terms) -> Json:
        self.check_not_stopped(terms.stop)
        try:
            lane = self.shards.lanes.of_slots(io, await self.shards.shard_of(io, key, terms))
            call = Call("/v1/jobs/slot", body, terms)
            call.job = job_header(key)
            return await lane.send(call)
        except Unavailable:
            self.check_not_stopped(terms.stop)
            raise

    async def close(self, io: Io, frees_handles: bool = False) -> None:
        """With `frees_handles`, a plain handle counts as released."""
        if not self.is_exiting:
            await self.closer.close(io, frees_handles)


class PerProcess:
    """Gives each process a core of its own, so a forked child touches no mutex, socket or session of its parent."""

    def __init__(self, settings: Callable[[], Settings]) -> None:
        self._settings = settings
        self._cores: dict[int, Core] = {}

    def __call__(self) -> Core:
        pid = os.getpid()
        if (core := self._cores.get(pid)) is None:
            core = self._cores.setdefault(pid, Core(self._settings()))
            # An ancestor's number may come again.
            self._cores = {pid: core}
        return _fixtures.redirected(core) if _fixtures.running else core

    def replace(self, settings: Callable[[], Settings]) -> None:
        core, self._settings, self._cores = self._cores.get(os.getpid()), settings, {}
        if core:
            run(_fixtures.redirected(core).close(BLOCKING))

    def release_and_close(self) -> None:
        if core := self._cores.get(os.getpid()):
            run(_fixtures.redirected(core).close(BLOCKING, frees_handles=True))

    @contextmanager
    def set_aside(self, fixture: _fixtures.Fixture) -> Iterator[None]:
        """Uses this fixture during the block. The present core keeps its locks meanwhile."""
        before = self._settings, self._cores
        self._settings, self._cores = lambda: before[0]().at(fixture), {}
        try:
            yield
        finally:
            try:
                self.release_and_close()
            finally:
                self._settings, self._cores = before


DEFAULT = PerProcess(Settings)
