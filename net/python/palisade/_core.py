"""What a client is in one process: its connections and its sessions, and how they end."""

from __future__ import annotations

import _thread
import atexit
import os
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from ._callers import Caller, modules_on_stack
from ._errors import Closed, Error
from ._explain import Explainer
from ._io import BLOCKING, NEVER, Io, Signal, now, run
from ._lanes import LISTS, Call
from ._local_queue import LocalQueues
from ._max_hold import MaxHolds
from ._proxies import Proxies, Terms
from ._records import Json
from ._runtime import WARNING, Worker, flush_log, green_select, log, spawn, spawn_for_application
from ._session import CLOSED, Session, Ticket, close
from ._settings import Settings
from ._shards import Shards
from ._term import Term

if TYPE_CHECKING:
    from ._claim import Claim

EXIT_TIME = 2.0
# How long a close waits for the work of leaders.
STOP_TIME = 10.0


class Core:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.pid = os.getpid()
        self.proxies = Proxies(settings)
        self.shards = Shards(self.proxies, weakref.ref(self))
        self.closed = Signal()
        self.queues = LocalQueues()
        self.closed.listen(self.queues.wake_all)
        self.max_holds = MaxHolds()
        self.callbacks = Worker("on-lost", spawn_for_application)
        # The grants, by the caller or the thread that has taken them, the kind of key, and the key.
        self.claims: dict[tuple[object, bool, str], Claim] = {}
        self.explainer = Explainer(self.proxies, self.claims, self.closed)
        self.registered: weakref.WeakValueDictionary[str, Ticket] = weakref.WeakValueDictionary()
        self.terms: set[Term] = set()
        # Is set when a close that had to wait for terms is complete.
        self._closing: Signal | None = None
        self._is_exiting = False
        # Re-entrant, because a signal handler may call the client.
        self.mutex = _thread.RLock()

    def patience(self) -> float:
        return now() + self.settings.patience

    def read_terms(self) -> Terms:
        return Terms(self.closed, self.patience())

    def check_open(self) -> None:
        if self._is_exiting:
            # Only daemon threads are left, and this ends one without a traceback.
            raise SystemExit
        if self.closed.is_set:
            raise Closed("the client is closed")

    def session(self, shard: int | None, key: str) -> Session:
        """The session of a shard, perhaps not yet open, or a new one after its end. The caller has the mutex."""
        self.check_open()
        if (session := self.shards.sessions.get(shard)) and session.remaining():
            return session
        try:
            _Exit.enlist(session := self.shards.new_session(shard, key), self)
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
        self.queues.abandon_orphans()
        self.max_holds.resume()
        self.callbacks.resume()

    def claims_of(self, caller: Caller, key: str) -> list[Claim]:
        """One level of each grant that a caller has of a key, newest first. Only a pool can have several."""
        names = [(caller, False, key), *(name for name in reversed(caller.places.copy()) if name[2] == key)]
        return [claim for name in names if (claim := self.claims.get(name))]

    def holds(self, key: str) -> bool:
        return any(claim.remaining() for claim in self.claims_of(Caller.current(), key))

    async def read(self, io: Io, path: str, body: Json) -> Json:
        self.check_open()
        terms, shards = self.read_terms(), self.shards
        # A stale read needs no leader, so it must not wait with calls that do.
        key = None if body.get("consistency") == "stale" else body.get("key")
        lane = await shards.lane_of_read(io, key, terms) if isinstance(key, str) else shards.lanes.of(io, LISTS)
        return await lane.send(Call(path, body, terms))

    async def close(self, io: Io) -> None:
        with self.mutex:
            self.closed.set()
            terms, must_close_here = self.terms.copy(), False
            if terms and not self._closing:
                # A thread does this, because the caller may be the work itself, or be cancelled while it waits.
                done = Signal()
                must_close_here = not spawn("close", lambda: run(self._close_after_terms(BLOCKING, done)))
                self._closing = done
        if not self._closing:
            return await self._close_sessions(io)
        self._stop_callers()
        if must_close_here:
            return await self._close_after_terms(io, self._closing)
        return await self.until_closed(io)

    async def until_closed(self, io: Io, limit: float = NEVER) -> None:
        """Waits for a close that goes on in the background, unless that close is waiting for the caller."""
        if self._closing and self.pid == os.getpid() and not any(term.needs_caller(io) for term in self.terms.copy()):
            await io.wait(self._closing, limit)

    def _stop_callers(self) -> None:
        """Tells the holders and ends the waits, while the sessions are still renewed."""
        for session in self.shards.sessions.copy().values():
            for ticket in session.tickets.copy():
                ticket.lose(CLOSED)
                if not ticket.holds:
                    ticket.abandon()

    async def _close_after_terms(self, io: Io, done: Signal) -> None:
        try:
            limit = now() + STOP_TIME
            for term in self.terms.copy():
                await io.wait(term.ended, limit)
            await self._leave_to_expire(io, self.terms.copy())
            await self._close_sessions(io)
        finally:
            done.set()

    async def _leave_to_expire(self, io: Io, terms: set[Term]) -> None:
        """Stops renewing what these terms rely on, and releases the other keys in the same sessions."""
        claims = [*self.claims.copy().values(), *(term.leadership for term in terms)]
        kept = {claim.ticket for claim in claims if claim.ticket and any(term.relies_on(claim) for term in terms)}
        sessions = {ticket.session for ticket in kept if ticket.is_open and ticket.session.remaining()}
        for term in terms if sessions else ():
            log(WARNING, "the leader of %r has not stopped, so its keys stay held for the TTL", term.leadership.key)
        free = [ticket for session in sessions for ticket in session.tickets.copy() if ticket not in kept]
        for ticket in free:
            ticket.abandon()
        limit = now() + EXIT_TIME
        while any(ticket.is_open for ticket in free) and now() < limit:
            await io.wait(Signal(), now() + 0.01)
        for session in sessions:
            session.is_left_to_expire = True
            session.end(CLOSED)

    async def _close_sessions(self, io: Io) -> None:
        await close(io, list(self.shards.sessions.values()), now() + max(self.settings.patience, EXIT_TIME))
        self.proxies.routes.drop_connections()

    def worked_under(self) -> set[Ticket]:
        """Closes the client to new claims, and returns the grants of other threads that still run."""
        self._is_exiting = True
        self.closed.set()
        ending = (threading.current_thread(), threading.main_thread())
        return {
            claim.ticket
            for claim in self.claims.copy().values()
            if claim.ticket and claim.grant and claim.thread not in ending and claim.thread.is_alive()
        }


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
        return core

    def replace(self, settings: Callable[[], Settings]) -> None:
        core, self._settings, self._cores = self._cores.get(os.getpid()), settings, {}
        if core:
            run(core.close(BLOCKING))

    def close(self) -> None:
        if core := self._cores.get(os.getpid()):
            run(core.close(BLOCKING))

    @contextmanager
    def set_aside(self, settings: Callable[[], Settings]) -> Iterator[None]:
        """Uses other settings during the block. The present core keeps its locks meanwhile."""
        before = self._settings, self._cores
        self._settings, self._cores = settings, {}
        try:
            yield
        finally:
            try:
                self.close()
            finally:
                self._settings, self._cores = before


DEFAULT = PerProcess(Settings)


class _Exit:
    """Closes the sessions of a process after its threads and all of its `atexit` handlers.

    Handlers that were registered earlier run later, so no handler can be sure to be the last. But `atexit` lets go of
    its handlers when all have run, and that is when `__del__` is called.
    """

    _current: Callable[[], _Exit | None] | None = None

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._has_ended = False
        self._sessions: weakref.WeakKeyDictionary[Session, weakref.ref[Core]] = weakref.WeakKeyDictionary()

    @classmethod
    def enlist(cls, session: Session, core: Core) -> None:
        current = cls._current() if cls._current else None
        if current is None or current._pid != core.pid:
            current = cls()
            atexit.register(current)
            cls._current = weakref.ref(current)
            if util := sys.modules.get("multiprocessing.util"):
                util.Finalize(None, _Exit._in_child, (cls._current,), exitpriority=-1000)
        current._sessions[session] = weakref.ref(core)

    @staticmethod
    def _in_child(current: Callable[[], _Exit | None]) -> None:
        """Before Python 3.13, a forked child of `multiprocessing` runs no `atexit`. It does wait for its threads."""

        def after_threads() -> None:
            ending = (threading.current_thread(), threading.main_thread())
            ending[1].join()
            while others := [thread for thread in threading.enumerate() if not thread.daemon and thread not in ending]:
                others[0].join()
            if this := current():
                this._leave()

        is_forked = modules_on_stack() & {"multiprocessing.popen_fork", "multiprocessing.forkserver"}
        if is_forked and threading.main_thread().is_alive():
            threading.Thread(target=after_threads, name="palisade-exit", daemon=False).start()

    def __call__(self) -> None:
        # Under eventlet the main thread never seems to end.
        self._has_ended = bool(green_select())

    def __del__(self) -> None:
        if self._pid == os.getpid() and (self._has_ended or not threading.main_thread().is_alive()):
            self._leave()

    def _leave(self) -> None:
        with suppress(KeyboardInterrupt):
            sessions = [session for reference in self._sessions.keyrefs() if (session := reference())]
            for closing in {self._sessions[session]() for session in sessions}:
                # A leader's work may have closed its client, and then have called `sys.exit`.
                if closing and not closing.terms:
                    run(closing.until_closed(BLOCKING, now() + EXIT_TIME))
            live = [session for session in sessions if session.remaining()]
            cores = {core for session in live if (core := self._sessions[session]())}
            run(_leave(live, {ticket for core in cores for ticket in core.worked_under()}, now() + EXIT_TIME))
            limit = now() + EXIT_TIME / 4
            while not flush_log() and now() < limit:
                run(BLOCKING.wait(Signal(), now() + 0.01))


async def _leave(sessions: list[Session], worked_under: set[Ticket], limit: float) -> None:
    """A daemon thread works until the process is gone, so its locks are left to the TTL or the tie."""
    # The result of a job may still be on its way.
    while not all(session.sweeper.is_idle for session in sessions) and now() < limit - EXIT_TIME / 2:
        await BLOCKING.wait(Signal(), now() + 0.01)
    kept = {ticket for ticket in worked_under if ticket.deletes is None and ticket.is_open}
    in_use = {ticket.session for ticket in kept}
    free = [ticket for session in sessions for ticket in session.tickets.copy() if ticket not in kept]
    for ticket in free:
        ticket.given_up = True
    await close(BLOCKING, [session for session in sessions if session not in in_use], limit)
    for ticket in free:
        if ticket.session in in_use:
            with suppress(Error):
                await ticket.withdraw(BLOCKING, ticket.session.terms(limit, limit))
