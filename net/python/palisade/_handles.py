"""What the blocking objects and those of asyncio share: all that does not wait, and the coroutines that do."""

from __future__ import annotations

import enum
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

from . import _slots
from ._answers import PUT
from ._callers import Block, Caller
from ._claim import Claim
from ._claims import Claims
from ._core import Core
from ._errors import Closed, Error, GivenUp, NotRecorded, Unavailable, quoted
from ._fence_at import FenceAt, fence_at_of
from ._fence_at.target import Target
from ._functions import Deferred, JobFunction
from ._grants import Grants
from ._io import NEVER, Io, now
from ._locked import Arguments, Name, job_key
from ._outage import Outage
from ._proxies import Terms
from ._records import Fence, Json, ResourceConflict, checked_key, conflict_of, run_of, value_field, value_of
from ._registration import Registered
from ._runtime import INFO, WARNING, log
from ._settings import seconds
from ._telemetry import begin_trace

if TYPE_CHECKING:
    from typing_extensions import Self

G = TypeVar("G", bound="Granted")

# How a process ends that was told to by SIGHUP, SIGINT or SIGTERM.
STOPS = (129, 130, 143)


class Default(enum.Enum):
    TIMEOUT = "the timeout that the object was made with"


def checked_timeout(timeout: float | None) -> float | None:
    return None if timeout is None else seconds("timeout", timeout)


def _checked_max_hold(max_hold: float) -> float:
    if not seconds("max_hold", max_hold):
        raise ValueError("max_hold must be greater than 0; hint: omit it for no limit")
    return max_hold


class BaseLost:
    def __init__(self, claim: Claim) -> None:
        self._claim = claim

    def is_set(self) -> bool:
        """Returns whether the key is lost. Each call checks the clock, so a paused process notices the loss."""
        return self._claim.must_stop

    __bool__ = is_set


class Handle:
    """Takes grants. Each `with` and each acquire returns a copy of it that stands for that one grant."""

    # The object that the application has made, if this is the handle of a grant.
    _origin: Handle | None = None
    _is_acquired = False
    _claim_type: Callable[..., Claim] = Claim

    def __init__(
        self,
        core: Callable[[], Core],
        io: Io,
        path: str,
        key: str,
        fields: Json,
        timeout: float | None,
        on_lost: Callable[[Any], object] | None,
        max_hold: float | None = None,
        reentrant: bool = False,
        fence_at: object = None,
    ) -> None:
        self.key = checked_key(key)
        """The name of the key. For `Locks`, this is a summary of the keys for use in messages."""
        self._max_hold = None if max_hold is None else _checked_max_hold(max_hold)
        self._is_reentrant = reentrant
        self._fence_at = fence_at_of(fence_at, io)
        self._core = core
        self._io = io
        self._path = path
        self._fields = fields
        self._timeout = checked_timeout(timeout)
        self._on_lost = on_lost
        self._grants = Grants(None)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.key!r}, {'held' if self.valid else 'not held'}>"

    def __str__(self) -> str:
        """What `acquire` returns also prints and compares as `True`, as the result of `threading.Lock.acquire` does."""
        return "True" if self._is_acquired else repr(self)

    def __eq__(self, other: object) -> bool:
        """A handle equals the object that it came from, so that `on_lost` can look that up."""
        if isinstance(other, Handle):
            return self is other or self._origin is other or other._origin is self
        return self._is_acquired and other is True

    def __hash__(self) -> int:
        return object.__hash__(self._origin or self)

    @property
    def remaining(self) -> float:
        """How many seconds the key stays held if no further renewal succeeds, or 0 if the key is not held."""
        claim = self._grants.find(must_be_sure=False)
        return claim.remaining() if claim and not claim.is_stopped else 0.0

    @property
    def valid(self) -> bool:
        """Whether the key is held, and no close has told the work to stop. This checks only the local clock."""
        return self.remaining > 0

    def _notifier(self, claim: Claim, on_lost: Callable[[Any], object]) -> Callable[[], object]:
        """What has `on_lost` called where it can hold up no renewal."""
        raise NotImplementedError

    def _claim(self, must_be_sure: bool = True, is_release: bool = False) -> Claim:
        if claim := self._grants.find(must_be_sure, is_release):
            return claim
        raise RuntimeError(f"{quoted(self.key)} has not been acquired by this thread or task")

    def _new_claim(self, is_block: bool) -> Claim:
        claim = self._claim_type(self._core(), self.key, self._path, is_block, weakref.ref(self._origin or self))
        claim.max_hold, claim.is_reentrant = self._max_hold, self._is_reentrant
        self._grants.begin(claim)
        return claim

    def _enter(self) -> Claim:
        """Begins a block. That of `with lock.acquire():` has its grant already."""
        block, own = Block.entering(self), self._grants.own
        claim = own if own and self._is_acquired and not own.is_block and not own.is_over else self._new_claim(True)
        # A handle may have been passed to another thread, whose work a close or an exit must then respect.
        claim.is_block, claim.block, claim.thread = True, block, threading.current_thread()
        if block:
            block.claim = claim
        return claim

    def _claim_of(self, block: Block | None) -> Claim:
        claim: Claim = block.claim if block and block.manager is self and block.claim else self._claim()
        return claim

    def _wait_of(self, blocking: bool, timeout: float | Default | None) -> float | None:
        if isinstance(timeout, Default):
            return self._timeout if blocking else 0.0
        if not blocking:
            raise ValueError("a non-blocking call cannot have a timeout")
        return checked_timeout(timeout)

    async def _take(self, claim: Claim, timeout: float | None) -> Self:
        """Returns the handle of the grant."""
        origin, targets = self._origin or self, self._fence_at.resolve() if self._fence_at else []
        if claim is self._grants.own:
            claim.check()
            await self._take_over(claim, targets)
            claim.core.admit(claim)
            return self
        answer = await claim.take(self._io, origin._fields, timeout)
        await self._take_over(claim, targets)
        claim.core.admit(claim)
        if size := answer.get("of"):
            log(WARNING, "pool %s has size %s, not the requested %s", quoted(self.key), size, self._fields.get("of"))
        self._grants.add(claim)
        handle = object.__new__(type(self))
        handle.__dict__.update(self.__dict__, _origin=origin, _grants=Grants(claim), _is_acquired=not claim.is_block)
        handle._listen(claim)
        return handle

    async def _take_over(self, claim: Claim, targets: list[Target]) -> None:
        """No work has begun, so a failure releases even a lock with quarantine."""
        if self._fence_at:
            try:
                await self._fence_at.take_over(targets, claim)
            except Exception:
                await claim.release(self._io, has_raised=True)
                raise

    def _listen(self, claim: Claim) -> None:
        if self._on_lost:
            claim.listen(self._notifier(claim, self._on_lost))

    def _drop(self, claim: Claim) -> None:
        if claim.lasts_until:
            claim.disown()
            claim.lasts_until.listen(claim.abandon)
        else:
            claim.abandon()
        if claim.block:
            claim.block.end()

    async def _release(self) -> None:
        claim = self._claim(is_release=True)
        if claim.is_over:
            raise RuntimeError(f"{quoted(self.key)} was already released")
        if claim.block and claim.block.is_statement and claim is not self._grants.own:
            caller = Caller.current()
            if claim.caller is not caller and claim.caller not in caller.ancestors:
                raise RuntimeError(f"{quoted(self.key)} is held by the `with` block of another thread or task")
        try:
            await claim.release(self._io)
        finally:
            claim.abandon()

    async def _set(self, path: str, value: str | bytes) -> None:
        claim, field = self._claim(), value_field(value)
        await claim.write(self._io, path, field)
        if path == PUT:
            (self._origin or self)._fields = field
        elif path == "/v1/notes/set":
            claim.grant["note"] = {**field, "epoch": claim.grant["epoch"]} if value else None


class Granted(Handle):
    """What locks, leaderships and runs have."""

    @property
    def fence(self) -> Fence:
        """The grant's fencing token. Send it with every write to the protected resource.

        Raises `LockLost` if the key was lost or released, and `RuntimeError` if the key was never acquired.
        """
        claim = self._claim()
        claim.check()
        return Fence(claim.grant["fence"])

    @property
    def cluster(self) -> str:
        """The ID of the cluster that gave the grant, as 16 hexadecimal digits. A takeover names this ID."""
        return self._claim().cluster

    @property
    def epoch(self) -> int:
        """The number of this grant, which is also part of the fence. It increases with every grant of the key."""
        return int(self._claim().grant["epoch"])

    @property
    def signature(self) -> str | None:
        """The cluster's signature of the fence, or `None` if the cluster does not sign fences."""
        return self._claim().grant.get("signature")

    @property
    def conflict(self) -> ResourceConflict | None:
        """Names another key that protects the same resource, if the proxy knew of one at the time of the grant."""
        return conflict_of(self._claim().grant)

    @property
    def note(self) -> str | None:
        """The note that this holder or an earlier holder saved with `set_note`, or `None` if there is no note."""
        return value_of(self._claim().grant.get("note"))

    @property
    def note_epoch(self) -> int | None:
        """The epoch of the grant that wrote `note`, or `None` if there is no note."""
        note = self._claim().grant.get("note")
        return int(note.get("epoch") or 0) if note else None


def guard_of(held: Granted | str | None) -> Claim | Fence | None:
    """What `if_held` names."""
    if isinstance(held, Granted):
        claim = held._claim()
        claim.check()
        return claim
    if not (held is None or isinstance(held, str)):
        raise TypeError(f"if_held= must be a lock, a leadership, a run or a fence, not {type(held).__name__}")
    return None if held is None else Fence(held)


class BaseLock(Granted):
    @property
    def place(self) -> int | None:
        """The number of the granted place in a pool, starting at 0. `None` unless the lock was created with `of`."""
        return self._claim().grant.get("place")

    @property
    def pool_size(self) -> int | None:
        """The number of places in the pool. This can differ from `of`, because an existing pool keeps its size."""
        claim = self._claim()
        return claim.grant.get("of") or claim.fields.get("of")


class BaseLocks(Handle):
    _claim_type = Claims

    def __iter__(self) -> Iterator[str]:
        """Iterates over the keys, in the order in which they are acquired."""
        return iter(self._fields)

    @property
    def fences(self) -> dict[str, Fence]:
        """The fencing token of each key. Raises `LockLost` unless all keys are held."""
        self._claim().check()
        return {key: Fence(part.grant["fence"]) for key, part in self._parts().items()}

    @property
    def cluster(self) -> str:
        """The ID of the cluster that gave the grants, as 16 hexadecimal digits. A takeover names this ID."""
        return self._claim().cluster

    def _parts(self) -> dict[str, Claim]:
        claim = self._claim()
        assert isinstance(claim, Claims)
        return {part.key: part for part in claim.parts}

    def _grant_of(self, key: str, kind: type[G]) -> G:
        grant = kind(self._core, self._io, self._path, key, {}, None, None)
        grant._grants.own = self._parts()[key]
        return grant


class BaseRegistration(Handle):
    _claim_type = Registered
    # The handle of the registration that `register` has begun.
    _first: Self | None = None

    def _new_claim(self, is_block: bool) -> Claim:
        """`with` and `acquire` continue that registration."""
        claim = self._first._grants.own if self._first else None
        return claim if claim and not (claim.is_over or claim.is_block) else super()._new_claim(is_block)

    async def _take(self, claim: Claim, timeout: float | None) -> Self:
        if self._first and claim is self._first._grants.own:
            return await Handle._take(self._first, claim, timeout)
        handle = await super()._take(claim, timeout)
        if not (self._first or self._origin):
            self._first = handle
        return handle


class BaseRun(Granted):
    slot: str
    """The name of the slot that is running, such as `2026-10-25` for `slot="day"`."""
    _may_repeat: bool
    _awaits_takeover = False

    async def _begin(self, claim: Claim, pause: float) -> bool:
        """Says whether the slot is to run here."""
        claim.trace = trace = begin_trace("job", self.key)
        try:
            is_due = await self._take_slot(claim, pause)
        except BaseException as error:
            if trace:
                trace.fail(error)
            if isinstance(error, Closed):
                if claim.ticket:
                    claim.ticket.return_unused_run()
                claim.abandon()
                # Work that caught this error during the grace could end half done, and would count as a success.
                await self._io.wait(claim.core.stopping, NEVER)
            raise
        if trace and not is_due:
            trace.end_wait("done")
        return is_due

    async def _take_slot(self, claim: Claim, pause: float) -> bool:
        timeout, patience = NEVER if self._timeout is None else self._timeout, claim.core.settings.patience
        claim.outage = Outage(self.key, patience) if timeout else None
        if "schedule" in self._fields:
            await self._ask_for_slot(claim, claim.began_at + max(timeout, patience))
        self.slot, most = self._fields["slot"], self._fields["tries"]
        self._may_repeat = most > 1
        # As much time as any read gets does not count against the timeout.
        deadline = min(now(), claim.began_at + patience) + timeout

        def left() -> float | None:
            return None if deadline == NEVER else max(deadline - now(), 0.0)

        # The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
        self._fields["tries"] = 1 if pause else most
        answer = await claim.take(self._io, self._fields, left())
        while answer["state"] == "given_up" and (last := answer.get("run")) and last["tries"] < most:
            if (due := now() + pause - last["ago_ms"] / 1000) > max(deadline, now()):
                break
            await self._io.wait(claim.core.closing, due)
            self._fields["tries"] = last["tries"] + 1
            answer = await claim.take(self._io, self._fields, left())
        if answer["state"] == "given_up":
            record = run_of(answer["run"]) if answer.get("run") else None
            after = f" after attempt {record.tries}" if record else ""
            advice = "to run the slot again, allow more attempts or wait for the retry delay"
            error = GivenUp(f"gave up on slot {quoted(self.slot)} of job {quoted(self.key)}{after}; hint: {advice}")
            error.last = record
            raise error
        if claim.grant:
            claim.core.admit(claim)
            self._grants.own = claim
            self._listen(claim)
        return bool(claim.grant)

    async def _ask_for_slot(self, claim: Claim, patience: float) -> None:
        """Replaces the schedule and the time of the call with the fields of the claim."""
        start = {name: self._fields.pop(name) for name in ("schedule", "zone", "time")}
        terms = Terms(claim.stop, patience, outage=claim.outage)
        named = await claim.core.ask_for_slot(self._io, self.key, start, terms)
        next_slot_at = NEVER if named.get("next_in_ms") is None else claim.began_at + named["next_in_ms"] / 1000
        if now() >= next_slot_at:
            raise Unavailable(
                f"slot {quoted(named['slot'])} of job {quoted(self.key)} did not start before the next slot was due; "
                "hint: check that the cluster is running"
            )
        if claim.outage:
            claim.outage.end()
            claim.outage.next_slot_at = next_slot_at
        if notice := named.get("notice"):
            log(WARNING, "%s", notice)
        self._fields["slot"] = named["slot"]
        # A proxy that names no zone would reject both fields.
        if zone := named.get("zone"):
            self._fields.update(schedule=start["schedule"], zone=zone)

    async def _take_over_first(self, fence_at: FenceAt, targets: list[Target], claim: Claim) -> None:
        """If this raises, the job has not begun, so the run is no success and uses no attempt."""
        self._awaits_takeover = True
        await fence_at.take_over(targets, claim)
        self._awaits_takeover = False

    async def _succeed(self, claim: Claim, result: object) -> None:
        try:
            if claim.is_stopped:
                await self._fail(claim, stop := claim.stop_error())
                raise stop
            await claim.finish_run(self._io, 0, stopped=False)
        except Error as cause:
            error = NotRecorded(f"the work for slot {quoted(self.slot)} has returned, but may run again: {cause}")
            error.result = result
            raise error from cause

    async def _fail(self, claim: Claim, error: BaseException, is_cancelled: bool = False) -> None:
        """The status is the one that the process would end with, but never 0."""
        claim.note_exit(error)
        status = 130 if isinstance(error, KeyboardInterrupt) else 1
        if isinstance(error, SystemExit) and isinstance(error.code, int) and 0 < error.code < 256:
            status = error.code
        # Signal handlers exit in this way, wherever the work is.
        is_quiet_exit = isinstance(error, SystemExit) and error.code in (None, 0)
        if is_quiet_exit and claim.remaining() and not (claim.future or claim.core.closing.is_set):
            problem = "slot %s of job %s is not done, because the job exited with status 0 instead of returning"
            log(WARNING, problem + "; hint: return when the work is finished", quoted(self.slot), quoted(self.key))
        was_asked_to_stop = is_cancelled or is_quiet_exit or status in STOPS or claim.is_stopped
        stopped = self._awaits_takeover or (self._may_repeat and (was_asked_to_stop or isinstance(error, Deferred)))
        try:
            await claim.finish_run(self._io, status, stopped, is_cancelled or isinstance(error, TimeoutError))
        except Error as cause:
            log(INFO, "cannot record the failure of job %s: %s", quoted(self.key), cause)


class BaseJob:
    def __init__(
        self,
        core: Callable[[], Core],
        io: Io,
        key: Name,
        slot: str | Callable[[], str] | None,
        schedule: str | None,
        zone: str | None,
        tries: int,
        retry_after: float,
        timeout: float | None,
        on_lost: Callable[[Any], object] | None,
        max_hold: float | None = None,
        fence_at: object = None,
    ) -> None:
        if (slot is None) == (schedule is None) or (schedule is None) != (zone is None):
            raise TypeError("a job needs either slot=, or schedule= with a zone= such as Europe/Berlin or UTC")
        if slot is not None and not callable(slot):
            _slots.check(slot)
        if tries < 1:
            raise ValueError(f"tries must be at least 1, not {tries}")
        self.key = key
        """The name of the job, before a call's arguments are filled in."""
        self._core = core
        self._io = io
        self._slot = slot
        self._schedule = {"schedule": schedule, "zone": zone}
        self._tries = tries
        self._max_hold = None if max_hold is None else _checked_max_hold(max_hold)
        self._retry_after = seconds("retry_after", retry_after)
        self._timeout = checked_timeout(timeout)
        self._on_lost = on_lost
        self._fence_at = fence_at_of(fence_at, io)

    def _key_of(self, job: JobFunction[Any], call: Arguments, is_method: bool) -> str:
        return job_key(self.key, lambda: job.signature(is_method), call)

    def _fields(self) -> Json:
        """Reads the date before any wait, because a later date could name another slot."""
        if self._slot is None:
            return {**self._schedule, "time": int(time.time()), "tries": self._tries}
        return {"slot": _slots.resolve(self._slot() if callable(self._slot) else self._slot), "tries": self._tries}
