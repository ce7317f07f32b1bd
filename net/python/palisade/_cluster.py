"""Keeps a client with one cluster, wherever its URLs lead."""

from __future__ import annotations

from collections.abc import Callable

from ._errors import OtherCluster
from ._io import NEVER, now
from ._mutex import Mutex
from ._routes import Url
from ._runtime import ERROR, log

# For so long the client's cluster must be gone, and another in its place, before the client moves.
MOVE_TIME = 2.0


class Cluster:
    def __init__(self, pin: str | None, urls: list[Url]) -> None:
        self.pin = pin
        # The 16 digits that answers name. A pin of 32 digits alone does not include them.
        self.id = pin[-16:] if pin and len(pin) != 32 else None
        self.is_pinned = self.id is not None
        # Whether the client has had a real answer.
        self.is_reached = False
        # Whether one is known to have come from this cluster. Most refusals name none.
        self.is_confirmed = False
        self.on_move: Callable[[], object] = lambda: None
        self._urls = urls
        self._served: set[Url] = set()
        self._served_at = -NEVER
        # The other cluster that a URL names, and since when.
        self._others: dict[Url, tuple[str, float]] = {}
        self._reported: set[Url] = set()
        self._mutex = Mutex()

    @property
    def header(self) -> str:
        return (self.pin or "") if self.is_pinned else "-".join(filter(None, (self.pin, self.id)))

    def inherit(self, other: Cluster) -> None:
        """Stays with the cluster that another client has found at the same URLs."""
        self.id, self.is_reached, self.is_confirmed = other.id, other.is_reached, other.is_confirmed
        served = {url.endpoint for url in other._served.copy()}
        self._served = {url for url in self._urls if url.endpoint in served}

    def admit(self, url: Url, named: str | None) -> None:
        """Takes note of a real answer, unless it is of another cluster."""
        with self._mutex:
            self.id = self.id or named
            if named in (None, self.id):
                self.is_reached = True
                if named:
                    self.is_confirmed = True
                    self._served.add(url)
                    self._served_at = now()
                return
        raise self.reject(url, named)

    def reject(self, url: Url, named: str | None) -> OtherCluster:
        ours = self.pin or self.id
        problem = f"the proxy belongs to cluster {named or '(unknown)'}, not to cluster {ours}"
        failure = OtherCluster(f"{problem}; hint: check the URLs and the cluster ID")
        with self._mutex:
            # The request may have been sent before a move.
            if named and named == self.id and not self.pin:
                return failure
            is_new = url not in self._reported
            self._reported.add(url)
            moves = named is not None and self._is_replaced(url, named)
            if moves:
                self.on_move()
                self.id = None if self.pin else named
                for known in (self._served, self._others, self._reported):
                    known.clear()
        if is_new:
            log(ERROR, "ignoring %s: %s", url, str(failure))
        if moves:
            log(ERROR, "cluster %s was restored or replaced by cluster %s, so all sessions have ended", ours, named)
        return failure

    def _is_replaced(self, url: Url, named: str) -> bool:
        earlier, since = self._others.get(url, ("", -NEVER))
        if earlier != named or since < self._served_at:
            self._others[url] = (named, now())
            return False
        have_failed = all(other is url or other.failed_at >= since for other in self._urls)
        return not self.is_pinned and url in self._served and now() - since >= MOVE_TIME and have_failed
