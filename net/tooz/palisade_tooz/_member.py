"""Keeps a process in the groups that it has joined, because services join only when they start."""

from __future__ import annotations

import logging
import os
import threading
import weakref

import palisade
from tooz import coordination

from ._clients import Clients
from ._groups import Group

logger = logging.getLogger("palisade.tooz")

# The seconds until the next review, after a review that has failed.
RETRY_TIME = 1.0


class Member:
    def __init__(self, member_id: bytes, clients: Clients, interval: float) -> None:
        self._id = member_id
        self._clients = clients
        self._interval = interval
        # Each group and the serialized capabilities, by the member's key.
        self._joined: dict[str, tuple[Group, bytes]] = {}
        # The keys of failed leaves, which the session would keep alive.
        self._leaving: set[str] = set()
        # Keeps a review from undoing a leave or an update.
        self._mutex = threading.Lock()
        self._stopped = threading.Event()

    def start(self) -> None:
        arguments = (weakref.ref(self), self._stopped, self._interval, os.getpid())
        threading.Thread(target=_keep, args=arguments, name="palisade-tooz", daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()

    def join(self, group: Group, capabilities: bytes) -> None:
        key = group.member_key(self._id)
        with self._mutex:
            client = self._clients.current()
            found = client.get_item(key)
            # A key of our own that is not on record comes from a call whose outcome was unknown.
            if found and (key in self._joined or not self._clients.owns(found)):
                raise coordination.MemberAlreadyExist(group.id, self._id)
            self._put(group, capabilities, found, {group.key: group.revision(client)})

    def update(self, group: Group, capabilities: bytes) -> None:
        with self._mutex:
            self._put(group, capabilities, self._find(group, group.member_key(self._id) in self._joined), {})

    def leave(self, group: Group) -> None:
        key = group.member_key(self._id)
        with self._mutex:
            if self._joined.pop(key, None):
                self._leaving.add(key)
            if found := self._find(group, key in self._leaving):
                self._clients.current().delete(key, if_revision=found.modified)
            self._leaving.discard(key)

    def _find(self, group: Group, has_joined: bool) -> palisade.Item | None:
        """A member that is about to rejoin counts as a member, although it has no key."""
        client = self._clients.current()
        return client.get_item(group.member_key(self._id)) if has_joined else group.member(client, self._id)

    def _put(self, group: Group, capabilities: bytes, found: palisade.Item | None, guards: dict[str, int]) -> None:
        key = group.member_key(self._id)
        self._clients.current().write(
            # The group gets a new revision, which stops a deletion that has seen it empty.
            set=None if found else {group.key: ""},
            ephemeral={key: capabilities},
            if_revision={key: found.modified if found else 0, **guards},
        )
        self._joined[key] = group, capabilities
        self._leaving.discard(key)

    def review(self) -> bool:
        """Puts each membership into a current session, finishes failed leaves, and returns whether all went well."""
        with self._mutex:
            # From here on, no call can add a membership to these clients.
            earlier, has_succeeded = self._clients.earlier(), True
            steps = dict.fromkeys(self._joined, self._restore) | dict.fromkeys(self._leaving, self._finish_leave)
        for key, step in steps.items():
            try:
                step(key)
            except palisade.Error as error:
                # The client has already logged an outage.
                level = logging.WARNING if isinstance(error, palisade.Refused) else logging.DEBUG
                logger.log(level, "cannot check the membership %r, retrying: %s", key, error)
                has_succeeded = False
        for client in earlier if has_succeeded else ():
            self._clients.close_if_idle(client)
        return has_succeeded

    def _finish_leave(self, key: str) -> None:
        with self._mutex:
            client = self._clients.current()
            if key in self._leaving and (found := client.get_item(key)) and self._clients.owns(found):
                client.delete(key, if_revision=found.modified)
            self._leaving.discard(key)

    def _restore(self, key: str) -> None:
        client = self._clients.current()
        found = client.get_item(key)
        # Another process with the same member ID keeps the key until that process leaves.
        if found and (client.owns(found) or not self._clients.owns(found)):
            return
        with self._mutex:
            if key in self._joined:
                self._put(*self._joined[key], found, {})
                if not found:
                    logger.warning("restored the lost membership %r", key)


def _keep(reference: weakref.ref[Member], stopped: threading.Event, interval: float, pid: int) -> None:
    """Also ends if the application drops its coordinator, and in a forked child, which inherits green threads."""
    pause = interval
    while not stopped.wait(pause) and pid == os.getpid() and (member := reference()):
        pause = interval if member.review() else min(interval, RETRY_TIME)
        del member
