"""The data that the cluster returns: fences, holders, items, runs and events."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Union

if TYPE_CHECKING:
    from typing_extensions import Self

Json = dict[str, Any]
Value = Union[str, bytes]
Consistency = Literal["linearizable", "lease", "stale"]
"""How recent the result of a read must be. `palisade.Client` explains the values."""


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
        from ._errors import quoted  # That module imports this one.

        raise ValueError(f"invalid fence {quoted(text)}; hint: a fence has the form key@epoch/barrier")


class _Extended:
    """Gives a named tuple attributes beyond its items, as `os.stat_result` has.

    Programs unpack these tuples, so a new field must not change their length.
    """

    def _with(self, **attributes: object) -> Self:
        self.__dict__.update(attributes)
        return self

    if not TYPE_CHECKING:

        def _replace(self, **changes: object) -> Self:
            attributes = {name: changes.pop(name) for name in type(self).__annotations__ if name in changes}
            return super()._replace(**changes)._with(**self.__dict__ | attributes)

        __replace__ = _replace

    def __repr__(self) -> str:
        return super().__repr__()[:-1] + "".join(f", {name}={value!r}" for name, value in self.__dict__.items()) + ")"


class _Holder(NamedTuple):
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


class Holder(_Extended, _Holder):
    """A session that holds a key."""

    incarnation: str | None = None
    """The incarnation that the holder's client gave when it opened the session."""

    def __str__(self) -> str:
        return f"{self.owner or 'somebody'} (session {self.session_id}, epoch {self.epoch}, for {self.held:.1f} s)"


class Waiter(NamedTuple):
    """A session that waits for a key in the cluster's queue."""

    owner: str | None
    """The name of the waiter's client."""
    session_id: str
    """The ID of the waiter's session."""
    shared: bool
    """Whether the waiter has requested a shared lock."""
    waited: float
    """How long the session has waited, in seconds."""


class Transition(NamedTuple):
    """The start or end of a grant."""

    what: str
    """What happened: `granted`, `released`, `downgraded`, `forced` or `session_ended`."""
    session_id: str
    """The ID of the holder's session."""
    epoch: int
    """The epoch of the grant."""
    ago: float
    """Seconds since the transition."""
    owner: str | None
    """The name of the holder's client."""
    cause: str | None
    """Why the session ended."""
    by: str | None
    """The operator who ended the grant."""
    reason: str | None
    """The reason that the operator gave."""


class Note(NamedTuple):
    """The note of a lock, election or job, as returned by `Client.read_note`."""

    value: str
    """The text of the note."""
    epoch: int
    """The epoch of the grant that wrote the note."""


class ResourceConflict(NamedTuple):
    """A warning that another key protects the resource of a lock. The two locks do not exclude each other."""

    resource: str
    """The resource."""
    other: str
    """Another key that protects the resource."""
    keys: int
    """The number of keys that protect the resource, including the key of this lock."""


def conflict_of(grant: Json) -> ResourceConflict | None:
    found = grant.get("conflict")
    return ResourceConflict(found["resource"], found["other"], found["keys"]) if found else None


class _Description(NamedTuple):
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


class Description(_Extended, _Description):
    """The state of a lock, election or job, as returned by `Client.describe`."""

    waiters: tuple[Waiter, ...] = ()
    """The first 100 waiters."""
    transitions: tuple[Transition, ...] = ()
    """The last 8 starts and ends of grants, newest first."""
    value: str | None = None
    """The leader's value, if the key is an election."""


class _Leader(NamedTuple):
    value: str
    """The value that the leader has published."""
    owner: str | None
    """The name of the leader's client, `HOST:PID` by default."""
    session_id: str
    """The ID of the leader's session."""
    epoch: int
    """The epoch of the leadership. The epoch increases with every new leadership."""


class Leader(_Extended, _Leader):
    """The leader of an election, as returned by `Client.leader` and `Client.observe`."""

    standing: str = "live"
    """The state of the leader's session. See `Holder.standing`."""


class _Item(NamedTuple):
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


class Item(_Extended, _Item):
    """A lasting or ephemeral key with its value and revisions."""

    ending: bool = False
    """Whether the key's session has ended, so that the key is about to be deleted."""


class _RunRecord(NamedTuple):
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


class RunRecord(_Extended, _RunRecord):
    """The latest run of one slot of a job, as returned by `Client.runs`."""

    key: str = ""
    """The name of the job."""


class _Event(NamedTuple):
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


class Event(_Extended, _Event):
    """An event from `Client.watch`.

    A watch first reports the current state: one `listing` event, any number of `row` events, and one `listed` event.
    Each later change is a `change` event. Changes to rows that were already reported can arrive before `listed`.
    Whenever you receive a `listing` event, discard the state that you have built from earlier events.
    """

    modified: int = 0
    """The key's own revision, or 0 for a deletion or a lock. Pass it as `if_revision` for compare-and-set."""
    created: int | None = None
    """The revision at which the key was created."""
    barrier: int | None = None
    """The barrier of the grant's fence."""
    ending: bool = False
    """Whether the row's session has ended, so that the lock or key is about to be removed."""
    coalesced: bool = False
    """Whether the watch was far behind, and has skipped older changes that this change supersedes."""


def checked_key(key: object) -> str:
    if not isinstance(key, str):
        raise TypeError(f"a key must be a str, not {type(key).__name__}")
    return key


def lock_fields(resource: str | None, advisory: bool, shared: bool, of: int | None, quarantine: bool) -> Json:
    if (resource is None) != bool(advisory):
        raise ValueError("a lock needs either resource= (the name of what it protects) or advisory=True")
    purpose: Json = {"advisory": True} if advisory else {"resource": resource}
    if quarantine:
        purpose["quarantine"] = True
    return {**purpose, "shared": bool(shared), **({} if of is None else {"of": of})}


def value_field(value: object) -> Json:
    if isinstance(value, bytes):
        # Text is half as long as hexadecimal digits, unless it has control characters, which JSON must escape.
        if re.search(rb"[\0-\x08\x0b\x0e-\x1f]", value):
            return {"value_hex": value.hex()}
        value = value.decode(errors="surrogateescape")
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
    holder = Holder(item.get("owner"), item["session_id"], int(item["epoch"]), item["shared"], held, item["standing"])
    return holder._with(incarnation=item.get("incarnation"))


def waiter_of(item: Json) -> Waiter:
    return Waiter(item.get("owner"), item["session_id"], item["shared"], item["waited_ms"] / 1000)


def transition_of(item: Json) -> Transition:
    optional = map(item.get, ("owner", "cause", "by", "reason"))
    return Transition(item["what"], item["session_id"], int(item["epoch"]), item["ago_ms"] / 1000, *optional)


def item_of(item: Json) -> Item:
    revisions, lasting = (int(item.get("modified") or 0), int(item.get("created") or 0)), bool(item.get("lasting"))
    session_id = None if item.get("session_id") == "0-0" else item.get("session_id")
    found = Item(item["key"], value_of(item) or "", *revisions, lasting, item.get("owner"), session_id)
    return found._with(ending=bool(item.get("ending")))


def run_of(item: Json) -> RunRecord:
    epoch, owner, ago = int(item["epoch"]), item.get("owner"), item["ago_ms"] / 1000
    run = RunRecord(item["slot"], item["state"], item.get("status"), item["tries"], epoch, owner, ago, item["time"])
    return run._with(key=item.get("key", ""))
