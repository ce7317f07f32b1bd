"""How long the call of a job waits for a cluster that does not respond."""

from __future__ import annotations

from collections.abc import Callable

from ._errors import Error, quoted
from ._io import NEVER, now
from ._runtime import WARNING, log

WARN_AFTER = 10.0


class Outage:
    """Spans all requests of the call. Only an outage ends at the next slot, and not the wait behind a running job."""

    def __init__(self, key: str, patience: float) -> None:
        self.next_slot_at = NEVER
        self._key = key
        self._patience = patience
        self._since = NEVER
        self._has_warned = False

    def is_too_long(self, cause: Callable[[], Error]) -> bool:
        """Call this at intervals while a request is unanswered.

        An outage always gets the client's patience, so that an election does not end a wait after the next slot.
        """
        time = now()
        self._since = min(self._since, time)
        if time >= max(self.next_slot_at, self._since + self._patience):
            return True
        if time >= self._since + WARN_AFTER and not self._has_warned:
            self._has_warned = True
            log(WARNING, "job %s is still waiting to start: %s", quoted(self._key), str(cause()))
        return False

    def end(self) -> None:
        """The cluster has responded."""
        self._since = NEVER
