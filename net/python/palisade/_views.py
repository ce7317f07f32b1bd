"""The present state of a watch. A thread keeps the state current, however slowly the application reads."""

from __future__ import annotations

import os
import weakref
from collections.abc import Callable
from typing import Generic, TypeVar

from ._core import Core
from ._io import BLOCKING, NEVER, Io, Signal, run
from ._mutex import Mutex
from ._records import Event, Leader
from ._runtime import original, spawn
from ._watch import OF_KEYS, Stream, WholeRevisions

T = TypeVar("T")


def _ends_revision(event: Event) -> bool:
    """Within a listing or a revision, only the last event has a cursor."""
    return event.kind == "listed" or bool(event.cursor)


class _Mirror(Generic[T]):
    """The part of a view that its thread uses, so that the thread does not keep a dropped view alive."""

    def __init__(self, stream: Stream, apply: Callable[[dict[str, T], Event], None]) -> None:
        self.stream = stream
        self.pid = os.getpid()
        # It never shows half a listing or write, and is None until the first listing has ended.
        self.state: dict[str, T] | None = None
        self.mutex = Mutex()
        # Ends the thread. The reader that takes the error starts the next thread.
        self.error: Exception | None = None
        # Is replaced and then set when there is news.
        self.changed = Signal()
        self.busy = original("_thread", "allocate_lock")()
        self._apply = apply
        self._unapplied: list[Event] = []

    def keep_current(self) -> None:
        if self.busy.acquire(False):
            try:
                while run(self.advance(BLOCKING)):
                    self._announce()
            except Exception as error:
                self.error = error
            finally:
                self.busy.release()
                self._announce()

    def _announce(self) -> None:
        changed, self.changed = self.changed, Signal()
        changed.set()

    async def advance(self, io: Io) -> bool:
        """Applies the next changes that arrive together. Returns False once the stream is closed."""
        while event := await self.stream.next(io):
            self._unapplied.append(event)
            if _ends_revision(event) and not any(map(_ends_revision, self.stream.events)):
                with self.mutex:
                    state = self.state or {}
                    for each in self._unapplied:
                        if each.kind == "listing":
                            state.clear()
                        self._apply(state, each)
                    self.state, self._unapplied = state, []
                return True
        return False


class _View(Generic[T]):
    def __init__(self, stream: Callable[[], Stream], apply: Callable[[dict[str, T], Event], None]) -> None:
        self._stream = stream
        self._apply = apply
        self._shown: dict[str, T] | None = None
        self._open()

    def _open(self) -> None:
        self._mirror = _Mirror(self._stream(), self._apply)
        weakref.finalize(self, self._mirror.stream.close).atexit = False

    @property
    def is_closed(self) -> bool:
        return self._mirror.stream.is_closed

    def close(self) -> None:
        self._mirror.stream.close()
        self._mirror.changed.set()

    async def _next_state(self, io: Io) -> dict[str, T] | None:
        """Waits until the state differs from the last result. Returns None once the view is closed."""
        if self._mirror.pid != os.getpid() and not self.is_closed:
            # The fork may have stopped the thread in the middle of a change.
            self._open()
        mirror = self._mirror
        while True:
            changed, is_running, error = mirror.changed, mirror.busy.locked(), mirror.error
            if self.is_closed:
                return None
            with mirror.mutex:
                if mirror.state is not None and mirror.state != self._shown:
                    self._shown = mirror.state.copy()
                    return mirror.state.copy()
            if error:
                mirror.error = None
                raise error
            if is_running or spawn("view", mirror.keep_current):
                await io.wait(changed, NEVER)
            else:
                await mirror.advance(io)


def _apply_to_leader(state: dict[str, Leader], event: Event) -> None:
    if event.space == "lock" and event.what in ("leads", "elected", "proclaimed"):
        state[event.key] = leader = Leader(event.value or "", event.owner, event.session_id or "", event.epoch or 0)
        leader.standing = "ending" if event.ending else "live"
    elif event.space == "lock":
        state.clear()


class Leaders(_View[Leader]):
    """The leader of an election, or None. A handover within one revision shows no gap."""

    def __init__(self, core: Callable[[], Core], key: str) -> None:
        super().__init__(lambda: Stream(core, key, None, None), _apply_to_leader)

    async def next(self, io: Io) -> Leader | None:
        state = await self._next_state(io)
        return state.popitem()[1] if state else None


def _apply_to_members(state: dict[str, str], event: Event) -> None:
    if event.space in OF_KEYS and event.what in ("stands", "put"):
        state[event.key] = event.value or ""
    elif event.space in OF_KEYS:
        state.pop(event.key, None)


class Members(_View[str]):
    """The keys with a prefix."""

    def __init__(self, core: Callable[[], Core], prefix: str) -> None:
        super().__init__(lambda: WholeRevisions(core, prefix), _apply_to_members)

    async def next(self, io: Io) -> dict[str, str] | None:
        return await self._next_state(io)
