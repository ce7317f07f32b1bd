"""Which shard a key is in, and the session that the client has there."""

from __future__ import annotations

import os
import socket
from collections import deque
from collections.abc import Callable

from ._abandoned_writes import AbandonedWrites
from ._io import Io
from ._lanes import LOOKUPS, Call, Lane, Lanes
from ._late_releases import LateReleases
from ._proxies import Proxies, Terms
from ._session import RESET, Owner, PersistentSession, Session
from ._tie import Tie

KEYS_KEPT = 10_000
LOST_KEPT = 1024


class _Family:
    """The sessions with one secret, which operators see and evict together. It has one at most in each shard."""

    def __init__(self, proxies: Proxies) -> None:
        self.secret = os.urandom(16).hex()
        self.sessions: dict[int | None, Session] = {}
        self._tie = Tie(proxies, self.sessions) if proxies.settings.tied else None

    def has_room(self, shard: int | None) -> bool:
        """The tie of a family without a live session may be about to close."""
        return shard not in self.sessions and any(session.remaining() for session in self.sessions.copy().values())

    def on_open(self, session: Session) -> None:
        if self._tie:
            self._tie.cover(session)
        else:
            session.ready.set()


class Shards:
    def __init__(self, proxies: Proxies, owner: Callable[[], Owner | None]) -> None:
        self.sessions: dict[int | None, Session] = {}
        # The IDs of earlier sessions, whose ephemeral keys stay until the cluster has ended these sessions too.
        self.lost_ids: deque[str] = deque(maxlen=LOST_KEPT)
        self.lanes = Lanes(proxies)
        self._proxies = proxies
        self._owner = owner
        self._family: _Family | None = None
        # 0 while it is unknown.
        self.count = 0
        self._of_keys: dict[str, int] = {}
        self._abandoned: dict[int | None, AbandonedWrites] = {}
        self._late = LateReleases(self._proxies, self.lanes)
        proxies.cluster.on_move = self._reset

    async def shard_of(self, io: Io, key: str, terms: Terms) -> int | None:
        """None if the cluster has only one."""
        if self.count == 1:
            return None
        shard = self._of_keys.get(key)
        return await self._look_up(io, key, terms) if shard is None else shard

    async def lane_of_read(self, io: Io, key: str, terms: Terms) -> Lane:
        """A read that has no company needs no lookup, unless the cluster is known to have several shards."""
        if not self.count and (lane := self.lanes.of(io, None)).is_idle:
            return lane
        return self.lanes.of(io, await self.shard_of(io, key, terms))

    async def _look_up(self, io: Io, key: str, terms: Terms) -> int | None:
        lane = self.lanes.of(io, LOOKUPS)
        answer = await lane.send(Call("/v1/keys/shard", {"key": key}, terms))
        if answer["shards"] == 1 != self.count:
            lane.answer_all(answer)
        if len(self._of_keys) >= KEYS_KEPT or answer["shards"] != self.count:
            self._of_keys.clear()
        self.count, self._of_keys[key] = answer["shards"], answer["shard"]
        return None if answer["shards"] == 1 else int(answer["shard"])

    def abandoned_writes(self, shard: int | None) -> AbandonedWrites:
        return self._abandoned.get(shard) or self._abandoned.setdefault(shard, AbandonedWrites(self._proxies, shard))

    def forget(self) -> None:
        self.count, self._of_keys, self._family = 0, {}, None

    def new_session(self, shard: int | None, key: str) -> Session:
        """It is not yet started."""
        if (lost := self.sessions.get(shard)) and lost.handle and lost.end_reason != RESET:
            self.lost_ids.append(lost.handle.partition(".")[0])
        if self._family is None or not self._family.has_room(shard):
            self._family = _Family(self._proxies)
        family, settings = self._family, self._proxies.settings
        owner = settings.owner or f"{socket.gethostname()}:{os.getpid()}"
        opening = {"secret": family.secret, "ttl_ms": round(settings.ttl * 1000), "owner": owner, "key": key}
        kind = PersistentSession if settings.is_persistent else Session
        session = kind(self._proxies, self.lanes, opening, shard, self._owner, family.on_open, self._late)
        family.sessions[shard] = self.sessions[shard] = session
        return session

    def _reset(self) -> None:
        self.forget()
        self._late.dropped.set()
        self._late = LateReleases(self._proxies, self.lanes)
        self.lost_ids.clear()
        abandoned, self._abandoned = self._abandoned, {}
        for writes in abandoned.copy().values():
            writes.forget()
        for session in self.sessions.copy().values():
            session.end(RESET, has_lapsed=True)
