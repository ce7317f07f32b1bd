"""The data that the cluster returns: fences, holders, items, runs and events."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

Json = dict[str, Any]
Value = str | bytes
Consistency = Literal["linearizable", "lease", "stale"]
"""How recent the result of a read must be.

- `"linearizable"`: The read reflects every change that was acknowledged before the read began. This is the default.
- `"lease"`: The read is linearizable if the nodes' clocks can be trusted. The nodes need the setting `lease_reads`.
- `"stale"`: The result can be out of date, but the read works without a leader.
"""


class Fence(str):
    """A fencing token of the form `key@epoch/barrier`. Send it with every write to the protected resource.

    A fence is a `str`, so you can put it in headers and JSON without conversion. `Fence(text)` parses a fence that you
    have received, and raises `ValueError` if the text is not a valid fence.
    """

    key: str
    """The key that was granted."""
    epoch: int
    """The number of the grant. The epoch increases with every grant of the key."""
    barrier: int
    """The epoch below which every grant of the key has ended."""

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
    """A session that holds a key."""

    owner: str | None
    """The name of the holder's client, `HOST:PID` by default."""
    session_id: str
    """The ID of the holder's session."""
    epoch: int
    """The epoch of the holder's grant."""
    shared: bool
    """Whether the grant is shared."""
    held: float
    """How long the session has held the key, in seconds."""
    standing: str
    """The state of the session: `live`, `ending` (the key is about to be released) or `quarantined`."""

    def __str__(self) -> str:
        return f"{self.owner or 'somebody'} (session {self.session_id}, epoch {self.epoch}, for {self.held:.1f} s)"


class Description(NamedTuple):
    """The state of a lock, election or job, as returned by `Client.describe`."""

    kind: str | None
    """The class of the key: `fenced`, `advisory`, `election` or `once`. `None` if the key has no record."""
    resource: str | None
    """The resource that a fenced lock protects."""
    epoch: int
    """The epoch of the latest grant."""
    holding: int
    """The number of holders."""
    holders: tuple[Holder, ...]
    """The first 100 holders."""
    waiting: int
    """The number of waiters in the cluster's queue. Callers that are still queued inside a client do not count."""
    consistency: Consistency
    """The consistency with which the cluster served the read."""
    revision: int
    """The revision of the key's shard at the time of the read."""


class Leader(NamedTuple):
    """The leader of an election, as returned by `Client.leader` and `Client.observe`."""

    value: str
    """The value that the leader has published."""
    owner: str | None
    """The name of the leader's client, `HOST:PID` by default."""
    session_id: str
    """The ID of the leader's session."""
    epoch: int
    """The epoch of the leadership. The epoch increases with every new leadership."""


class Item(NamedTuple):
    """A lasting or ephemeral key with its value and revisions."""

    key: str
    """The name of the key."""
    value: str
    """The value. To get the original bytes, use `value.encode(errors="surrogateescape")`."""
    modified: int
    """The revision of the key's last change. Pass it as `if_revision` for compare-and-set."""
    created: int
    """The revision at which the key was created."""
    lasting: bool
    """`True` for a lasting (persistent) key, and `False` for an ephemeral key."""
    owner: str | None
    """The name of the client that last wrote the key."""
    session_id: str | None
    """The ID of the session that owns an ephemeral key. `None` for a lasting key."""


class RunRecord(NamedTuple):
    """The latest run of one slot of a job, as returned by `Client.runs`."""

    slot: str
    """The name of the slot."""
    state: Literal["running", "done", "failed", "lost"]
    """The state of the run. `lost` means that the run ended without a result."""
    status: int | None
    """The exit status of a run that is `done` or `failed`."""
    tries: int
    """The number of attempts that the slot has used."""
    epoch: int
    """The epoch of the run's grant."""
    owner: str | None
    """The name of the client that started the run."""
    ago: float
    """Seconds since the run ended, or since it started if it is still running."""
    time: str
    """The moment that `ago` refers to, as a UTC timestamp such as `2026-10-25T04:00:07Z`."""


class Event(NamedTuple):
    """An event from `Client.watch`.

    A watch first reports the current state: one `listing` event, any number of `row` events, and one `listed` event.
    Each later change is a `change` event. Changes to rows that were already reported can arrive before `listed`.
    Whenever you receive a `listing` event, discard the state that you have built from earlier events.
    """

    kind: Literal["listing", "row", "listed", "change"]
    """The type of the event."""
    what: str = ""
    """The state of a row, such as `held`, or the type of a change, such as `granted`, `put` or `deleted`."""
    space: str = ""
    """What a row or change refers to: `lock`, `ephemeral`, `lasting` or `note`."""
    key: str = ""
    """The key of a row or change."""
    value: str | None = None
    """The value of the key, the note or the leader, if there is a value."""
    epoch: int | None = None
    """The epoch of the grant, for locks and notes."""
    revision: int | None = None
    """The revision of a row or change. Revisions are ordered only within one shard."""
    owner: str | None = None
    """The name of the client that the event refers to."""
    session_id: str | None = None
    """The ID of the session that the event refers to."""
    cause: str | None = None
    """Why a lock was released, why an ephemeral key was removed, or why a listing began."""
    cursor: str | None = None
    """The position after this event, from which a new watch can resume. Not every event has a cursor."""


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
