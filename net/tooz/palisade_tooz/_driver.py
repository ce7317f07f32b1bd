"""The tooz driver, with groups and elections."""

from __future__ import annotations

import functools
import logging
import os
import random
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar, cast
from urllib.parse import unquote_to_bytes

import palisade
import tooz
from oslo_utils import netutils
from palisade import persistent
from tooz import coordination, utils
from tooz.coordination import Characteristics, CoordinatorResult

from ._clients import Clients
from ._errors import translated
from ._groups import Group, quoted
from ._lock import Lock
from ._member import Member

if TYPE_CHECKING:
    from typing import Concatenate, ParamSpec

    from tooz.coordination import Capabilities

    P = ParamSpec("P")

T = TypeVar("T")

logger = logging.getLogger("palisade.tooz")

OPTIONS = ("timeout", "patience", "namespace", "token_file", "authorities", "cluster_id", "executor")
# The longest pauses after the first conflict, and after many.
BACKOFF_MIN, BACKOFF_MAX = 0.01, 0.5


def _capabilities(member: palisade.Item) -> Capabilities | None:
    return cast("Capabilities | None", utils.loads(member.value.encode(errors="surrogateescape")))


def _seconds(options: dict[str, Any], name: str, default: float) -> float:
    try:
        return float(options.get(name, default))
    except ValueError:
        raise ValueError(f"{name} must be a number of seconds, not {options[name]!r}") from None


def _submitted(
    method: Callable[Concatenate[Driver, P], T],
) -> Callable[Concatenate[Driver, P], CoordinatorResult[T]]:
    """Runs a method on the driver's executor, and again if another member has changed a key that it has read."""

    @functools.wraps(method)
    def submit(driver: Driver, /, *args: P.args, **kwargs: P.kwargs) -> CoordinatorResult[T]:
        def run() -> T:
            backoff = BACKOFF_MIN
            while True:
                with translated(), suppress(palisade.Conflict):
                    return driver._clients.call(lambda _: method(driver, *args, **kwargs))
                time.sleep(random.uniform(0, backoff))
                backoff = min(backoff * 2, BACKOFF_MAX)

        return CoordinatorResult(driver._executor.submit(run))

    return submit


class Driver(coordination.CoordinationDriverCachedRunWatchers, coordination.CoordinationDriverWithExecutor):
    """The tooz driver for `palisade://HOST:PORT,HOST:PORT?OPTION=VALUE`. Use `palisade+https://` for TLS.

    The driver renews its session in the background, so you need not call `heartbeat`. An outage raises
    `ToozConnectionError`, and other Palisade errors raise `ToozError`. The methods for groups and members return a
    future, whose `get` returns the result or raises the error.
    """

    CHARACTERISTICS = (
        # As with ZooKeeper, the client renews its session without the application's heartbeat.
        Characteristics.NON_TIMEOUT_BASED,
        Characteristics.DISTRIBUTED_ACROSS_THREADS,
        Characteristics.DISTRIBUTED_ACROSS_PROCESSES,
        Characteristics.DISTRIBUTED_ACROSS_HOSTS,
        Characteristics.LINEARIZABLE,
    )

    def __init__(self, member_id: bytes, parsed_url: netutils.SplitResult, options: dict[str, Any]) -> None:
        """Validates the URL and options, and raises `ToozError` if they are invalid.

        The options are `timeout` (the TTL in seconds), `patience`, `namespace`, `token_file`, `authorities` and
        `cluster_id`. An unknown option causes a warning.
        """
        super().__init__(member_id, parsed_url, options)
        options = self._options
        # A service may pass options that are meant for other drivers.
        if unknown := sorted(options.keys() - OPTIONS):
            logger.warning(
                "ignoring unknown options: %s; hint: the valid options are %s", ", ".join(unknown), ", ".join(OPTIONS)
            )
        scheme = "https" if parsed_url.scheme.endswith("https") else "http"
        urls = [f"{scheme}://{host}{parsed_url.path}" for host in parsed_url.netloc.split(",") if host]
        self._namespace = options.get("namespace", "tooz")
        self._leaderships: dict[str, palisade.Election] = {}
        # By process ID, because a forked child must not keep the memberships of its parent alive.
        self._members: dict[int, Member] = {}
        try:
            if scheme == "https" and not urls:
                raise ValueError(
                    "palisade+https:// needs a host; hint: use a URL such as palisade+https://proxy.example:7701"
                )
            self._ttl = _seconds(options, "timeout", 30)
            self._new_client = functools.partial(
                persistent.Client,
                urls or None,
                ttl=self._ttl,
                patience=_seconds(options, "patience", 10),
                token_file=options.get("token_file"),
                authorities=options.get("authorities"),
                cluster_id=options.get("cluster_id"),
            )
            self._clients = Clients(self._new_client())
        except (ValueError, OSError) as error:
            raise tooz.ToozError(f"invalid Palisade URL: {error}") from error

    @property
    def _client(self) -> palisade.Client:
        return self._clients.current()

    def _member(self) -> Member:
        new = Member(self._member_id, self._clients, self._ttl / 3)
        if (member := self._members.setdefault(os.getpid(), new)) is new:
            member.start()
        return member

    def _group(self, group_id: bytes) -> Group:
        return Group(self._namespace, group_id)

    def _start(self) -> None:
        with translated():
            self._client.get(f"{self._namespace}/groups/")
        self._member()

    def _stop(self) -> None:
        if member := self._members.get(os.getpid()):
            member.stop()
        self._clients.close()
        self._clients, self._members, self._leaderships = Clients(self._new_client()), {}, {}

    def get_lock(self, name: bytes) -> Lock:
        """Returns a lock with this name, without acquiring the lock."""
        return Lock(name, f"{self._namespace}/locks/{quoted(name)}", lambda: self._clients)

    @_submitted
    def create_group(self, group_id: bytes) -> None:
        """Creates a group, which exists until it is deleted. Raises `GroupAlreadyExist` if the group exists."""
        try:
            self._client.set(self._group(group_id).key, "", if_revision=0)
        except palisade.Conflict:
            raise coordination.GroupAlreadyExist(group_id) from None

    @_submitted
    def delete_group(self, group_id: bytes) -> None:
        """Deletes an empty group. Raises `GroupNotEmpty` if it has members, and `GroupNotCreated` if it is missing."""
        group = self._group(group_id)
        revision = group.revision(self._client)
        if group.members(self._client):
            raise coordination.GroupNotEmpty(group_id)
        self._client.delete(group.key, if_revision=revision)

    @_submitted
    def get_groups(self) -> list[bytes]:
        """Returns the IDs of all groups in the namespace."""
        prefix = f"{self._namespace}/groups/"
        return [unquote_to_bytes(key.removeprefix(prefix)[1:-1]) for key in self._client.list_keys(prefix)]

    @_submitted
    def join_group(self, group_id: bytes, capabilities: Capabilities | None = None) -> None:
        """Adds this member to a group, until the member leaves. If its session ends, the driver joins again.

        The serialized capabilities can be at most 16 KiB. Raises `GroupNotCreated` if the group does not exist, and
        `MemberAlreadyExist` if the group already has this member.
        """
        self._member().join(self._group(group_id), utils.dumps(capabilities))
        self._joined_groups.add(group_id)

    @_submitted
    def leave_group(self, group_id: bytes) -> None:
        """Removes this member from a group. Raises `MemberNotJoined` if the member is not in the group."""
        self._joined_groups.discard(group_id)
        self._member().leave(self._group(group_id))

    @_submitted
    def update_capabilities(self, group_id: bytes, capabilities: Capabilities) -> None:
        """Replaces this member's capabilities in a group. Raises `MemberNotJoined` if it is not in the group."""
        self._member().update(self._group(group_id), utils.dumps(capabilities))

    @_submitted
    def get_members(self, group_id: bytes) -> set[bytes]:
        """Returns the IDs of a group's members. Raises `GroupNotCreated` if the group does not exist."""
        return set(self._group(group_id).members(self._client))

    @_submitted
    def get_members_with_capabilities(self, group_id: bytes) -> dict[bytes, Capabilities | None]:
        """Returns the capabilities of each member of a group. Raises `GroupNotCreated` if the group does not exist."""
        members = self._group(group_id).members(self._client)
        return {member_id: _capabilities(member) for member_id, member in members.items()}

    @_submitted
    def get_member_capabilities(self, group_id: bytes, member_id: bytes) -> Capabilities | None:
        """Returns a member's capabilities. Raises `MemberNotJoined` if the member is not in the group."""
        return _capabilities(self._group(group_id).member(self._client, member_id))

    @_submitted
    def get_member_info(self, group_id: bytes, member_id: bytes) -> dict[str, Any]:
        """Returns a dict with a member's `capabilities`. It has no timestamps, because Palisade does not store them."""
        return {"capabilities": _capabilities(self._group(group_id).member(self._client, member_id))}

    @_submitted
    def get_leader(self, group_id: bytes) -> Any:
        """Returns the member ID of the group's leader, or `None` if there is no leader.

        The return type is `Any` because tooz's own annotation omits the `None` that tooz's tests require.
        """
        leader = self._client.leader(self._group(group_id).leader_key)
        return None if leader is None else unquote_to_bytes(leader.value)

    def run_elect_coordinator(self) -> None:
        """Tries, without waiting, to become the leader of each group that has an `elected_as_leader` callback.

        If this member becomes a group's leader, the group's callbacks run.
        """
        for group_id, hooks in list(self._hooks_elected_leader.items()):
            key = self._group(group_id).leader_key
            if not hooks or ((held := self._leaderships.get(key)) and held.valid):
                continue
            with translated():
                leadership = self._client.elect(key, quoted(self._member_id)).acquire(blocking=False)
            if leadership:
                self._leaderships[key] = leadership
                hooks.run(coordination.LeaderElected(group_id, self._member_id))

    def stand_down_group_leader(self, group_id: bytes) -> bool:
        """Resigns as the leader of a group. Returns `False` if this member was not the leader."""
        if leadership := self._leaderships.pop(self._group(group_id).leader_key, None):
            has_led = persistent.confirm(leadership)
            with suppress(palisade.LockLost):
                leadership.release()
                return has_led
        return False

    def run_watchers(self, timeout: float | None = None) -> list[Any]:
        """Runs the callbacks for members that have joined or left since the last call, and then runs the elections."""
        results = super().run_watchers(timeout)
        self.run_elect_coordinator()
        return results
