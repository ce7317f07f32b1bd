"""Reads. They need no session."""

from __future__ import annotations

from ._core import Core
from ._io import Io
from ._records import Consistency, Description, Item, Json, Leader, RunRecord, holder_of, item_of, run_of, value_of


async def get(core: Core, io: Io, key: str, consistency: Consistency) -> str | None:
    return value_of((await core.read(io, "/v1/keys/get", {"key": key, "consistency": consistency})).get("item"))


async def get_item(core: Core, io: Io, key: str, consistency: Consistency) -> Item | None:
    item = (await core.read(io, "/v1/keys/get", {"key": key, "consistency": consistency})).get("item")
    return None if item is None else item_of(item)


async def get_note(core: Core, io: Io, key: str, consistency: Consistency) -> str | None:
    return value_of((await core.read(io, "/v1/notes/get", {"key": key, "consistency": consistency})).get("note"))


async def list_keys(core: Core, io: Io, prefix: str, consistency: Consistency) -> dict[str, str]:
    return {item.key: item.value for item in await list_items(core, io, prefix, consistency)}


async def list_items(core: Core, io: Io, prefix: str, consistency: Consistency) -> list[Item]:
    items = await _pages(core, io, "/v1/keys/list", {"prefix": prefix or None, "consistency": consistency}, "key")
    return [item_of(item) for item in items]


async def runs(core: Core, io: Io, key: str, consistency: Consistency) -> list[RunRecord]:
    items = await _pages(core, io, "/v1/jobs/runs", {"key": key, "consistency": consistency}, "epoch")
    return [run_of(item) for item in items]


async def leader(core: Core, io: Io, key: str, consistency: Consistency) -> Leader | None:
    found = (await core.read(io, "/v1/elections/leader", {"key": key, "consistency": consistency})).get("leader")
    if found is None:
        return None
    return Leader(value_of(found) or "", found.get("owner"), found["session_id"], int(found["epoch"]))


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
    )


async def _pages(core: Core, io: Io, path: str, body: Json, name: str) -> list[Json]:
    items: list[Json] = []
    while True:
        page = await core.read(io, path, {**body, "limit": 1000, "after": items[-1][name] if items else None})
        items += page["items"]
        if not (page["more"] and page["items"]):
            return items
