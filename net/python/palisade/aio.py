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
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Generic, Literal, ParamSpec, TypeVar, overload

from . import _reads
from ._answers import ACQUIRE, CAMPAIGN, ONCE, PUT
from ._asyncio import ASYNCIO, call_from_anywhere
from ._callers import Block, exit_of_block, is_on_loop
from ._claim import Claim
from ._core import DEFAULT
from ._errors import Busy
from ._functions import JobFunction, awaited, check_function
from ._handles import BaseClient, BaseJob, BaseLock, BaseRun, Default, Granted, Handle, checked_timeout, guard_of, lock_fields
from ._io import Io
from ._records import Consistency, Description, Event, Item, Leader, RunRecord, Value, value_field
from ._runtime import WARNING, log
from ._watch import Members, Source, Stream
from ._writes import Write, revision_of, update_key
from .sql import fenced_async as fenced

if TYPE_CHECKING:
    from typing_extensions import Self

# Without `set`, which `import *` would put in the place of the built-in.
__all__ = [
    "Client", "Election", "Job", "Lock", "Lost", "Registration", "Run", "Watch",
    "delete", "describe", "elect", "fenced", "follow", "get", "get_item", "get_note", "leader", "list_items",
    "list_keys", "lock", "once", "register", "runs", "update", "watch", "write",
]  # fmt: skip

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")
V = TypeVar("V", bound=Value)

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


def _cancellations(task: asyncio.Task[Any]) -> int:
    if sys.version_info >= (3, 11):
        return task.cancelling()
    return 0


class _Guard:
    """Cancels the current task if a claim is lost, as `asyncio.timeout` does when its time is over."""

    def __init__(self, claim: Claim) -> None:
        task = asyncio.current_task()
        assert task is not None and claim.ticket is not None
        self._claim = claim
        self._is_armed = True
        self._has_fired = False
        self._guard(task)
        claim.ticket.lost.listen(functools.partial(call_from_anywhere, task.get_loop(), self._fire))

    def _guard(self, task: asyncio.Task[Any]) -> None:
        self._task, self._earlier = task, _cancellations(task)
        if self._claim.block:
            task.add_done_callback(self._pass_on)

    def _pass_on(self, done: asyncio.Task[Any]) -> None:
        """The block outlives its task, as after `gather(stack.enter_async_context(...))`, so the gatherer is in it."""
        if not self._is_armed or self._claim.is_over:
            return
        for task in asyncio.all_tasks(done.get_loop()):
            # asyncio has no public way to ask who awaits a task.
            if done in getattr(getattr(task, "_fut_waiter", None), "_children", ()):
                self._guard(task)
                if self._claim.why_lost():
                    self._fire()
                return
        log(WARNING, "the task that took %r has ended, so a loss will cancel no task: watch `lost`", self._claim.key)

    def _fire(self) -> None:
        if self._is_armed and not self._has_fired:
            self._has_fired = self._task.cancel(f"{self._claim.key!r} is no longer held: {self._claim.why_lost()}")

    def end(self, error: BaseException | None) -> None:
        """Raises `LockLost` in the place of its own cancellation, unless somebody else has cancelled the task too."""
        self._is_armed = False
        self._task.remove_done_callback(self._pass_on)
        if self._has_fired and _current_task() is self._task:
            if sys.version_info >= (3, 11):
                self._task.uncancel()
            # A generator is closed while its consumer is being cancelled.
            if (
                isinstance(error, (asyncio.CancelledError, GeneratorExit))
                and _cancellations(self._task) <= self._earlier
            ):
                self._claim.check()


def _current_task() -> asyncio.Task[Any] | None:
    return asyncio.current_task() if is_on_loop() else None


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
            claim.on_leave = _Guard(claim).end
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
            guard = _Guard(claim)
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
        if (item := await self._source.next(self._io)) is None:
            raise StopAsyncIteration
        return item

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
    ) -> Lock:
        """A lock that is not yet acquired. It protects a `resource`, or is `advisory`."""
        return Lock(self._core, self._io, ACQUIRE, key, lock_fields(resource, advisory, shared, of), timeout, on_lost)

    def elect(
        self,
        key: str,
        value: str | bytes = "",
        *,
        timeout: float | None = None,
        on_lost: Callable[[Election], object] | None = None,
    ) -> Election:
        """A candidacy: `async with` waits until it leads. Others read `value` by `leader`."""
        return Election(self._core, self._io, CAMPAIGN, key, value_field(value), timeout, on_lost)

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
