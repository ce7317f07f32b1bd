"""Palisade as Patroni's distributed configuration store (DCS). Patroni finds this module by its folder and file name.

The leader key and the member key are ephemeral keys. Each has its own session, which is renewed only by calls from
Patroni's loop. All other keys are lasting (persistent) keys. After a restart or a change of the TTL, a new session
takes over the ephemeral keys by compare-and-set.
"""

from __future__ import annotations

import json
import logging
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import palisade
from palisade import manual
from patroni.dcs import (
    AbstractDCS,
    Cluster,
    ClusterConfig,
    Failover,
    Leader,
    Member,
    Status,
    SyncState,
    TimelineHistory,
)
from patroni.exceptions import DCSError, PatroniFatalException
from patroni.utils import parse_int

if TYPE_CHECKING:
    from patroni.postgresql.mpp import AbstractMPP

logger = logging.getLogger(__name__)

OPTIONS = ("url", "token", "token_file", "authorities", "cluster_id")
# What Patroni copies into the section of its store.
INHERITED = ("namespace", "name", "scope", "loop_wait", "patronictl", "ttl", "retry_timeout")
TTL_MAX = 3600
# The part of `retry_timeout` for a write that every cycle repeats. A cycle can have three, and in an outage they delay
# the read whose failure demotes the primary.
ROUTINE = 1 / 3

Timer = Callable[[], float]
Clusters = Cluster | dict[int, Cluster]


class PalisadeError(DCSError):
    """Palisade did not respond in time, or rejected the request."""


def _json(text: str | None) -> dict[str, Any] | None:
    try:
        value = json.loads(text or "")
    except ValueError:
        return None
    return value if isinstance(value, dict) else None


def _ttl_problem(ttl: object) -> str | None:
    is_too_long = (parse_int(ttl) or 0) > TTL_MAX
    return f"ttl {ttl} is too long for Palisade; hint: set it to at most {TTL_MAX}" if is_too_long else None


class _Lease:
    """One session after another."""

    def __init__(self, client: palisade.Client, key: str) -> None:
        self._client = client
        self._key = key
        self._session: manual.Session | None = None

    def renew(self, ttl: int, left: Timer) -> manual.Session:
        """A session that is replaced is left to expire, because it keeps its key until the new one takes that over."""
        if (session := self._session) and session.ttl == ttl:
            with suppress(palisade.LockLost):
                session.renew(timeout=left())
                return session
        self._session = session = manual.Session(self._client, self._key, ttl=ttl, timeout=left())
        return session


class Palisade(AbstractDCS):
    """The store that Patroni uses when its configuration has a `palisade` section.

    The methods that write a key return `False` if the write fails, and log the cause. A failure to read the cluster, or
    to acquire or renew the leader key, raises `PalisadeError`.
    """

    def __init__(self, config: dict[str, Any], mpp: AbstractMPP) -> None:
        """Creates the store. Raises `PatroniFatalException` if an option is unknown or invalid.

        The options are `url`, `token`, `token_file`, `authorities` and `cluster_id`.
        """
        # The tag keeps all keys of a scope in one shard, so that one key can guard another.
        super().__init__({**config, "scope": f"{{{config['scope']}}}"}, mpp)
        if unknown := sorted(config.keys() - {*OPTIONS, *INHERITED}):
            raise PatroniFatalException(
                f"unknown option palisade.{unknown[0]}; hint: the valid options are {', '.join(OPTIONS)}"
            )
        options = {name: config[name] for name in OPTIONS if name in config}
        if not isinstance(options.get("cluster_id", ""), str):
            raise PatroniFatalException("palisade.cluster_id must be a string; hint: put it in quotes")
        try:
            self._client = palisade.Client(owner=self._name, **options)
        except (TypeError, ValueError, OSError) as error:
            raise PatroniFatalException(f"invalid `palisade` section in the configuration: {error}") from error
        self._ttl = 0
        self.set_ttl(config.get("ttl") or 30)
        self.set_retry_timeout(config.get("retry_timeout") or 10)
        self._leader_lease = _Lease(self._client, self.leader_path)
        # Lasting keys are written in this one too, so that no write extends the leadership.
        self._member_lease = _Lease(self._client, self.member_path)
        # The revision of the leader key when this process last held it, or 0.
        self._leadership = 0
        if not self._ctl:
            threading.Thread(target=self._follow, name="palisade-watch", daemon=True).start()

    @property
    def ttl(self) -> int:
        """How many seconds the leader key and the member key last without a renewal."""
        return self._ttl

    def set_ttl(self, ttl: int) -> None:
        """Sets the TTL for the next renewal. Raises `PatroniFatalException` if the TTL is over 3,600 seconds."""
        if problem := _ttl_problem(ttl):
            raise PatroniFatalException(problem)
        earlier, self._ttl = self._ttl, int(ttl)
        if earlier not in (0, self._ttl):
            # The new `loop_wait` may be longer than the old TTL, so the next cycle must come first.
            self.event.set()

    def set_retry_timeout(self, retry_timeout: int) -> None:
        """Sets how many seconds an operation retries before it fails."""
        self._retry_timeout = retry_timeout

    def _timer(self, part: float = 1.0) -> Timer:
        """Returns a function that tells how many seconds an operation has left."""
        end = time.monotonic() + self._retry_timeout * part
        return lambda: max(end - time.monotonic(), 0.0)

    def _items(self, path: str) -> dict[str, palisade.Item]:
        items = manual.list_items(self._client, path, timeout=self._retry_timeout)
        return {item.key[len(path) :]: item for item in items}

    def _cluster_of(self, items: Mapping[str, palisade.Item]) -> Cluster:
        values = {name: item.value for name, item in items.items()}
        members = {
            name: Member.from_node(item.modified, name, item.session_id, item.value)
            for key, item in items.items()
            if (name := key.removeprefix(self._MEMBERS)) != key
        }
        leader = None
        if held := items.get(self._LEADER):
            leader = Leader(held.modified, held.session_id, members.get(held.value) or Member(-1, held.value, None, {}))
        config, failover, sync, history = map(items.get, (self._CONFIG, self._FAILOVER, self._SYNC, self._HISTORY))
        return Cluster(
            values.get(self._INITIALIZE),
            ClusterConfig.from_node(config.modified, config.value) if config else None,
            leader,
            Status.from_node(values.get(self._STATUS) or values.get(self._LEADER_OPTIME)),
            list(members.values()),
            Failover.from_node(failover.modified, failover.value) if failover else None,
            SyncState.from_node(sync.modified, sync.value) if sync else SyncState.empty(),
            TimelineHistory.from_node(history.modified, history.value) if history else None,
            _json(values.get(self._FAILSAFE)),
        )

    def _postgresql_cluster_loader(self, path: str) -> Cluster:
        return self._cluster_of(self._items(path))

    def _mpp_cluster_loader(self, path: str) -> dict[int, Cluster]:
        groups: dict[int, dict[str, palisade.Item]] = defaultdict(dict)
        for key, item in self._items(path).items():
            group, _, name = key.partition("/")
            if name and self._mpp.group_re.match(group):
                groups[int(group)][name] = item
        return {group: self._cluster_of(items) for group, items in groups.items()}

    def _load_cluster(self, path: str, loader: Callable[[Any], Clusters]) -> Clusters:
        try:
            return loader(path)
        except palisade.Error as error:
            raise self._failure(f"read {path}", error) from error

    def _failure(self, operation: str, error: palisade.Error) -> PalisadeError:
        """Logs the cause, because Patroni does not."""
        logger.error("%s", text := f"cannot {operation}: {error}")
        return PalisadeError(text)

    def _hold_leader(self, may_take_over: bool) -> bool:
        """Renews the leader key, or creates it. An earlier session of this member may still own it."""
        left = self._timer()
        try:
            session = self._leader_lease.renew(self._ttl, left)
            item = manual.get_item(self._client, self.leader_path, timeout=left())
            if item and item.session_id == session.id:
                self._leadership = item.modified
            elif item is None or (may_take_over and item.value == self._name):
                guard = {self.leader_path: item.modified if item else 0}
                key = {self.leader_path: self._name}
                self._leadership = session.write(ephemeral=key, if_revision=guard, timeout=left())
            else:
                self._leadership = 0
        except palisade.Conflict:
            self._leadership = 0
        except palisade.Error as error:
            raise self._failure(f"hold {self.leader_path}", error) from error
        return self._leadership != 0

    def attempt_to_acquire_leader(self) -> bool:
        """Creates the leader key if it does not exist, and returns whether this process holds the key."""
        return self._hold_leader(may_take_over=False)

    def _update_leader(self, leader: Leader) -> bool:
        return self._hold_leader(may_take_over=True)

    def take_leader(self) -> bool:
        """Creates the leader key, or takes it over from an earlier session of this member.

        Returns `False` if another member holds the key, or if the request fails.
        """
        try:
            return self._hold_leader(may_take_over=True)
        except PalisadeError:
            return False

    def _delete_leader(self, leader: Leader) -> bool:
        self._leadership = 0
        try:
            item = manual.get_item(self._client, self.leader_path, timeout=self._retry_timeout)
        except palisade.Error as error:
            self._failure(f"delete {self.leader_path}", error)
            return False
        return bool(item and item.value == self._name and self._write(self.leader_path, None, item.modified))

    def touch_member(self, data: dict[str, Any]) -> bool:
        """Renews the member key, and stores `data` in the key if the data has changed."""
        left, value = self._timer(ROUTINE), json.dumps(data, separators=(",", ":"))
        try:
            session = self._member_lease.renew(self._ttl, left)
            item = manual.get_item(self._client, self.member_path, timeout=left())
            if item is None or (item.session_id, item.value) != (session.id, value):
                guard = {self.member_path: item.modified if item else 0}
                session.write(ephemeral={self.member_path: value}, if_revision=guard, timeout=left())
        except palisade.Error as error:
            self._failure(f"write {self.member_path}", error)
            return False
        return True

    def _write(
        self, key: str, value: str | None, version: int | None = None, *, as_leader: bool = False, part: float = 1.0
    ) -> int:
        """Sets a lasting key, or deletes a key if the value is None. Returns the revision, or 0 after a failure."""
        left, guards = self._timer(part), {} if version is None else {key: int(version)}
        if as_leader:
            # As a guard, 0 would let the write pass while there is no leader.
            if not (leadership := self._leadership):
                logger.warning("cannot write %s: this member is not the leader", key)
                return 0
            guards = {self.leader_path: leadership, **guards}
        try:
            session = self._member_lease.renew(self._ttl, left)
            if value is None:
                return session.write(delete=[key], if_revision=guards, timeout=left())
            return session.write(set={key: value}, if_revision=guards, timeout=left())
        except palisade.Conflict as conflict:
            logger.warning("cannot write %s: %s", key, conflict)
        except palisade.Error as error:
            self._failure(f"write {key}", error)
        return 0

    def initialize(self, create_new: bool = True, sysid: str = "") -> bool:
        """Stores the system ID in the `initialize` key. With `create_new`, the key must not exist yet."""
        return bool(self._write(self.initialize_path, sysid, 0 if create_new else None))

    def cancel_initialization(self) -> bool:
        """Deletes the `initialize` key."""
        return bool(self._write(self.initialize_path, None))

    def set_config_value(self, value: str, version: int | None = None) -> bool:
        """Writes the dynamic configuration. If `version` is given, the key must have that revision.

        The write fails if the configuration has a `ttl` of more than 3,600 seconds.
        """
        if problem := _ttl_problem((_json(value) or {}).get("ttl")):
            logger.error("cannot write %s: %s", self.config_path, problem)
            return False
        return bool(self._write(self.config_path, value, version))

    def set_failover_value(self, value: str, version: int | None = None) -> bool:
        """Writes the `failover` key. If `version` is given, the key must have that revision."""
        return bool(self._write(self.failover_path, value, version))

    def set_sync_state_value(self, value: str, version: int | None = None) -> int | bool:
        """Writes the `sync` key, and returns the new revision, or `False` after a failure.

        This process must hold the leader key. If `version` is given, the `sync` key must have that revision.
        """
        return self._write(self.sync_path, value, version, as_leader=True) or False

    def delete_sync_state(self, version: int | None = None) -> bool:
        """Deletes the `sync` key.

        This process must hold the leader key. If `version` is given, the `sync` key must have that revision.
        """
        return bool(self._write(self.sync_path, None, version, as_leader=True))

    def set_history_value(self, value: str) -> bool:
        """Writes the timeline history. This process must hold the leader key."""
        return bool(self._write(self.history_path, value, as_leader=True, part=ROUTINE))

    def _write_leader_optime(self, last_lsn: str) -> bool:
        return bool(self._write(self.leader_optime_path, last_lsn, as_leader=True, part=ROUTINE))

    def _write_status(self, value: str) -> bool:
        return bool(self._write(self.status_path, value, as_leader=True, part=ROUTINE))

    def _write_failsafe(self, value: str) -> bool:
        return bool(self._write(self.failsafe_path, value, as_leader=True, part=ROUTINE))

    def delete_cluster(self) -> bool:
        """Deletes the keys of this Patroni cluster one by one, and returns whether all keys were deleted."""
        try:
            items = self._items(self.client_path("")).values()
        except palisade.Error as error:
            self._failure(f"delete {self.client_path('')}", error)
            return False
        # Another session's key can be deleted only with its revision.
        deleted = [self._write(item.key, None, None if item.lasting else item.modified) for item in items]
        return all(deleted)

    def watch(self, leader_version: int | None, timeout: float) -> bool:
        """Waits for about `timeout` seconds, and returns `True` early if Patroni's loop should run.

        A change of the leader or the configuration ends the wait. On a replica, so does a change of the status.
        """
        # A replica waits a little longer, so that the leader's next write starts its cycle.
        try:
            return super().watch(None, timeout + (0.5 if leader_version else 0))
        finally:
            self.event.clear()

    def _follow(self) -> None:
        """Wakes the loop when the leader or the configuration changes, and on a replica also when the status does."""
        seen = None
        while True:
            try:
                for keys in self._client.follow(self.client_path("")):
                    leader = keys.get(self.leader_path)
                    status = None if leader == self._name else keys.get(self.status_path)
                    earlier, seen = seen, (leader, keys.get(self.config_path), status)
                    if earlier not in (None, seen):
                        self.event.set()
                return
            except palisade.Error as error:
                logger.warning("cannot watch %s: %s", self.client_path(""), error)
                time.sleep(self.loop_wait)
