"""What the cluster tells: fences, holders, runs and events."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

Json = dict[str, Any]
Value = str | bytes
Consistency = Literal["linearizable", "lease", "stale"]


class Fence(str):
    """`key@epoch/barrier`, to be shown to the protected resource with every write.

    It is a string, so it goes into headers and JSON as it is. `Fence(text)` reads one back.
    """

    key: str
    epoch: int
    barrier: int

    def __new__(cls, text: str) -> Fence:
        if not isinstance(text, str):
            raise TypeError(f"a fence must be a str, such as lock.fence, not {type(text).__name__}")
        fence = super().__new__(cls, text)
        if "@" not in text:
            from urllib.parse import unquote

            text = unquote(text, errors="strict")
        fence.key, _, numbers = text.rpartition("@")
        epoch, _, barrier = numbers.partition("/")
        if fence.key and numbers.isascii() and epoch.isdigit() and barrier.isdigit():
            fence.epoch, fence.barrier = int(epoch), int(barrier)
            if 1 <= fence.barrier <= fence.epoch < 2**63:
                return fence
        raise ValueError(f"invalid fence {text!r}; hint: a fence has the form key@epoch/barrier")


class Holder(NamedTuple):
    """Who holds a key, and for how many seconds they have."""

    owner: str | None
    session_id: str
    epoch: int
    shared: bool
    held: float
    standing: str

    def __str__(self) -> str:
        return f"{self.owner or 'somebody'} (session {self.session_id}, epoch {self.epoch}, for {self.held:.1f} s)"


class Description(NamedTuple):
    """A lock, election or job. `holders` has at most 100 of the `holding`."""

    kind: str | None
    resource: str | None
    epoch: int
    holding: int
    holders: tuple[Holder, ...]
    waiting: int
    consistency: Consistency
    revision: int


class Leader(NamedTuple):
    """Who leads an election, and what they say."""

    value: str
    owner: str | None
    session_id: str
    epoch: int


class Item(NamedTuple):
    """A key with its value. `created` and `modified` are revisions. A lasting key has no `session_id`."""

    key: str
    value: str
    modified: int
    created: int
    lasting: bool
    owner: str | None
    session_id: str | None


class RunRecord(NamedTuple):
    """The last run of a slot, `ago` seconds old. `time` is that in UTC, such as 2026-10-25T04:00:07Z."""

    slot: str
    state: Literal["running", "done", "failed", "lost"]
    status: int | None
    tries: int
    epoch: int
    owner: str | None
    ago: float
    time: str


class Event(NamedTuple):
    """A step of a watch. `listing`, rows and `listed` give the present state, and changes follow."""

    kind: Literal["listing", "row", "listed", "change"]
    what: str = ""
    space: str = ""
    key: str = ""
    value: str | None = None
    epoch: int | None = None
    revision: int | None = None
    owner: str | None = None
    session_id: str | None = None
    cause: str | None = None
    cursor: str | None = None


def checked_key(key: object) -> str:
    if not isinstance(key, str):
        raise TypeError(f"a key must be a str, not {type(key).__name__}")
    return key


def lock_fields(resource: str | None, advisory: bool, shared: bool, of: int | None) -> Json:
    if (resource is None) != bool(advisory):
        raise ValueError("a lock needs either resource= (the name of what it protects) or advisory=True")
    purpose: Json = {"advisory": True} if advisory else {"resource": resource}
    return {**purpose, "shared": bool(shared), **({} if of is None else {"of": of})}


def value_field(value: object) -> Json:
    if isinstance(value, bytes):
        return {"value_hex": value.hex()}
    if not isinstance(value, str):
        raise TypeError(f"a value must be str or bytes, not {type(value).__name__}")
    try:
        value.encode()
    except UnicodeEncodeError:
        return {"value_hex": value.encode(errors="surrogateescape").hex()}
    return {"value": value}


def value_of(item: Json | None) -> str | None:
    """Bytes that are not UTF-8 survive as they do in `os.environ`."""
    if item is None:
        return None
    if (digits := item.get("value_hex")) is not None:
        return bytes.fromhex(digits).decode(errors="surrogateescape")
    return item.get("value")


def holder_of(item: Json) -> Holder:
    held = item["held_ms"] / 1000
    return Holder(item.get("owner"), item["session_id"], int(item["epoch"]), item["shared"], held, item["standing"])


def item_of(item: Json) -> Item:
    revisions, lasting = (int(item.get("modified") or 0), int(item.get("created") or 0)), bool(item.get("lasting"))
    session_id = None if lasting else item.get("session_id")
    return Item(item["key"], value_of(item) or "", *revisions, lasting, item.get("owner"), session_id)


def run_of(item: Json) -> RunRecord:
    epoch, owner, ago = int(item["epoch"]), item.get("owner"), item["ago_ms"] / 1000
    return RunRecord(item["slot"], item["state"], item.get("status"), item["tries"], epoch, owner, ago, item["time"])
