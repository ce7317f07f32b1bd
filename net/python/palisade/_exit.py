"""Releases the keys of a process that exits, except those on which its daemon threads may still rely."""

from __future__ import annotations

import atexit
import os
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from ._answers import PUT
from ._callers import modules_on_stack
from ._closer import until_logged
from ._errors import Error
from ._io import BLOCKING, Signal, now, run
from ._runtime import green_select
from ._session import Session, Ticket, close

if TYPE_CHECKING:
    from ._claim import Claim
    from ._core import Core

EXIT_TIME = 2.0


class Exit:
    """Closes the sessions of a process after its threads and all of its `atexit` handlers.

    Handlers that were registered earlier run later, so no handler can be sure to be the last. But `atexit` lets go of
    its handlers when all have run, and that is when `__del__` is called.
    """

    _current: Callable[[], Exit | None] | None = None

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
                util.Finalize(None, Exit._in_child, (cls._current,), exitpriority=-1000)
        current._sessions[session] = weakref.ref(core)

    @classmethod
    def sessions_of_process(cls) -> list[Session]:
        current = cls._current() if cls._current else None
        return current._list() if current and current._pid == os.getpid() else []

    def _list(self) -> list[Session]:
        return [session for reference in self._sessions.keyrefs() if (session := reference())]

    @staticmethod
    def _in_child(current: Callable[[], Exit | None]) -> None:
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
            cores = {core for session in self._list() if (core := self._sessions[session]())}
            run(_leave(self._list(), cores, now() + EXIT_TIME))
            run(until_logged(BLOCKING))


def _may_be_working(claim: Claim) -> bool:
    if claim.is_over:
        return False
    if claim.lasts_until:
        return not claim.lasts_until.is_set
    return claim.thread not in (threading.current_thread(), threading.main_thread()) and claim.thread.is_alive()


def _relied_on(core: Core) -> set[Ticket]:
    """The work in a `with` block or a function may rely on any grant of its client."""
    grants = {ticket for session in core.shards.sessions.values() for ticket in session.tickets.copy() if ticket.holds}
    if any(block.path != PUT and not block.is_plain and _may_be_working(block) for block in core.closer.blocks.copy()):
        return grants
    return grants.intersection(claim.ticket for claim in core.claims.copy().values() if _may_be_working(claim))


async def _leave(sessions: list[Session], cores: set[Core], limit: float) -> None:
    """A daemon thread works until the process is gone, so its locks are left to the TTL or the tie."""
    for core in cores:
        core.is_exiting = True
        core.closing.set()
        core.closed.set()
    # A lapsed session may still have releases to finish.
    ended = [session for session in sessions if not (session.remaining() or session.needs_close)]
    sessions = [session for session in sessions if session not in ended]
    # The result of a job may still be on its way.
    while not all(session.sweeper.is_idle for session in sessions) and now() < limit - EXIT_TIME / 2:
        await BLOCKING.wait(Signal(), now() + 0.01)
    kept = {ticket for core in cores for ticket in _relied_on(core)}
    # Only a release by the application shows that the work under a quarantine has finished.
    for session in sessions:
        kept.update(ticket for ticket in session.tickets.copy() if ticket.has_quarantine and not ticket.given_up)
        kept.update(ticket for ticket in session.tickets.copy() if ticket.is_kept)
    in_use = {ticket.session for ticket in kept}
    free = [ticket for session in sessions for ticket in session.tickets.copy() if ticket not in kept]
    for ticket in free:
        ticket.given_up = True
    await close(BLOCKING, [session for session in sessions if session not in in_use], limit)
    for ticket in free:
        if ticket.session in in_use:
            with suppress(Error):
                await ticket.withdraw(BLOCKING, ticket.session.terms(limit, limit))
    await close(BLOCKING, ended, limit)
