"""Guarded writes of lasting and ephemeral keys."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from . import _reads
from ._answers import WRITE
from ._claim import LEAST_TIME, Claim
from ._core import Core
from ._errors import Conflict, Error, LockLost, Refused, Unavailable, in_doubt, quoted, unhinted
from ._functions import call_back
from ._io import NEVER, Io, jitter, now
from ._lanes import Call
from ._proxies import Terms
from ._records import Fence, Json, Value, checked_key, value_field
from ._session import Ticket

CHANGES_MAX = GUARDS_MAX = 8
# The pauses of `update` after its first conflict, and after many.
BACKOFF_MIN, BACKOFF_MAX = 0.004, 0.25
HOW_IT_ENDED = "hint: run `palisade history` with the key to see how the grant ended"


def _pairs(name: str, given: Mapping[str, object] | None) -> Mapping[str, object]:
    if not isinstance(given, (Mapping, type(None))):
        raise TypeError(f"{name}= must be a dict with an entry for each key, not {type(given).__name__}")
    return given or {}


def _revision(key: str, revision: object) -> str:
    if type(revision) is not int:
        raise TypeError(
            f"the revision of {quoted(key)} must be an int, such as item.modified, not {type(revision).__name__}"
        )
    if not 0 <= revision < 2**64:
        raise ValueError(
            f"invalid revision {revision} for {quoted(key)}; hint: use item.modified, or 0 if the key must not exist"
        )
    return str(revision)


def revision_of(key: str, revision: int | None) -> dict[str, int] | None:
    return None if revision is None else {key: revision}


class Write:
    """Changes that are made together or not at all, and their guards."""

    def __init__(
        self,
        lasting: Mapping[str, Value] | None,
        deleted: Iterable[str],
        ephemeral: Mapping[str, Value] | None,
        revisions: Mapping[str, int] | None,
        held: Claim | Fence | None,
    ) -> None:
        if isinstance(deleted, (str, bytes)):
            raise TypeError(f"delete= must be a list of keys; hint: use [{quoted(deleted)}]")
        changes = [{"key": key, **value_field(value)} for key, value in _pairs("set", lasting).items()]
        for key, value in _pairs("ephemeral", ephemeral).items():
            changes.append({"key": key, **value_field(value), "ephemeral": True})
        changes += [{"key": key, "delete": True} for key in deleted]
        # The cluster reports the first false guard, and a lost lock says more than a conflict.
        guards: list[Json] = [{"fence": held.grant["fence"] if isinstance(held, Claim) else held}] if held else []
        for key, revision in _pairs("if_revision", revisions).items():
            guards.append({"key": checked_key(key), "modified": _revision(key, revision)})
        self._keys = frozenset(checked_key(change["key"]) for change in changes)
        if not 1 <= len(changes) <= CHANGES_MAX:
            raise ValueError(f"a write must change 1 to {CHANGES_MAX} keys, not {len(changes)}")
        if len(self._keys) < len(changes):
            raise ValueError(
                "a write can change each key only once; hint: put the key in only one of set=, ephemeral= and delete="
            )
        if len(guards) > GUARDS_MAX:
            raise ValueError(f"a write can have at most {GUARDS_MAX} guards, including if_held=, not {len(guards)}")
        self._key: str = changes[0]["key"]
        self._guards = guards
        self._fields = {"guards": guards, "changes": changes}
        self._held = held

    async def send(self, core: Core, io: Io) -> int:
        """Returns the revision. A further ticket is used only if the last one has certainly changed nothing."""
        patience, misses = core.patience(), 0
        while (revision := await self._try(core, io, patience)) is None:
            if misses and now() >= patience:
                raise Unavailable(f"the write of {quoted(self._key)} was not applied: no attempt succeeded in time")
            await io.wait(core.closed, now() + jitter(0.02 * min(misses, 25)))
            misses += 1
        return revision

    def _check(self, core: Core) -> None:
        core.check_open()
        if isinstance(self._held, Claim):
            self._held.check()

    async def _try(self, core: Core, io: Io, patience: float) -> int | None:
        self._check(core)
        try:
            shard = await core.shards.shard_of(io, self._key, Terms(core.closed, patience))
        except Unavailable:
            core.check_open()
            raise
        with core.mutex:
            session = core.session(shard, self._key)
        ticket, terms, was_ready = Ticket(session), session.terms(patience), False
        abandoned, call = core.shards.abandoned_writes(shard), None
        try:
            if not (session.is_ready or await session.until_ready(io, session.terms(patience, patience + LEAST_TIME))):
                raise session.failure()
            was_ready = True
            await abandoned.settle(io, terms)
            for key in self._keys:
                await core.finish_deletion(io, key, terms)
            self._check(core)
            if not session.remaining():
                return None
            call = session.draw(ticket).call(WRITE, self._fields, terms)
            answer = await session.send(io, call)
            ticket.finish()
            return int(answer["revision"])
        except (Refused, Unavailable) as error:
            if call:
                await self._explain(core, io, ticket, call, error)
                return None
            core.check_open()
            if session.is_misplaced:
                core.shards.forget()
            if session.remaining() or not (was_ready or session.has_lapsed):
                raise
            return None
        finally:
            abandoned.add(ticket)
            ticket.abandon()

    async def _explain(self, core: Core, io: Io, ticket: Ticket, call: Call, error: Refused | Unavailable) -> None:
        """Raises the error for the caller, or returns if the write is to be sent again."""
        if not isinstance(error, Refused) or error.status == 410:
            raise in_doubt(self._key, error) from None
        if error.code == "guard_failed":
            ticket.finish()
            raise self._false_guard(core, error.problem) from None
        if error.code == "ticket_finished":
            ticket.finish()
            if error.problem.get("outcome") in ("refused", "cancelled"):
                return
            raise in_doubt(self._key, "the cluster no longer knows the outcome") from None
        if error.code == "other_shard":
            core.shards.forget()
            return
        # Other refusals can come before the cluster has looked the ticket up.
        if error.code in ("class_mismatch", "owned_by_other"):
            ticket.finish()
            if error.problem.get("session_id") in core.shards.lost_ids:
                return
        elif (error.status != 409 or call.unanswered) and await ticket.may_be_done(io, call, core.patience()):
            raise in_doubt(self._key, error) from None
        raise error

    def _false_guard(self, core: Core, problem: Json) -> Error:
        guard, held = self._guards[problem["guard"]], self._held
        if "key" in guard:
            key, modified = guard["key"], int(problem["modified"])
            found = f"has revision {modified}" if modified else "does not exist"
            wanted = "no such key" if guard["modified"] == "0" else f"revision {guard['modified']}"
            what = f"nothing was written, because {quoted(key)} {found} (expected {wanted})"
            conflict = Conflict(f"{what}; hint: read the key again and retry")
            conflict.key, conflict.modified = key, modified
            return conflict
        why = f"the cluster rejected a write with the fence {unhinted(guard['fence'])}; {HOW_IT_ENDED}"
        # The grant of another client may belong to another cluster.
        if isinstance(held, Claim) and held.core is core:
            return held.refuted(why)
        return LockLost(f"the key is no longer held: {why}")


async def update_key(
    core: Core,
    io: Io,
    key: str,
    function: Callable[[str | None], object],
    held: Claim | Fence | None,
    timeout: float | None,
) -> Any:
    deadline, backoff = NEVER if timeout is None else now() + timeout, BACKOFF_MIN
    while True:
        if isinstance(held, Claim):
            held.check()
        item = await _reads.get_item(core, io, checked_key(key), "linearizable")
        value = await call_back(io, function, item.value if item else None)
        try:
            await Write({key: value}, (), None, {key: item.modified if item else 0}, held).send(core, io)
            return value
        except Conflict:
            if now() >= deadline:
                raise
        await io.wait(core.closed, min(deadline, now() + jitter(backoff)))
        backoff = min(backoff * 2, BACKOFF_MAX)
