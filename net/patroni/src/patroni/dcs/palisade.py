"""Palisade as Patroni's distributed configuration store (DCS). Patroni finds this module by its folder and file name.

The leader key and the member key are ephemeral keys. Each has its own session, which is renewed only by calls from
Patroni's loop. All other keys are lasting (persistent) keys. After a restart, or a change of the TTL or the
credentials, a new session takes over the ephemeral keys by compare-and-set.

A value that is too large for a key is packed: compressed, and encoded as text. If a packed configuration is still too
large, it is split over several keys, and the `config` key names their prefix.

The store is a single file because Patroni does not load packages, and because some users install it by copying.
"""

from __future__ import annotations

import base64
import copy
import hashlib
import json
import logging
import sys
import threading
import time
import traceback
import uuid
import zlib
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import palisade
from palisade import manual
from patroni import psycopg
from patroni.config import Config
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
    dcs_modules,
)
from patroni.exceptions import DCSError, PatroniFatalException
from patroni.postgresql.config import parse_dsn, read_recovery_param_value
from patroni.utils import parse_bool, parse_int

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

VALUE_MAX = 16 * 1024
# More than the 1.5 MiB that etcd accepts by default.
UNPACKED_MAX = 2 * 1024 * 1024
# How a packed value begins, and how the names of a configuration's parts begin. Neither is valid JSON, so an older
# store cannot mistake such a value for a configuration with default settings.
PACKED, PARTS = "zlib:", "config-parts/"
# A member that can read packed values has this field in its key.
READS_PACKED = "palisade_reads_packed"

T = TypeVar("T")
Timer = Callable[[], float]
Clusters = Cluster | dict[int, Cluster]


class PalisadeError(DCSError):
    """Palisade did not respond in time, or rejected the request."""


class _TooLarge(palisade.Error):
    """A value cannot be stored because of its size."""


def _json(text: str | None) -> dict[str, Any] | None:
    try:
        value = json.loads(text or "")
    except ValueError:
        return None
    return value if isinstance(value, dict) else None


def _ttl_problem(ttl: object) -> str | None:
    is_too_long = (parse_int(ttl) or 0) > TTL_MAX
    return f"ttl {ttl} is too long for Palisade; hint: set it to at most {TTL_MAX}" if is_too_long else None


def _text(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def _fits(value: str) -> bool:
    return len(value.encode()) <= VALUE_MAX


def _unpack(value: str) -> str:
    """Returns a damaged value as it is. Patroni treats it like any invalid JSON, and the leader replaces it."""
    if value.startswith(PACKED):
        with suppress(ValueError, zlib.error):
            return zlib.decompressobj().decompress(base64.b64decode(value[len(PACKED) :]), UNPACKED_MAX).decode()
    return value


def _values(items: Mapping[str, palisade.Item]) -> dict[str, str]:
    """Returns the values as Patroni wrote them. The items must be in the order of their keys."""
    values = {name: item.value for name, item in items.items()}
    if (prefix := values.get("config", "")).startswith(PARTS):
        values["config"] = "".join(value for name, value in values.items() if name.startswith(prefix))
    return {name: _unpack(value) for name, value in values.items() if not name.startswith(PARTS)}


def _options(section: object) -> dict[str, Any]:
    """Returns the client's arguments for a `palisade` section, or raises `ValueError`."""
    if not isinstance(section, dict):
        raise ValueError("the section is missing; hint: to use another store, pause and restart Patroni")
    if unknown := sorted(section.keys() - {*OPTIONS, *INHERITED}):
        raise ValueError(f"unknown option palisade.{unknown[0]}; hint: the valid options are {', '.join(OPTIONS)}")
    if not isinstance(section.get("cluster_id", ""), str):
        raise ValueError("palisade.cluster_id must be a string; hint: put it in quotes")
    if not isinstance(section.get("token"), str | None):
        raise ValueError("palisade.token must be a string; hint: put it in quotes")
    return {name: copy.copy(section[name]) for name in OPTIONS if name in section}


def _list(client: palisade.Client, path: str, left: Timer) -> dict[str, palisade.Item]:
    return {item.key[len(path) :]: item for item in manual.list_items(client, path, timeout=left())}


class _Lease:
    """An ephemeral key, and one session after another to hold it."""

    def __init__(self, key: str) -> None:
        self._key = key
        self._current: tuple[palisade.Client, manual.Session] | None = None
        # The session in which this process last tried to write the key.
        self.writer = ""

    def renew(self, client: palisade.Client, ttl: int, left: Timer) -> manual.Session:
        """A session that is replaced is left to expire, because it keeps its key until the new one takes that over."""
        opener, session = self._current or (None, None)
        if session and opener is client and session.ttl == ttl:
            with suppress(palisade.LockLost):
                session.renew(timeout=left())
                return session
        session = manual.Session(client, self._key, ttl=ttl, timeout=left())
        self._current = client, session
        return session

    def hold(
        self, client: palisade.Client, ttl: int, left: Timer, value: str, may_replace: Callable[[palisade.Item], bool]
    ) -> int:
        """Renews or writes the key. Returns its revision, or 0 if a read has shown an item that must stay."""
        while True:
            session = self.renew(client, ttl, left)
            item = manual.get_item(client, self._key, timeout=left())
            if item and (item.session_id, item.value) == (session.id, value):
                return item.modified
            if item and not may_replace(item):
                return 0
            guard = {self._key: item.modified if item else 0}
            try:
                self.writer = session.id
                return session.write(ephemeral={self._key: value}, if_revision=guard, timeout=left())
            except (palisade.Conflict, palisade.LockLost, palisade.Unavailable):
                # The old session or the new one may just have ended. Only another read tells who has the key.
                if not left():
                    raise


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
        try:
            self._options = _options(config)
            self._client = palisade.Client(owner=self._name, **self._options)
        except (TypeError, ValueError, OSError) as error:
            raise PatroniFatalException(f"invalid `palisade` section in the configuration: {error}") from error
        self._ttl = 0
        self.set_ttl(config.get("ttl") or 30)
        self.set_retry_timeout(config.get("retry_timeout") or 10)
        self._leader_lease = _Lease(self.leader_path)
        # Lasting keys are written in this one too, so that no write extends the leadership.
        self._member_lease = _Lease(self.member_path)
        # PostgreSQL's system ID, as last read.
        self._system_id: str | None = None
        # The options of the last reload, and an event that is set when they are in use or no longer wanted.
        self._wanted, self._reloaded = self._options, threading.Event()
        self._reloaded.set()
        # Is held to replace the client. Patroni's REST API calls the store from other threads.
        self._switching = threading.Lock()
        # The revision of the leader key when this process last held it, or 0.
        self._leadership = 0
        if not self._ctl:
            if whole := _daemon_config():
                _StartCheck(whole).wait(self)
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

    def reload_config(self, config: Config | dict[str, Any]) -> None:
        """Applies the timeouts, and starts to use a changed `palisade` section as soon as that section works.

        Until then, or if the section is invalid, the store logs the cause and keeps its connection.
        """
        super().reload_config(config)
        try:
            if (options := _options(config.get("palisade"))) == self._wanted:
                return
            client = palisade.Client(owner=self._name, **options)
        except (TypeError, ValueError, OSError) as error:
            # A section that is still being tried has been withdrawn.
            with self._switching:
                self._reloaded.set()
                self._wanted = self._options
            logger.error("ignoring the invalid `palisade` section: %s", error)
            return
        with self._switching:
            self._reloaded.set()
            self._wanted, self._reloaded = options, threading.Event()
        # A thread tries the section, because a wrong URL must not delay the renewal of the leader key.
        arguments = client, options, self._reloaded
        threading.Thread(target=self._adopt, args=arguments, name="palisade-reload", daemon=True).start()
        self._reloaded.wait(min(self.loop_wait, self._retry_timeout * ROUTINE))

    def _adopt(self, client: palisade.Client, options: dict[str, Any], done: threading.Event) -> None:
        while not done.is_set():
            try:
                danger = self._probe(client, is_pinned=bool(options.get("cluster_id")))
            except palisade.Error as error:
                logger.error("cannot use the new `palisade` section yet: %s", error)
                done.wait(self.loop_wait)
                continue
            with self._switching:
                if done.is_set():
                    break
                if danger:
                    # This is final, or the next short outage of the present cluster would move the member after all.
                    logger.error("ignoring the new `palisade` section: %s", danger)
                    self._wanted = self._options
                else:
                    client, self._client, self._options = self._client, client, options
                    logger.info("now using the new `palisade` section")
                    self.event.set()
                done.set()
        client.close()

    def _probe(self, client: palisade.Client, is_pinned: bool) -> str | None:
        """Reads and writes with a new client. Returns a reason if using that client could add a second primary."""
        left, path, probe = self._timer(), self.client_path(""), f"probes/{uuid.uuid4().hex}"
        system_id = _values(_list(client, path, left)).get(self._INITIALIZE)
        if self._system_id and system_id != self._system_id and (system_id or not is_pinned):
            return "that cluster does not have this database; hint: check the URLs, or set cluster_id if it is empty"
        session = manual.Session(client, path + probe, ttl=self._ttl, timeout=left())
        session.write(ephemeral={path + probe: self._name}, timeout=left())
        old: dict[str, str] = {}
        with suppress(palisade.Error):
            old = _values(_list(self._client, path, self._timer(ROUTINE)))
        session.write(delete=[path + probe], timeout=left())
        has_others = any(name.startswith(self._MEMBERS) and path + name != self.member_path for name in old)
        if probe not in old and has_others and not parse_bool((_json(old.get(self._CONFIG)) or {}).get("pause")):
            return "the other members use another cluster; hint: check the URLs, or run `patronictl pause` first"
        return None

    def _call(self, what: str, operation: Callable[[palisade.Client, Timer], T], part: float = 1.0) -> T:
        """Runs an operation, and again if it has failed with a client that is then replaced. Raises `PalisadeError`."""
        left, may_reconnect = self._timer(part), True
        while True:
            client = self._client
            try:
                return operation(client, left)
            except palisade.Error as error:
                if isinstance(error, palisade.NotAllowed) and may_reconnect:
                    may_reconnect = False
                    self._reconnect(client)
                elif isinstance(error, (palisade.NotAllowed, palisade.Unauthenticated, palisade.Unavailable)):
                    self._reloaded.wait(left() if client is self._client else 0)
                if client is self._client or error.in_doubt or not left():
                    # Patroni does not log the cause.
                    level = logging.WARNING if isinstance(error, palisade.Conflict) else logging.ERROR
                    logger.log(level, "%s", text := f"cannot {what}: {error}")
                    raise PalisadeError(text) from error

    def _reconnect(self, client: palisade.Client) -> None:
        """Starts afresh, in case the token file now has a token with another name.

        New sessions are not enough: the old client writes nothing until it has cancelled its unconfirmed writes, and
        only the old name may cancel them.
        """
        with self._switching, suppress(ValueError, OSError):
            if client is self._client:
                self._client = palisade.Client(owner=self._name, **self._options)
                client.close()

    def _items(self, path: str) -> dict[str, palisade.Item]:
        items = self._call(f"read {path}", lambda client, left: _list(client, path, left))
        if item := items.get(self.initialize_path.removeprefix(path)):
            self._system_id = item.value
        return items

    def _cluster_of(self, items: Mapping[str, palisade.Item]) -> Cluster:
        values = _values(items)
        members = {
            name: Member.from_node(item.modified, name, item.session_id, values[key])
            for key, item in items.items()
            if (name := key.removeprefix(self._MEMBERS)) != key
        }
        for member in members.values():
            member.data.pop(READS_PACKED, None)
        leader = None
        if held := items.get(self._LEADER):
            leader = Leader(held.modified, held.session_id, members.get(held.value) or Member(-1, held.value, None, {}))
        config, failover, sync, history = map(items.get, (self._CONFIG, self._FAILOVER, self._SYNC, self._HISTORY))
        return Cluster(
            values.get(self._INITIALIZE),
            ClusterConfig.from_node(config.modified, values[self._CONFIG]) if config else None,
            leader,
            Status.from_node(values.get(self._STATUS) or values.get(self._LEADER_OPTIME)),
            list(members.values()),
            Failover.from_node(failover.modified, values[self._FAILOVER]) if failover else None,
            SyncState.from_node(sync.modified, values[self._SYNC]) if sync else SyncState.empty(),
            TimelineHistory.from_node(history.modified, values[self._HISTORY]) if history else None,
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
        return loader(path)

    def _hold_leader(self, may_take_over: bool) -> bool:
        """Renews the leader key, or creates it. With `may_take_over`, an earlier process of this member may own it."""
        lease = self._leader_lease

        def is_ours(item: palisade.Item) -> bool:
            return item.value == self._name and (may_take_over or item.session_id == lease.writer)

        self._leadership = self._call(
            f"hold {self.leader_path}", lambda client, left: lease.hold(client, self._ttl, left, self._name, is_ours)
        )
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
            item = self._items(self.leader_path).get("")
        except PalisadeError:
            return False
        return bool(item and item.value == self._name and self._write(self.leader_path, None, item.modified))

    def touch_member(self, data: dict[str, Any]) -> bool:
        """Renews the member key, and stores `data` in the key if the data has changed."""

        def touch(client: palisade.Client, left: Timer) -> int:
            value = self._pack(client, left, _text({**data, READS_PACKED: True}))
            return self._member_lease.hold(client, self._ttl, left, value, lambda _: True)

        return bool(self._try(self.member_path, touch, ROUTINE))

    def _pack(self, client: palisade.Client, left: Timer, value: str, *, may_split: bool = False) -> str:
        """Returns the text to store for a value, or raises `_TooLarge`."""
        if _fits(value):
            return value
        if (size := len(value.encode())) > UNPACKED_MAX:
            raise _TooLarge(f"the value has {size} bytes, and the limit is 2 MiB")
        packed = PACKED + base64.b64encode(zlib.compress(value.encode(), 9)).decode()
        if not (may_split or _fits(packed)):
            raise _TooLarge(f"the compressed value has {len(packed)} bytes, and the limit is 16 KiB")
        for name, item in _list(client, self.members_path, left).items():
            if (self._ctl or name != self._name) and READS_PACKED not in (_json(_unpack(item.value)) or {}):
                raise _TooLarge(f"member {name} cannot read values over 16 KiB; hint: upgrade palisade-patroni there")
        return packed

    def _try(self, key: str, write: Callable[[palisade.Client, Timer], int], part: float = 1.0) -> int:
        """Returns the revision of a write, or 0 after a failure."""
        try:
            return self._call(f"write {key}", write, part)
        except PalisadeError:
            return 0

    def _write(
        self, key: str, value: str | None, version: int | None = None, *, as_leader: bool = False, part: float = 1.0
    ) -> int:
        """Sets a lasting key, or deletes a key if the value is None. Returns the revision, or 0 after a failure."""
        guards = {} if version is None else {key: int(version)}
        if as_leader:
            # As a guard, 0 would let the write pass while there is no leader.
            if not (leadership := self._leadership):
                logger.warning("cannot write %s: this member is not the leader", key)
                return 0
            guards = {self.leader_path: leadership, **guards}

        def write(client: palisade.Client, left: Timer) -> int:
            session = self._member_lease.renew(client, self._ttl, left)
            if value is None:
                return session.write(delete=[key], if_revision=guards, timeout=left())
            try:
                text = self._pack(client, left, value)
            except _TooLarge as error:
                if key != self.status_path:
                    raise
                # Without the leader's current position, a replica that lags far behind could be promoted.
                logger.error("omitting the positions of the slots from %s: %s", key, error)
                text = self._pack(client, left, _text({**json.loads(value), "slots": None, "retain_slots": []}))
            return session.write(set={key: text}, if_revision=guards, timeout=left())

        return self._try(key, write, part)

    def initialize(self, create_new: bool = True, sysid: str = "") -> bool:
        """Stores the system ID in the `initialize` key. With `create_new`, the key must not exist yet."""
        return bool(self._write(self.initialize_path, sysid, 0 if create_new else None))

    def cancel_initialization(self) -> bool:
        """Deletes the `initialize` key."""
        return bool(self._write(self.initialize_path, None))

    def set_config_value(self, value: str, version: int | None = None) -> bool:
        """Writes the dynamic configuration. If `version` is given, the key must have that revision.

        The write fails if the configuration has a `ttl` above the cluster's limit.
        """
        if problem := _ttl_problem((_json(value) or {}).get("ttl")):
            logger.error("cannot write %s: %s", self.config_path, problem)
            return False
        return bool(self._try(self.config_path, lambda client, left: self._write_config(client, left, value, version)))

    def _write_config(self, client: palisade.Client, left: Timer, value: str, version: int | None) -> int:
        """Writes the parts first and the `config` key last, so that readers see one whole configuration."""
        path, text, parts = self.client_path(""), self._pack(client, left, value, may_split=True), {}
        before = _list(client, path, left)
        if (ttl := parse_int((_json(value) or {}).get("ttl")) or 0) > self._ttl:
            # If the cluster refuses this TTL, no member could renew its keys, or correct the configuration.
            manual.Session(client, self.config_path, ttl=ttl, timeout=left())
        if not _fits(text):
            if version is None:
                version = before[self._CONFIG].modified if self._CONFIG in before else 0
            # A retry uses the same names, so failed attempts do not pile up.
            prefix = f"{PARTS}{version}-{hashlib.sha256(text.encode()).hexdigest()[:16]}/"
            parts = {f"{prefix}{at:07}": text[at : at + VALUE_MAX] for at in range(0, len(text), VALUE_MAX)}
            text = prefix
        session = self._member_lease.renew(client, self._ttl, left)
        guard = {} if version is None else {self.config_path: int(version)}
        for name in sorted(parts.keys() - before.keys()):
            session.write(set={path + name: parts[name]}, if_revision=guard, timeout=left())
        revision = session.write(set={self.config_path: text}, if_revision=guard, timeout=left())
        # Any other writer of these parts has a guard that is now false. After a failure, the next change deletes them.
        with suppress(palisade.Error):
            for name in before.keys() - parts.keys():
                if name.startswith(PARTS):
                    session.write(delete=[path + name], timeout=left())
        return revision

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
        """Writes as many of the newest timelines as fit into a key. This process must hold the leader key."""
        if not _fits(value):
            lines = json.loads(value)
            sizes = accumulate(len(_text(line)) + 1 for line in reversed(lines))
            value = _text(lines[-max(sum(size < VALUE_MAX for size in sizes), 1) :])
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
        except PalisadeError:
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
            client = self._client
            try:
                for keys in client.follow(self.client_path("")):
                    leader = keys.get(self.leader_path)
                    status = None if leader == self._name else keys.get(self.status_path)
                    earlier, seen = seen, (leader, keys.get(self.config_path), status)
                    if earlier not in (None, seen):
                        self.event.set()
            except palisade.Closed:
                pass
            except palisade.Error as error:
                logger.warning("cannot watch %s: %s", self.client_path(""), error)
                time.sleep(self.loop_wait)
                continue
            if client is self._client:
                return


def _daemon_config() -> Config | None:
    """The whole configuration, if Patroni's daemon is the caller. Patroni passes a store only its own section."""
    configs = (frame.f_locals.get("config") for frame, _ in traceback.walk_stack(sys._getframe()))
    return next((config for config in configs if isinstance(config, Config)), None)


class _StartCheck:
    """Holds Patroni back, before it touches PostgreSQL, if a switch-over from another store has gone wrong."""

    def __init__(self, config: Config) -> None:
        self._config = config
        # Remembered, because the next wrong step stops that server, and this replica lacks its latest commits.
        self._upstream: str | None = None

    def wait(self, store: AbstractDCS) -> None:
        while True:
            with suppress(DCSError):
                if not (problem := self.problem(store.get_cluster())):
                    return
                logger.error('refusing to start: %s. See "Switch over from etcd" in the Palisade manual', problem)
            time.sleep(1)

    def problem(self, cluster: Cluster) -> str | None:
        return self._copied_keys(cluster) or self._second_store(cluster) or self._primary_elsewhere(cluster)

    def _copied_keys(self, cluster: Cluster) -> str | None:
        for name, key in (("leader", cluster.leader), ("member", cluster.get_member(self._config["name"], False))):
            if key and not key.session:
                return f"the {name} key was copied, and never expires; hint: delete the keys with `patronictl remove`"
        return None

    def _second_store(self, cluster: Cluster) -> str | None:
        """Patroni takes the first store that it can import, which may be a different store on another host."""
        stores = (module.rpartition(".")[2] for module in dcs_modules())
        other = next((name for name in stores if name != "palisade" and name in self._config), None)
        if other and not cluster.config:
            return f"both `{other}` and `palisade` are configured; hint: remove one, and restart Patroni"
        return None

    def _primary_elsewhere(self, cluster: Cluster) -> str | None:
        """A replica that knows of no other member promotes itself without asking anybody."""
        cached = self._config.dynamic_configuration
        settings = (cluster.config.data if cluster.config else None) or cached
        # A standby cluster is meant to follow a server outside its store.
        is_standby_cluster = cached.get("standby_cluster") or settings.get("standby_cluster")
        if cluster.leader or parse_bool(settings.get("pause")) or is_standby_cluster:
            return None
        known = {member.name for member in cluster.members}
        if parse_bool(settings.get("failsafe_mode")):
            known.update(cluster.failsafe or ())
        if not self._upstream and known <= {self._config["name"]}:
            self._upstream = self._live_upstream()
        return self._upstream and (
            f"this replica found its upstream server {self._upstream} running, but Palisade has no leader, "
            "so it could become a second primary; hint: return to the old store, and pause the cluster first"
        )

    def _standby_settings(self) -> dict[str, str]:
        """The settings that Patroni last wrote for PostgreSQL, or none if PostgreSQL is not a standby."""
        section = self._config["postgresql"]
        data = Path(section["data_dir"])
        main = Path(section.get("config_dir") or data, section.get("config_base_name", "postgresql") + ".conf")
        # PostgreSQL 12 replaced the second file with the first.
        for mark in ("standby.signal", "recovery.conf"):
            with suppress(OSError):
                lines = (line for file in (main, data / mark) for line in file.read_text(errors="replace").splitlines())
                parts = (line.partition("=") for line in lines)
                return {name.strip(): read_recovery_param_value(value) or "" for name, _, value in parts}
        return {}

    def _live_upstream(self) -> str | None:
        """The address that this replica last followed, if the server there is a primary or is streaming itself."""
        settings = self._standby_settings()
        source = parse_dsn(settings.get("primary_conninfo", "")) or {}
        # A copy of a replica that starts under a new scope is meant to become a primary.
        if "host" not in source or settings.get("cluster_name") != self._config["scope"]:
            return None
        section = self._config["postgresql"]
        host, port = source["host"], source.get("port", "5432")

        def ask(role: str, query: str, **options: str) -> object:
            login = dict(section["authentication"].get(role, {}))
            login.update(options, user=login.pop("username", None), host=host, port=port)
            login["connect_timeout"] = max(self._config["retry_timeout"] // 3, 2)
            with suppress(psycopg.Error), closing(psycopg.connect(**login)) as db, db.cursor() as cursor:
                cursor.execute(query.encode())
                return cursor.fetchall()[0][0]
            return None

        # pg_hba.conf always admits the first question, but only PostgreSQL 14 and newer can answer it.
        is_live = ask("replication", "SHOW in_hot_standby", replication="1") == "off" or ask(
            "superuser",
            "SELECT NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')",
            dbname=section.get("database", "postgres"),
        )
        return f"{host}:{port}" if is_live else None
