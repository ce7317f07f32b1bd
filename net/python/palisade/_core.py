"""What a client is in one process: its connections and its session, and how they end."""

from __future__ import annotations

import atexit
import os
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Protocol

from ._errors import Closed, Error
from ._io import BLOCKING, NEVER, Io, Signal, Worker, now, run
from ._proxies import ANSWER_TIME, Pool, Proxies
from ._records import Json
from ._session import CALLS, Session, Ticket
from ._settings import Settings

EXIT_TIME = 2.0


class Holding(Protocol):
    ticket: Ticket | None
    thread: threading.Thread
    grant: Json


class Core:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.pid = os.getpid()
        self.proxies = Proxies(settings)
        self.pool = Pool(self.proxies)
        self.closed = Signal()
        self.callbacks = Worker("on-lost")
        # By the thread or task that has asked, the kind of key, and the key.
        self.claims: dict[tuple[object, bool, str], Holding] = {}
        self.registered: weakref.WeakValueDictionary[str, Ticket] = weakref.WeakValueDictionary()
        self._session: Session | None = None
        self._is_exiting = False
        # Re-entrant, because a signal handler may call the client.
        self.mutex = threading.RLock()

    def patience(self) -> float:
        return now() + self.settings.patience

    def check_open(self) -> None:
        if self._is_exiting:
            # Only daemon threads are left, and this ends one without a traceback.
            raise SystemExit
        if self.closed.is_set:
            raise Closed("the client is closed")

    def session(self, near: str) -> Session:
        """The session, perhaps not yet open, or a new one after its end. The caller has the mutex."""
        self.check_open()
        if self._session and self._session.remaining():
            return self._session
        session = Session(self.settings, self.proxies, self.pool, weakref.ref(self), near)
        try:
            self._session = session
            _Exit.enlist(session, self)
            session.start()
        except BaseException:
            session.end("its opening was interrupted", has_lapsed=True)
            raise
        return session

    async def read(self, io: Io, path: str, body: Json) -> Json:
        self.check_open()
        patience = self.patience()
        async with io.turn("calls", CALLS, NEVER):
            return await self.pool.call(io, path, body, self.closed, patience, NEVER, ANSWER_TIME)

    async def close(self, io: Io) -> None:
        with self.mutex:
            self.closed.set()
        if self._session:
            await self._session.close(io, now() + max(self.settings.patience, EXIT_TIME))
        self.pool.close()

    def worked_under(self) -> set[Ticket]:
        """Closes the client to new claims, and returns the grants of other threads that still run."""
        self._is_exiting = True
        self.closed.set()
        return {
            claim.ticket
            for claim in self.claims.copy().values()
            if claim.ticket and claim.grant and claim.thread.is_alive() and claim.thread != threading.current_thread()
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


DEFAULT = PerProcess(Settings)


class _Exit:
    """Closes the sessions of a process after its threads and all of its `atexit` handlers.

    Handlers that were registered earlier run later, so no handler can be sure to be the last. But `atexit` lets go of
    its handlers when all have run, and that is when `__del__` is called.
    """

    _current: Callable[[], _Exit | None] | None = None

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._sessions: weakref.WeakKeyDictionary[Session, weakref.ref[Core]] = weakref.WeakKeyDictionary()

    @classmethod
    def enlist(cls, session: Session, core: Core) -> None:
        current = cls._current() if cls._current else None
        if current is None or current._pid != core.pid:
            current = cls()
            atexit.register(current)
            cls._current = weakref.ref(current)
        current._sessions[session] = weakref.ref(core)

    def __call__(self) -> None:
        pass

    def __del__(self) -> None:
        if self._pid != os.getpid() or threading.main_thread().is_alive():
            return
        limit = now() + EXIT_TIME
        for reference in self._sessions.keyrefs():
            if (session := reference()) and session.remaining():
                core = self._sessions[session]()
                with suppress(Error, KeyboardInterrupt):
                    run(_leave(session, core.worked_under() if core else set(), limit))


async def _leave(session: Session, worked_under: set[Ticket], limit: float) -> None:
    """A daemon thread works until the process is gone, so its locks are left to the TTL or the tie."""
    tickets = session.tickets.copy()
    free = [ticket for ticket in tickets if ticket.deletes is not None or ticket not in worked_under]
    for ticket in free:
        ticket.given_up = True
    if len(free) == len(tickets):
        await session.close(BLOCKING, limit)
        return
    for ticket in free:
        await ticket.withdraw(BLOCKING, limit, limit)
