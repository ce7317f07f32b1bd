"""A tooz lock with a fence."""

import contextvars
import threading
from collections.abc import Callable
from typing import NamedTuple

import palisade
import tooz
from tooz import locking, utils

from ._errors import translated


class _Hold(NamedTuple):
    thread: threading.Thread
    grant: palisade.Lock


class Lock(locking.Lock):
    """Threads may share one object. Each sees its own grant, and a thread without one sees the oldest."""

    def __init__(self, name: bytes, key: str, client: Callable[[], palisade.Client]) -> None:
        super().__init__(name)
        self._key = key
        self._client = client
        self._holds: list[_Hold] = []
        self._mutex = threading.Lock()

    def acquire(self, blocking: bool | float = True, shared: bool = False, timeout: float | None = None) -> bool:
        blocking, timeout = utils.convert_blocking(blocking, timeout)
        lock = self._client().lock(self._key, advisory=True, shared=shared, timeout=timeout if blocking else 0)
        with translated():
            # The client refuses a second claim of one caller. In tooz that claim is busy or shared like any other, so
            # each claim is made in an empty context, which the client counts as a new caller.
            grant = contextvars.Context().run(lock.acquire)
        if not grant:
            return False
        thread = threading.current_thread()
        with self._mutex:
            self._holds = [hold for hold in self._holds if hold.thread is not thread or hold.grant.valid]
            self._holds.append(_Hold(thread, grant))
        return True

    def _grant(self, remove: bool = False) -> palisade.Lock | None:
        thread = threading.current_thread()
        with self._mutex:
            if not self._holds:
                return None
            index = max((index for index, hold in enumerate(self._holds) if hold.thread is thread), default=0)
            return (self._holds.pop(index) if remove else self._holds[index]).grant

    def release(self) -> bool:
        """Returns False if the lock was not held, or was lost."""
        if (grant := self._grant(remove=True)) is None:
            return False
        try:
            grant.release()
        except palisade.LockLost:
            return False
        return True

    def is_still_owner(self) -> bool:
        """Reads the clock, and sends no request."""
        grant = self._grant()
        return grant is not None and grant.valid

    @property
    def acquired(self) -> bool:
        """The same as `is_still_owner`. Other drivers have it, and their users rely on it."""
        return self.is_still_owner()

    @property
    def fence(self) -> palisade.Fence:
        """Send it with every write to the protected resource. Raises `ToozError` unless the lock is held."""
        if (grant := self._grant()) is None:
            raise tooz.ToozError(f"{self._key!r} has no fence; hint: acquire the lock first")
        with translated():
            return grant.fence
