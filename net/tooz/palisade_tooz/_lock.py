"""A tooz lock that also provides a fencing token."""

from __future__ import annotations

import contextvars
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

import palisade
import tooz
from palisade.persistent import confirm
from tooz import locking, utils

from ._clients import Clients
from ._errors import translated


class _Hold(NamedTuple):
    thread: threading.Thread
    grant: palisade.Lock


class Lock(locking.Lock):
    """An exclusive or shared tooz lock with a fencing token, created by `Driver.get_lock`.

    Several threads can share one object. Each thread's calls refer to that thread's own grant. If a thread has no
    grant, its calls refer to the oldest grant that was acquired through this object.
    """

    def __init__(self, name: bytes, key: str, clients: Callable[[], Clients]) -> None:
        super().__init__(name)
        self._key = key
        self._clients = clients
        self._holds: list[_Hold] = []
        self._mutex = threading.Lock()

    def acquire(self, blocking: bool | float = True, shared: bool = False, timeout: float | None = None) -> bool:
        """Waits for the lock, and returns whether the lock was acquired.

        Args:
            blocking: `True` to wait, `False` to return immediately, or the number of seconds to wait.
            shared: Allow other shared holders at the same time.
            timeout: How many seconds to wait. A wait without a timeout continues through an outage.

        Raises:
            ToozConnectionError: The cluster did not respond in time.
        """
        blocking, timeout = utils.convert_blocking(blocking, timeout)
        began = time.monotonic()

        def take(client: palisade.Client) -> palisade.Lock | None:
            left = timeout and max(timeout - (time.monotonic() - began), 0)
            lock = client.lock(self._key, advisory=True, shared=shared, timeout=left if blocking else 0)
            # The client refuses a second claim of one caller. In tooz that claim is busy or shared like any other, so
            # each claim is made in an empty context, which the client counts as a new caller.
            return contextvars.Context().run(lock.acquire) or None

        with translated():
            grant = self._clients().call(take)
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
        """Releases the lock. Returns `False` if the lock was not held or may have been lost."""
        if (grant := self._grant(remove=True)) is None:
            return False
        was_held = confirm(grant)
        try:
            grant.release()
        except palisade.LockLost:
            return False
        return was_held

    def is_still_owner(self) -> bool:
        """Returns whether the lock is certainly held. Waits up to 3 seconds if a renewal is overdue."""
        grant = self._grant()
        return grant is not None and confirm(grant)

    @property
    def acquired(self) -> bool:
        """Whether the lock is still held. This alias for `is_still_owner` exists because other drivers provide it."""
        return self.is_still_owner()

    @property
    def fence(self) -> palisade.Fence:
        """The grant's fencing token. Send it with every write to the protected resource.

        Raises `ToozError` unless the lock is held.
        """
        if (grant := self._grant()) is None:
            raise tooz.ToozError(f"{self._key!r} has no fence; hint: acquire the lock first")
        if not confirm(grant) and grant.valid:
            raise tooz.ToozError(f"{self._key!r} may no longer be held: the session was not renewed in time")
        with translated():
            return grant.fence
