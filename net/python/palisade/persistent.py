"""A client for adapters to frameworks that cannot tell their caller that a lock is lost.

An ordinary client gives up a session that it could not renew in time, and tells the holders to stop. If a holder cannot
be told, giving up only lets a second holder in. This client renews a session until the cluster says that it has ended.

A handle's `valid`, `remaining` and `lost` therefore show only the losses that the cluster has reported. To learn
whether a key is certainly held, call `confirm`. If your work can be stopped, use `palisade.Client` instead.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import Any

from . import _sync
from ._claim import GRACE, LEAST_TIME
from ._core import PerProcess
from ._io import BLOCKING, now, run
from ._records import Item
from ._settings import Settings

__all__ = ["Client", "confirm"]


class _Settings(Settings):
    is_persistent = True
    _first: str | None = None
    _is_revoked = False

    def authorization(self) -> str:
        if self._first is None:
            self._first = super().authorization()
        return super().authorization() if self._is_revoked else self._first

    def on_unauthenticated(self) -> None:
        self._is_revoked = self.has_new_token()

    def has_new_token(self) -> bool:
        return self._first is not None and self._first != super().authorization()

    def with_new_token(self) -> _Settings:
        settings = copy.copy(self)
        settings._first, settings._is_revoked = None, False
        return settings


class Client(_sync.Client):
    """A client that keeps its sessions for as long as the cluster has them.

    A session belongs to the name of a token, and a new token can have another name. The client therefore sends its
    first token until the cluster rejects that token, and only then the token that is now in the token file.
    """

    def __init__(self, url: str | Iterable[str] | None = None, **options: Any) -> None:
        """Creates a client. See `palisade.Client` for the arguments."""
        self._use(_Settings(url, **options))

    def _use(self, settings: _Settings) -> None:
        self._settings, self._core = settings, PerProcess(lambda: settings)

    def successor(self) -> Client | None:
        """Returns a new client for the same cluster if the token file has a new token, and otherwise `None`."""
        if not self._settings.has_new_token():
            return None
        client = copy.copy(self)
        client._use(self._settings.with_new_token())
        client._core().proxies.cluster.inherit(self._core().proxies.cluster)
        return client

    def owns(self, item: Item) -> bool:
        """Returns whether an ephemeral key belongs to a session that this client renews."""
        sessions = self._core().shards.sessions.copy().values()
        return any(session.remaining() and session.handle.partition(".")[0] == item.session_id for session in sessions)

    def close_if_idle(self) -> bool:
        """Closes the client unless it holds or waits for a key, and returns whether the client is closed.

        Ephemeral keys that were set with `write` do not count as held, and are deleted.
        """
        core = self._core()
        with core.mutex:
            if any(session.tickets and session.remaining() for session in core.shards.sessions.values()):
                return False
            core.closing.set()
            core.closed.set()
        self.close()
        return True

    def release_and_close(self) -> None:
        """Closes the client, and treats every handle from `acquire` as released, unless the handle has quarantine."""
        self._core.release_and_close()


def confirm(grant: _sync.Lock | _sync.Election) -> bool:
    """Returns whether a grant is certainly held, and has been held without interruption.

    If the lease has run out, the call waits up to 3 seconds for a renewal. A later call can still return `True`.
    """
    if not (grant.valid and (ticket := grant._claim().ticket)):
        return False
    session = ticket.session
    return run(session.until_ready(BLOCKING, session.terms(now() + GRACE, now() + LEAST_TIME))) and grant.valid
