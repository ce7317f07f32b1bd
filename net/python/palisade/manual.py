"""Sessions that you renew from your own loop, and calls with a strict timeout.

Use this module in a supervisor that must lose its keys if its main loop hangs, and that cannot wait longer than
planned. A manual session can write keys, but cannot take locks.

    from palisade import manual

    session = manual.Session(client, "{db}/leader", ttl=30, timeout=10)
    session.write(ephemeral={"{db}/leader": "host-1"}, if_revision={"{db}/leader": 0}, timeout=10)
    while is_healthy():
        session.renew(timeout=10)

Every call in this module raises `Unavailable` after `timeout` seconds, however many URLs fail to respond.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable, Mapping
from contextlib import closing

from . import _reads, _session
from ._answers import RENEW, Request
from ._core import Core
from ._errors import LockLost, NotAllowed, Refused, Unavailable, quoted
from ._io import BLOCKING, NEVER, Io, now, run
from ._proxies import Race, Terms
from ._records import Item, Json, Value, checked_key
from ._settings import seconds
from ._sync import Client
from ._writes import Write

__all__ = ["Session", "get_item", "list_items"]


class _Lease(_session.Session):
    """A session without a thread."""

    def terms(self, patience: float, limit: float = NEVER) -> Terms:
        return Terms(self.ended, patience, min(patience, limit))

    def check(self) -> None:
        if not self.remaining():
            raise LockLost(f"the session's keys are no longer held: {self.end_reason or _session.FORKED}")

    async def open(self, ttl: float, limit: float) -> None:
        self._ttl = ttl
        self._race.terms = self.terms(limit, self._deadline())
        if not await self._open(limit):
            raise self.failure()
        self.ready.set()

    async def renew(self, limit: float) -> None:
        self.check()
        race = Race(self.proxies, Request(RENEW, {"session": self.handle}), self.terms(limit), self.shard)
        try:
            with closing(race):
                while not (renewed := await race.advance(BLOCKING)):
                    # The caller needs the rest of its time to open a session with its new credentials.
                    for failure in race.failures.values():
                        if isinstance(failure.refusal, NotAllowed) and race.has_failed_everywhere:
                            raise failure.refusal
        except (Refused, Unavailable) as error:
            if isinstance(error, Refused):
                self.hear(error)
            self.check()
            raise
        self.check()
        self._renewed = max(self._renewed, renewed.sent)


class _Call(Core):
    """A client's core for one call. It shares the connections and the cluster ID, but has a time limit."""

    def __init__(self, client: Client, timeout: float, lease: _Lease | None = None) -> None:
        self.__dict__.update(client._core().__dict__)
        self.check_open()
        self.limit = now() + seconds("timeout", timeout)
        self._terms = Terms(self.closed, self.limit, self.limit)
        self._lease = lease

    def patience(self) -> float:
        return self.limit

    def read_terms(self) -> Terms:
        return self._terms

    def shard_of(self, key: str) -> int | None:
        return run(self.shards.shard_of(BLOCKING, key, self._terms))

    def session(self, shard: int | None, key: str) -> _Lease:
        assert self._lease is not None
        self._lease.check()
        if shard != self._lease.shard:
            raise ValueError(
                f"{quoted(key)} is not in the same shard as {quoted(self._lease.key)}; "
                "hint: give both keys the same {tag}"
            )
        return self._lease

    async def read(self, io: Io, path: str, body: Json) -> Json:
        return (await Race(self.proxies, Request(path, body), self._terms).finish(io)).answer


class Session:
    """A session that is extended only when you call `renew`.

    The session's ephemeral keys are deleted `ttl` seconds after the last renewal. Closing the client or exiting the
    process does not end the session earlier.

    Until the session expires, another session can take over one of these keys, with a write that gives the key's
    revision in `if_revision`. Use such a takeover to keep a key across a restart, or to change the TTL.
    """

    id: str
    """The ID of the session. The session's ephemeral keys have this ID as `palisade.Item.session_id`."""
    ttl: float
    """How many seconds the session lasts without a renewal."""

    def __init__(self, client: Client, key: str, *, ttl: float, timeout: float) -> None:
        """Opens a session.

        Args:
            client: The client whose connections and settings the session uses.
            key: A key that selects the shard. The session can write only keys in that shard.
            ttl: How long the session lasts without a renewal, from 0.5 to 3,600 seconds.
                The cluster refuses a TTL above its limit `ttl-max`, which is 5 minutes by default.
            timeout: How many seconds to wait for the cluster. The call then raises `Unavailable`.
        """
        if not 0.5 <= seconds("ttl", ttl) <= 3600:
            raise ValueError(f"ttl must be between 0.5 and 3600 seconds, not {ttl}")
        call = _Call(client, timeout)
        shard = call.shard_of(checked_key(key))
        owner = call.settings.owner or f"{socket.gethostname()}:{os.getpid()}"
        opening = {"secret": os.urandom(16).hex(), "ttl_ms": round(ttl * 1000), "owner": owner, "key": key}
        self._client = client
        self._lease = lease = _Lease(call.proxies, call.shards.lanes, opening, shard, lambda: None, lambda _: None)
        try:
            run(lease.open(ttl, call.limit))
        finally:
            if lease.is_misplaced:
                call.shards.forget()
        self.id, self.ttl = lease.handle.partition(".")[0], ttl

    def renew(self, *, timeout: float) -> None:
        """Extends the session until `ttl` seconds after the start of this call.

        Raises `LockLost` if the session has already ended, and `Unavailable` after `timeout` seconds. Raises
        `NotAllowed` without waiting if the client's token now has another name than when the session was opened.
        """
        run(self._lease.renew(_Call(self._client, timeout).limit))

    def write(
        self,
        *,
        set: Mapping[str, Value] | None = None,
        delete: Iterable[str] = (),
        ephemeral: Mapping[str, Value] | None = None,
        if_revision: Mapping[str, int] | None = None,
        timeout: float,
    ) -> int:
        """Changes up to 8 keys atomically in this session, and returns their new revision.

        A write does not renew the session. See `palisade.write` for `set`, `delete`, `ephemeral` and `if_revision`.

        Raises:
            Conflict: A key does not have the revision that `if_revision` requires.
            LockLost: The session is known to have ended.
            Unavailable: `timeout` seconds have passed. If `in_doubt` is set, the write may have been applied.
        """
        write, call = Write(set, delete, ephemeral, if_revision, None), _Call(self._client, timeout, self._lease)
        # The write's own lookup has no time limit, so it must find the answer ready.
        call.shard_of(write._key)
        return run(write.send(call, BLOCKING))


def get_item(client: Client, key: str, *, timeout: float) -> Item | None:
    """Returns a key with its value and revisions, or `None` if the key does not exist.

    The read is linearizable, and raises `Unavailable` after `timeout` seconds.
    """
    return run(_reads.get_item(_Call(client, timeout), BLOCKING, key, "linearizable"))


def list_items(client: Client, prefix: str, *, timeout: float) -> list[Item]:
    """Returns the items whose keys begin with `prefix`, ordered by key.

    The list shows one moment of each shard. The call raises `Unavailable` after `timeout` seconds in total.
    """
    return run(_reads.list_items(_Call(client, timeout), BLOCKING, prefix, "linearizable"))
