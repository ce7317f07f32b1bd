"""Reads. They need no session."""

from __future__ import annotations

from ._core import Core
from ._io import Io
from ._listing import Listing
from ._records import (
    Consistency,
    Description,
    Item,
    Json,
    Leader,
    Note,
    RunRecord,
    holder_of,
    item_of,
    run_of,
    transition_of,
    value_of,
    waiter_of,
)


async def get(core: Core, io: Io, key: str, consistency: Consistency) -> str | None:
    return value_of((await core.read(io, "/v1/keys/get", {"key": key, "consistency": consistency})).get("item"))


async def get_item(core: Core, io: Io, key: str, consistency: Consistency) -> Item | None:
    item = (await core.read(io, "/v1/keys/get", {"key": key, "consistency": consistency})).get("item")
    return None if item is None else item_of(item)


async def get_note(core: Core, io: Io, key: str, consistency: Consistency) -> str | None:
    return value_of((await core.read(io, "/v1/notes/get", {"key": key, "consistency": consistency})).get("note"))


async def read_note(core: Core, io: Io, key: str, consistency: Consistency) -> Note | None:
    note = (await core.read(io, "/v1/notes/get", {"key": key, "consistency": consistency})).get("note")
    return None if note is None else Note(value_of(note) or "", int(note.get("epoch") or 0))


async def list_keys(core: Core, io: Io, prefix: str, consistency: Consistency) -> dict[str, str]:
    return {item.key: item.value for item in await list_items(core, io, prefix, consistency)}


async def list_items(core: Core, io: Io, prefix: str, consistency: Consistency) -> list[Item]:
    """Pages show one moment only if they all have the same revision."""
    pages = _Pages("/v1/keys/list", {"prefix": prefix or None, "consistency": consistency}, "key")
    while pages.has_more and len(pages.revisions) < 2:
        await pages.read(core, io)
    if len(pages.revisions) > 1 and (items := await Listing(core, prefix, consistency).read(io)) is not None:
        return items
    return [item_of(item) for item in await pages.read_all(core, io)]


async def runs(core: Core, io: Io, key: str, consistency: Consistency) -> list[RunRecord]:
    pages = _Pages("/v1/jobs/runs", {"key": key, "consistency": consistency}, "epoch")
    return [run_of(item) for item in await pages.read_all(core, io)]


async def leader(core: Core, io: Io, key: str, consistency: Consistency) -> Leader | None:
    found = (await core.read(io, "/v1/elections/leader", {"key": key, "consistency": consistency})).get("leader")
    if found is None:
        return None
    record = Leader(value_of(found) or "", found.get("owner"), found["session_id"], int(found["epoch"]))
    return record._with(standing=found.get("standing", "live"))


async def describe(core: Core, io: Io, key: str, consistency: Consistency) -> Description:
    answer = await core.read(io, "/v1/locks/describe", {"key": key, "consistency": consistency})
    return Description(
        kind=answer.get("class"),
        resource=answer.get("resource"),
        epoch=int(answer["epoch"]),
        holding=answer["holding"],
        holders=tuple(map(holder_of, answer["holders"])),
        waiting=answer["waiting"],
        consistency=answer["consistency"],
        revision=int(answer["revision"]),
    )._with(
        waiters=tuple(map(waiter_of, answer.get("waiters") or ())),
        transitions=tuple(map(transition_of, answer.get("transitions") or ())),
        value=value_of(answer),
    )


class _Pages:
    def __init__(self, path: str, body: Json, ordered_by: str) -> None:
        self.has_more = True
        self.revisions: set[str] = set()
        self._path = path
        self._body = body
        self._ordered_by = ordered_by
        self._items: list[Json] = []

    async def read(self, core: Core, io: Io) -> None:
        after = self._items[-1][self._ordered_by] if self._items else None
        page = await core.read(io, self._path, {**self._body, "limit": 1000, "after": after})
        self._items += page["items"]
        self.revisions.add(page["revision"])
        self.has_more = bool(page["more"] and page["items"])

    async def read_all(self, core: Core, io: Io) -> list[Json]:
        while self.has_more:
            await self.read(core, io)
        return self._items
