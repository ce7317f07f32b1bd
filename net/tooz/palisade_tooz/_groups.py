"""How groups are stored.

A group is a lasting key. A member is an ephemeral key whose value is the member's capabilities. A group's leader is the
holder of an election. All keys of a group use the group's name as their tag, so they are in the same shard and can
guard each other in a write.
"""

from __future__ import annotations

from urllib.parse import quote, unquote_to_bytes

import palisade
from tooz import coordination


def quoted(name: str | bytes) -> str:
    """A name of tooz can have any bytes. In a key it must have no control character, slash or brace."""
    return quote(name, safe="")


class Group:
    def __init__(self, namespace: str, group_id: bytes) -> None:
        tag = f"{{{quoted(group_id)}}}"
        self.id = group_id
        self.key = f"{namespace}/groups/{tag}"
        self.leader_key = f"{namespace}/leaders/{tag}"
        self._prefix = f"{namespace}/members/{tag}/"

    def member_key(self, member_id: bytes) -> str:
        return self._prefix + quoted(member_id)

    def revision(self, client: palisade.Client) -> int:
        if (group := client.get_item(self.key)) is None:
            raise coordination.GroupNotCreated(self.id)
        return group.modified

    def member(self, client: palisade.Client, member_id: bytes) -> palisade.Item:
        if (member := client.get_item(self.member_key(member_id))) is None:
            self.revision(client)
            raise coordination.MemberNotJoined(self.id, member_id)
        return member

    def members(self, client: palisade.Client) -> dict[bytes, palisade.Item]:
        if not (members := client.list_items(self._prefix)):
            self.revision(client)
        return {unquote_to_bytes(member.key.removeprefix(self._prefix)): member for member in members}
