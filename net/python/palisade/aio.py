"""The same API for asyncio.

    async with palisade.aio.lock("report", resource="s3://reports/daily") as lock:
        await upload(data, fence=lock.fence)

A loss cancels the task inside the block, which then raises `LockLost`. The session is renewed by a thread, so an event
loop that is held up loses nothing.
"""

from __future__ import annotations

import asyncio
import builtins
import functools
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Generic, Literal, NoReturn, ParamSpec, TypeVar, cast, overload

from . import _reads
from ._answers import ACQUIRE, CAMPAIGN, ONCE, PUT
from ._asyncio import ASYNCIO, call_from_anywhere
from ._callers import Block, exit_of_block
from ._claim import Claim
from ._claims import fields_of_all
from ._core import DEFAULT
from ._errors import Busy
from ._functions import JobFunction, awaited, call_back, check_function
from ._guard import Guard
from ._handles import (
    BaseClient,
    BaseJob,
    BaseLock,
    BaseLocks,
    BaseRun,
    Default,
    Granted,
    Handle,
    checked_timeout,
    guard_of,
)
from ._io import Io
from ._leading import Campaign, OnLeader
from ._locked import BaseLocked, Current, Name
from ._records import Consistency, Description, Event, Item, Leader, RunRecord, Value, lock_fields, value_field
from ._watch import Leaders, Members, Source, Stream
from ._writes import Write, revision_of, update_key
from .sql import fenced_async as fenced

if TYPE_CHECKING:
    from typing_extensions import Self

# Without `set`, which `import *` would put in the place of the built-in.
__all__ = [
    "Client", "Election", "Grant", "Job", "Lock", "Locked", "Locks", "Lost", "Registration", "Run", "Watch",
    "current_lock", "delete", "describe", "elect", "fenced", "follow", "get", "get_item", "get_note", "holds",
    "is_locked", "lead", "leader", "list_items", "list_keys", "lock", "lock_all", "locked", "observe", "once",
    "register", "runs", "update", "watch", "write",
]  # fmt: skip

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")
V = TypeVar("V", bound=Value)
Skipped = TypeVar("Skipped")

# The loop keeps only weak references to tasks.
_callbacks: builtins.set[asyncio.Future[object]] = builtins.set()


class Lost:
    """Reads like an `asyncio.Event`, and asks the clock each time. A release does not set it."""

    def __init__(self, claim: Claim, io: Io) -> None:
        self._claim = claim
        self._io = io

    def is_set(self) -> bool:
        return bool(self._claim.why_lost())

    __bool__ = is_set

    async def wait(self, timeout: float | None = None) -> bool:
        """Returns True as soon as the key is lost, and False after `timeout` seconds."""
        return await self._claim.until_lost(self._io, timeout)


class _Handle(Handle):
    @property
    def lost(self) -> Lost:
        """Is set when the key is lost."""
        return Lost(self._claim(must_be_sure=False), self._io)

    def _notifier(self, claim: Claim, on_lost: Callable[[Any], object]) -> Callable[[], object]:
        def call() -> None:
            if inspect.isawaitable(result := on_lost(self)):
                _callbacks.add(task := asyncio.ensure_future(result))
                task.add_done_callback(_callbacks.discard)

        return functools.partial(call_from_anywhere, asyncio.get_running_loop(), call)


class _Held(_Handle):
    async def acquire(
        self, blocking: bool = True, timeout: float | Default | None = Default.TIMEOUT
    ) -> Self | Literal[False]:
        """Returns the handle of the grant, which is true, and also serves for `async with`.

        Returns False if somebody else has the key for longer than `timeout` seconds, or at all unless `blocking`.
        Without a block there is no task to cancel: watch `lost`.
        """
        wait, claim = self._wait_of(blocking, timeout), self._new_claim(is_block=False)
        try:
            return await self._take(claim, wait)
        except BaseException as error:
            self._drop(claim)
            if isinstance(error, Busy):
                return False
            raise

    async def release(self) -> None:
        """Gives the key up. Raises `LockLost` if it was lost before."""
        await self._release()

    async def __aenter__(self) -> Self:
        """Returns the handle of the grant."""
        claim = self._enter()
        try:
            handle = await self._take(claim, self._timeout)
            claim.on_leave = Guard(claim).end
        except BaseException:
            self._drop(claim)
            raise
        return handle

    @exit_of_block
    def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
        _block: Block | None = None,
    ) -> Coroutine[Any, Any, None]:
        leaving = self._exit(self._claim_of(_block), error)
        if _block and _block.is_statement:
            _block.watch(leaving)
        return leaving

    async def _exit(self, claim: Claim, error: BaseException | None) -> None:
        try:
            claim.is_cut_short = error is not None
            # The guard refers to the claim, and a cycle would leave both to the garbage collector.
            on_leave, claim.on_leave = claim.on_leave, None
            if on_leave:
                on_leave(error)
            if not isinstance(error, GeneratorExit):
                await self._leave(claim, error)
        finally:
            self._drop(claim)

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """As a decorator, it holds the key during each call."""
        check_function(function, is_async=True)

        @functools.wraps(function)
        async def holding(*args: P.args, **kwargs: P.kwargs) -> T:
            async with self:
                result: T = await awaited(function, function(*args, **kwargs))
                return result

        return holding


class _Noting(Granted):
    async def set_note(self, value: str | bytes) -> None:
        """Leaves up to 16 KiB for later holders, durably. An empty value removes the note."""
        await self._set("/v1/notes/set", value)

    async def write(
        self,
        *,
        set: Mapping[str, Value] | None = None,
        delete: Iterable[str] = (),
        ephemeral: Mapping[str, Value] | None = None,
        if_revision: Mapping[str, int] | None = None,
    ) -> int:
        """`Client.write` with `if_held` set to this grant."""
        return await Write(set, delete, ephemeral, if_revision, guard_of(self)).send(self._core(), self._io)

    async def set(self, key: str, value: Value, *, if_revision: int | None = None) -> int:
        """`Client.set` with `if_held` set to this grant."""
        return await self.write(set={key: value}, if_revision=revision_of(key, if_revision))


class Lock(_Held, _Noting, BaseLock):
    """A lock: a context manager, a decorator, or `acquire` and `release`."""


class Grant(_Handle, _Noting):
    """One key of `Locks`, with its `fence`, `note` and `lost`. It is released with the others."""


class Locks(_Held, BaseLocks):
    """Several locks that are taken, lost and released as one. See `Client.lock_all`."""

    def __getitem__(self, key: str) -> Grant:
        return self._grant_of(key, Grant)


_current: Current[Lock] = Current("palisade.aio.current_lock")


def current_lock() -> Lock:
    """The lock of the innermost call that has the decorator `locked`."""
    return _current.get()


class Locked(BaseLocked[Lock], Generic[Skipped]):
    """The decorator that `Client.locked` returns."""

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T | Skipped]]:
        check_function(function, is_async=True)
        lock_of = self._lock_of(function)

        @functools.wraps(function)
        async def holding(*args: P.args, **kwargs: P.kwargs) -> Any:
            shared, lock = lock_of((args, kwargs)), None
            try:
                async with shared as lock:
                    with _current.set(lock):
                        return await awaited(function, function(*args, **kwargs))
            except Busy:
                if lock is not None or not self._skips:
                    raise
                return None

        return holding


class Election(_Held, _Noting):
    """A candidacy, which leads while it is held."""

    async def proclaim(self, value: str | bytes) -> None:
        """Changes what `leader` tells others."""
        await self._set("/v1/elections/proclaim", value)


class Registration(_Held):
    """An ephemeral key, which exists while it is held."""

    async def update(self, value: str | bytes) -> None:
        """Changes the value."""
        await self._set(PUT, value)


class Run(_Handle, _Noting, BaseRun):
    """What the function of a job is given: its `slot`, `fence`, `note` and `lost`."""


class Job(BaseJob):
    """Work that succeeds once in each slot, however many hosts ask."""

    async def run(
        self, function: Callable[Concatenate[Run, P], Awaitable[object]], /, *args: P.args, **kwargs: P.kwargs
    ) -> bool:
        """Awaits `function(run, ...)` unless the slot is done, and says whether it did."""
        return bool(await self._run(JobFunction(function, is_async=True).bind_async(args, kwargs, is_method=False)))

    @overload
    def __call__(
        self, function: Callable[Concatenate[Run, P], Awaitable[T]]
    ) -> Callable[P, Coroutine[Any, Any, T | None]]: ...

    @overload
    def __call__(
        self, function: Callable[Concatenate[S, Run, P], Awaitable[T]]
    ) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T | None]]: ...

    def __call__(self, function: Callable[..., Awaitable[T]]) -> Callable[..., Coroutine[Any, Any, T | None]]:
        """As a decorator: a call returns what the function does, or None if the slot is done.

        A method takes the run after `self`.
        """
        job = JobFunction(function, is_async=True)

        async def once(*args: object, **kwargs: object) -> T | None:
            results: list[T] = await self._run(job.bind_async(args, kwargs, job.is_method))
            return results[0] if results else None

        return job.posed_by(once)

    async def _run(self, function: Callable[[Run], Awaitable[T]]) -> list[T]:
        this = Run(self._core, self._io, ONCE, self.key, await self._fields(), self._timeout, self._on_lost)
        claim = this._new_claim(is_block=True)
        try:
            if not await this._begin(claim, self._retry_after):
                return []
            guard = Guard(claim)
            try:
                result = await function(this)
            except BaseException as error:
                guard.end(error)
                if not isinstance(error, GeneratorExit):
                    await this._fail(claim, error, isinstance(error, asyncio.CancelledError))
                raise
            guard.end(None)
            await this._succeed(claim, result)
            return [result]
        finally:
            this._drop(claim)


class Watch(Generic[T]):
    """An iterator that outlasts proxies and leaders. It ends when it or its client is closed."""

    def __init__(self, source: Source[T], io: Io) -> None:
        self._source = source
        self._io = io

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if (item := await self._source.next(self._io)) is None and self._source.is_closed:
            raise StopAsyncIteration
        return cast(T, item)

    async def aclose(self) -> None:
        """Ends the iteration, from any task."""
        self._source.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class Client(BaseClient):
    """`palisade.Client` for any number of tasks and event loops. `on_lost` runs on the loop, and may be async."""

    _io = ASYNCIO

    def lock(
        self,
        key: str,
        *,
        resource: str | None = None,
        advisory: bool = False,
        shared: bool = False,
        of: int | None = None,
        timeout: float | None = None,
        on_lost: Callable[[Lock], object] | None = None,
        max_hold: float | None = None,
        reentrant: bool = False,
    ) -> Lock:
        """A lock that is not yet acquired. It protects a `resource`, or is `advisory`."""
        fields = lock_fields(resource, advisory, shared, of)
        return Lock(self._core, self._io, ACQUIRE, key, fields, timeout, on_lost, max_hold, reentrant)

    def lock_all(
        self,
        keys: Mapping[str, str] | Iterable[str],
        *,
        advisory: bool = False,
        shared: bool = False,
        timeout: float | None = None,
        on_lost: Callable[[Locks], object] | None = None,
        max_hold: float | None = None,
        reentrant: bool = False,
    ) -> Locks:
        """Locks on up to 64 keys, all or none. Every client takes them in the same order, so they cannot deadlock.

        `keys` is a dict of each key and its resource, or a list if `advisory`. The other arguments are those of `lock`.
        `timeout` covers all keys, and `max_hold` begins when all are held.
        """
        name, fields = fields_of_all(keys, advisory, shared)
        return Locks(self._core, self._io, ACQUIRE, name, fields, timeout, on_lost, max_hold, reentrant)

    @overload
    def locked(
        self, key: Name, *, resource: Name | None = None, skip_if_busy: Literal[False] = False, **options: Any
    ) -> Locked[NoReturn]: ...

    @overload
    def locked(
        self, key: Name, *, resource: Name | None = None, skip_if_busy: bool, **options: Any
    ) -> Locked[None]: ...

    def locked(
        self, key: Name, *, resource: Name | None = None, skip_if_busy: bool = False, **options: Any
    ) -> Locked[Any]:
        """A decorator that holds a lock during each call. Inside, `current_lock()` returns that lock."""
        return Locked(self.lock, key, resource, skip_if_busy, options)

    def elect(
        self,
        key: str,
        value: str | bytes = "",
        *,
        timeout: float | None = None,
        on_lost: Callable[[Election], object] | None = None,
        max_hold: float | None = None,
    ) -> Election:
        """A candidacy: `async with` waits until it leads. Others read `value` by `leader`."""
        return Election(self._core, self._io, CAMPAIGN, key, value_field(value), timeout, on_lost, max_hold)

    async def lead(
        self,
        key: str,
        value: Value,
        on_elected: Callable[[Election], Awaitable[object]],
        *,
        on_lost: Callable[[Election], object] | None = None,
        on_leader: OnLeader | None = None,
        max_hold: float | None = None,
    ) -> None:
        """Campaigns again and again, until it is cancelled or the client is closed. See `palisade.lead`.

        A loss cancels `on_elected`. `on_leader` runs in a task of its own.
        """
        check_function(on_elected, is_async=True)
        election = self.elect(key, value, max_hold=max_hold)
        campaign = Campaign(self._core(), self._io, key, on_leader)
        observer: asyncio.Task[None] | None = None
        try:
            while campaign.goes_on:
                leadership, failure = None, None
                try:
                    if await campaign.must_start_observer():
                        observer = asyncio.create_task(campaign.observe())
                    async with election as leadership:
                        await awaited(on_elected, on_elected(leadership))
                except Exception as error:
                    failure = error
                is_lost = leadership is not None and leadership.lost.is_set()
                if on_lost and leadership and is_lost:
                    await call_back(self._io, on_lost, leadership)
                if failure and not campaign.outlasts(failure, leadership is not None, is_lost):
                    raise failure
                await campaign.recover(failure, is_lost)
        finally:
            campaign.close()
            if observer:
                observer.cancel()

    def observe(self, key: str) -> Watch[Leader | None]:
        """The leader of an election, or None: now, and again after each change."""
        return Watch(Leaders(self._core, key), self._io)

    def register(
        self,
        key: str,
        value: str | bytes,
        *,
        timeout: float | None = None,
        on_lost: Callable[[Registration], object] | None = None,
    ) -> Registration:
        """An ephemeral key: `async with` puts it, as soon as nobody else has it, and deletes it."""
        return Registration(self._core, self._io, PUT, key, value_field(value), timeout, on_lost)

    def once(
        self,
        key: str,
        *,
        slot: str | Callable[[], str] | None = None,
        schedule: str | None = None,
        zone: str | None = None,
        tries: int = 2,
        retry_after: float = 0.0,
        timeout: float | None = 3600.0,
        on_lost: Callable[[Run], object] | None = None,
    ) -> Job:
        """A job, to decorate a function with or to `run` one. The arguments are those of `palisade.once`."""
        return Job(self._core, self._io, key, slot, schedule, zone, tries, retry_after, timeout, on_lost)

    def follow(self, prefix: str) -> Watch[dict[str, str]]:
        """The lasting and ephemeral keys with this prefix and their values: now, and again after each change."""
        return Watch(Members(self._core, prefix), self._io)

    def watch(self, key: str | None = None, *, prefix: str | None = None, cursor: str | None = None) -> Watch[Event]:
        """The present state of locks, keys and notes and then each change, or only the changes behind a `cursor`."""
        return Watch(Stream(self._core, key, prefix, cursor), self._io)

    async def write(
        self,
        *,
        set: Mapping[str, Value] | None = None,
        delete: Iterable[str] = (),
        ephemeral: Mapping[str, Value] | None = None,
        if_revision: Mapping[str, int] | None = None,
        if_held: Granted | str | None = None,
    ) -> int:
        """Changes up to 8 keys of one shard, all or none, and returns their new revision. See `palisade.write`."""
        return await Write(set, delete, ephemeral, if_revision, guard_of(if_held)).send(self._core(), self._io)

    async def set(
        self, key: str, value: Value, *, if_revision: int | None = None, if_held: Granted | str | None = None
    ) -> int:
        """Sets one lasting key as `write` does."""
        return await self.write(set={key: value}, if_revision=revision_of(key, if_revision), if_held=if_held)

    async def delete(self, key: str, *, if_revision: int | None = None, if_held: Granted | str | None = None) -> int:
        """Deletes one key as `write` does."""
        return await self.write(delete=[key], if_revision=revision_of(key, if_revision), if_held=if_held)

    async def update(
        self,
        key: str,
        function: Callable[[str | None], V | Awaitable[V]],
        *,
        if_held: Granted | str | None = None,
        timeout: float | None = None,
    ) -> V:
        """Sets a lasting key to `function(its value or None)`, and returns the new value.

        If the key changes meanwhile, the function is called again. After `timeout` seconds that raises `Conflict`.
        """
        held, timeout = guard_of(if_held), checked_timeout(timeout)
        value: V = await update_key(self._core(), self._io, key, function, held, timeout)
        return value

    async def get_item(self, key: str, *, consistency: Consistency = "linearizable") -> Item | None:
        """A key with its value, its revision `modified`, and whether it is `lasting`."""
        return await _reads.get_item(self._core(), self._io, key, consistency)

    async def list_items(self, prefix: str = "", *, consistency: Consistency = "linearizable") -> list[Item]:
        """The items with this prefix, ordered by key. Each 1,000 are one read."""
        return await _reads.list_items(self._core(), self._io, prefix, consistency)

    async def get(self, key: str, *, consistency: Consistency = "linearizable") -> str | None:
        """The value of a lasting or ephemeral key."""
        return await _reads.get(self._core(), self._io, key, consistency)

    async def list_keys(self, prefix: str = "", *, consistency: Consistency = "linearizable") -> dict[str, str]:
        """The lasting and ephemeral keys with this prefix and their values. Each 1,000 are one read."""
        return await _reads.list_keys(self._core(), self._io, prefix, consistency)

    async def leader(self, key: str, *, consistency: Consistency = "linearizable") -> Leader | None:
        """Who leads an election."""
        return await _reads.leader(self._core(), self._io, key, consistency)

    async def describe(self, key: str, *, consistency: Consistency = "linearizable") -> Description:
        """Who holds a lock, and how many wait."""
        return await _reads.describe(self._core(), self._io, key, consistency)

    async def is_locked(self, key: str) -> bool:
        """Whether anybody holds the lock. That can change as soon as it is read."""
        return (await self.describe(key)).holding > 0

    async def get_note(self, key: str, *, consistency: Consistency = "linearizable") -> str | None:
        """The note of a lock, election or job."""
        return await _reads.get_note(self._core(), self._io, key, consistency)

    async def runs(self, key: str, *, consistency: Consistency = "linearizable") -> list[RunRecord]:
        """The slots of a job, newest first."""
        return await _reads.runs(self._core(), self._io, key, consistency)

    async def aclose(self) -> None:
        """Gives up all that the client holds, and ends its waits and watches. The end of the program does so too."""
        await self._core().close(self._io)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class _DefaultClient(Client):
    """Shares its session with the functions of `palisade`."""

    def __init__(self) -> None:
        self._core = DEFAULT


_default = _DefaultClient()
lock = _default.lock
lock_all = _default.lock_all
locked = _default.locked
is_locked = _default.is_locked
holds = _default.holds
lead = _default.lead
observe = _default.observe
elect = _default.elect
register = _default.register
once = _default.once
follow = _default.follow
watch = _default.watch
write = _default.write
set = _default.set
delete = _default.delete
update = _default.update
get = _default.get
get_item = _default.get_item
list_items = _default.list_items
list_keys = _default.list_keys
leader = _default.leader
describe = _default.describe
get_note = _default.get_note
runs = _default.runs
