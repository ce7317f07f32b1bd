"""The Palisade client for asyncio, with the same functions and classes as the blocking API in `palisade`.

    async with palisade.aio.lock("report", resource="s3://reports/daily", fence_at="http://127.0.0.1:7600") as lock:
        await upload(data, fence=lock.fence)

If a lock is lost, the task inside the block is cancelled, and the block raises `LockLost`. A background thread renews
the session, so a blocked event loop does not lose its locks.

`on_lost` callbacks run on the event loop, and must not block it. A loss has two special cases:

- If the lock outlives the task that acquired it, as with `gather(stack.enter_async_context(...))`, a loss cancels the
  task that called `gather`. If there is no such task, the client logs a warning, and you must check `lock.lost`.
- If an async generator holds the lock across a `yield`, a loss cancels the generator's consumer. To get `LockLost`
  instead of `CancelledError`, wrap the generator in `contextlib.aclosing`.

Several event loops and threads can share one client. While a loop is stopped, its tasks keep their locks and their
queue positions. If you close a loop, the client withdraws the waits of its tasks, at the latest after the next renewal.

Functions such as `lock` are the methods of a default `Client`, which shares its session with the functions of
`palisade`. The exceptions, the records, `configure` and `sql` are the same objects as in `palisade`. `import *` omits
these names and `set`, so that it hides neither `asyncio.Event` nor the built-in `set`.
"""

from __future__ import annotations

import asyncio
import builtins
import functools
import inspect
import sys
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable, Mapping
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, Literal, NoReturn, TypeVar, cast, overload

from . import _reads
from . import sql as sql
from ._answers import ONCE, PUT
from ._asyncio import ASYNCIO, call_from_anywhere
from ._callers import Block, exit_of_block, is_on_loop
from ._candidate import Candidate, OnLeader
from ._claim import Claim
from ._client import BaseClient
from ._core import DEFAULT
from ._errors import Busy as Busy
from ._errors import Closed as Closed
from ._errors import Conflict as Conflict
from ._errors import Error as Error
from ._errors import GivenUp as GivenUp
from ._errors import LockLost as LockLost
from ._errors import NotAllowed as NotAllowed
from ._errors import NotRecorded as NotRecorded
from ._errors import Refused as Refused
from ._errors import Superseded as Superseded
from ._errors import Unauthenticated as Unauthenticated
from ._errors import Unavailable as Unavailable
from ._errors import quoted
from ._functions import JobFunction, awaited, call_back, check_function
from ._guard import Guard
from ._handles import (
    BaseJob,
    BaseLock,
    BaseLocks,
    BaseLost,
    BaseRegistration,
    BaseRun,
    Default,
    Granted,
    Handle,
    checked_timeout,
    guard_of,
)
from ._locked import Arguments, BaseLocked, Current, Name
from ._member import Member, Seat
from ._records import Consistency as Consistency
from ._records import Description as Description
from ._records import Event as Event
from ._records import Fence as Fence
from ._records import Holder as Holder
from ._records import Item as Item
from ._records import Leader as Leader
from ._records import Note as Note
from ._records import ResourceConflict as ResourceConflict
from ._records import RunRecord as RunRecord
from ._records import Transition as Transition
from ._records import Value, value_field
from ._records import Waiter as Waiter
from ._runtime import ERROR, log
from ._sync import configure as configure
from ._views import Leaders, Members
from ._watch import Source, Stream
from ._writes import Write, revision_of, update_key
from .sql import fenced_async as fenced
from .sql import first_time_async as first_time

if TYPE_CHECKING:
    from typing_extensions import Self

if sys.version_info >= (3, 10):
    from typing import Concatenate, ParamSpec

    # Only annotations use these.
    P = ParamSpec("P")

# Without `set`, which `import *` would put in the place of the built-in.
__all__ = [
    "Client", "Election", "Grant", "Job", "Lock", "Locked", "Locks", "Lost", "Registration", "Run", "Watch",
    "current_lock", "delete", "describe", "elect", "fenced", "first_time", "follow",
    "get", "get_item", "get_note", "holds",
    "is_locked", "lead", "leader", "list_items", "list_keys", "lock", "lock_all", "locked", "observe", "once",
    "read_note", "register", "runs", "share", "update", "watch", "write",
]  # fmt: skip

S = TypeVar("S")
T = TypeVar("T")
V = TypeVar("V", bound=Value)
Skipped = TypeVar("Skipped")

# The loop keeps only weak references to tasks.
_tasks: builtins.set[asyncio.Future[object]] = builtins.set()


def _in_background(work: Awaitable[object]) -> asyncio.Future[object]:
    _tasks.add(task := asyncio.ensure_future(work))
    task.add_done_callback(_tasks.discard)
    return task


class Lost(BaseLost):
    """A flag that is set when a key is lost, with the read methods of `asyncio.Event`. A release does not set it.

    The signal of a close sets the flag too. The work can then still write, but its block ends with `LockLost`.
    """

    async def wait(self, timeout: float | None = None) -> bool:
        """Waits until the key is lost, and returns `True`. Returns `False` if `timeout` seconds pass first."""
        return await self._claim.until_lost(ASYNCIO, timeout)


class _Handle(Handle):
    @property
    def lost(self) -> Lost:
        """A flag that is set when the key is lost. Check `lost.is_set()`, or await `lost.wait()`."""
        return Lost(self._claim(must_be_sure=False))

    def _notifier(self, claim: Claim, on_lost: Callable[[Any], object]) -> Callable[[], object]:
        def call() -> None:
            if inspect.isawaitable(result := on_lost(self)):
                _in_background(result)

        return functools.partial(call_from_anywhere, asyncio.get_running_loop(), call)


class _Held(_Handle):
    async def acquire(
        self, blocking: bool = True, timeout: float | Default | None = Default.TIMEOUT, *, raise_if_busy: bool = False
    ) -> Self | Literal[False]:
        """Waits for the key, and returns a handle for this grant. Returns `False` if the key stays busy.

        See `palisade.Lock.acquire` for the arguments. Release the handle with `release`, or use it in `async with`.
        Outside an `async with` block, a loss does not cancel your task, so check `lost`.
        """
        wait, claim = self._wait_of(blocking, timeout), self._new_claim(is_block=False)
        try:
            return await self._take(claim, wait)
        except BaseException as error:
            self._drop(claim)
            if isinstance(error, Busy) and not raise_if_busy:
                return False
            raise

    async def release(self) -> None:
        """Releases the key. Raises `LockLost` if the key was lost, and `RuntimeError` if it was already released."""
        await self._release()

    async def __aenter__(self) -> Self:
        """Waits for the key, and returns a handle for this grant. Raises `Busy` at the timeout."""
        claim = self._enter()
        try:
            handle = await self._take(claim, self._timeout)
            claim.guard = Guard(claim)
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
            claim.note_exit(error)
            if claim.guard:
                claim.guard.end(error)
            if not (isinstance(error, GeneratorExit) or claim.is_unfinished):
                await claim.release(self._io, has_raised=claim.is_cut_short)
        finally:
            self._drop(claim)

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Decorates an async function so that each call holds the key."""
        check_function(function, is_async=True)

        @functools.wraps(function)
        async def holding(*args: P.args, **kwargs: P.kwargs) -> T:
            async with self as held:
                result: T = await awaited(ASYNCIO, held._claim(), function, function(*args, **kwargs))
                return result

        return holding


class _Noting(Granted):
    async def set_note(self, value: str | bytes) -> None:
        """Saves a durable note of at most 16 KiB for later holders of the key. An empty value removes the note."""
        await self._set("/v1/notes/set", value)

    async def write(
        self,
        *,
        set: Mapping[str, Value] | None = None,
        delete: Iterable[str] = (),
        ephemeral: Mapping[str, Value] | None = None,
        if_revision: Mapping[str, int] | None = None,
    ) -> int:
        """Changes up to 8 keys atomically if this grant is still held, and returns their new revision.

        Raises `LockLost` otherwise. The keys must be in this grant's shard. See `palisade.write` for the arguments.
        """
        return await Write(set, delete, ephemeral, if_revision, guard_of(self)).send(self._core(), self._io)

    async def set(self, key: str, value: Value, *, if_revision: int | None = None) -> int:
        """Sets a lasting key if this grant is still held, and returns the revision. Raises `LockLost` otherwise."""
        return await self.write(set={key: value}, if_revision=revision_of(key, if_revision))


class Lock(_Held, _Noting, BaseLock):
    """A lock, created by `Client.lock`. Use it in `async with`, as a decorator, or through `acquire` and `release`.

    `async with` and `acquire` return a *handle*: a `Lock` that refers to only one grant. Pass the handle to other
    tasks. `async with` raises `Busy` at the timeout. A loss cancels the task, and the block then raises `LockLost`.
    """


class Grant(_Handle, _Noting):
    """One lock within `Locks`, with its own `fence`, `note` and `lost`. All the locks are released together."""


class Locks(_Held, BaseLocks):
    """Several locks that are acquired and released together, created by `Client.lock_all`.

    `locks[key]` returns the `Grant` for a key. The loss of any key counts as the loss of the whole group.
    """

    def __getitem__(self, key: str) -> Grant:
        """Returns the grant for one of the keys."""
        return self._grant_of(key, Grant)


_current: Current[Lock] = Current("palisade.aio.current_lock")


def current_lock() -> Lock:
    """Returns the lock of the innermost call that is decorated with `locked`, or raises `RuntimeError` outside one."""
    return _current.get()


class Locked(BaseLocked[Lock], Generic[Skipped]):
    """A decorator that holds a lock during each call of an async function, created by `Client.locked`."""

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T | Skipped]]:
        check_function(function, is_async=True)
        lock_of = self._lock_of(function)

        @functools.wraps(function)
        async def holding(*args: P.args, **kwargs: P.kwargs) -> Any:
            shared, lock = lock_of((args, kwargs)), None
            try:
                async with shared as lock:
                    with _current.set(lock):
                        return await awaited(ASYNCIO, lock._claim(), function, function(*args, **kwargs))
            except Busy:
                if lock is not None or not self._skips:
                    raise
                return None

        return holding


class Election(_Held, _Noting):
    """A candidacy in an election, created by `Client.elect`. The client is the leader while it holds the key."""

    async def proclaim(self, value: str | bytes) -> None:
        """Replaces the value that this leader publishes. Raises `LockLost` if the leadership is no longer held."""
        await self._set("/v1/elections/proclaim", value)


class Registration(_Held, BaseRegistration):
    """An ephemeral key, created by `Client.register`. It works like `palisade.Registration`, and can be awaited."""

    # Whether nobody has awaited or entered it yet, and the task that is registering it for that reason.
    _is_bare = False
    _start: asyncio.Task[Any] | None = None

    def __await__(self) -> Generator[Any, None, Self]:
        """Waits until the key is registered."""
        return cast("Generator[Any, None, Self]", self.acquire(raise_if_busy=True).__await__())

    async def _start_if_bare(self) -> None:
        if self._is_bare:
            self._is_bare, self._start = False, asyncio.current_task()
            try:
                await super().acquire(raise_if_busy=True)
            except Error as error:
                log(ERROR, "cannot register %s: %s", quoted(self.key), error)
            finally:
                self._start = None

    async def _join_start(self) -> None:
        self._is_bare = False
        if self._start:
            await self._start

    async def acquire(
        self, blocking: bool = True, timeout: float | Default | None = Default.TIMEOUT, *, raise_if_busy: bool = False
    ) -> Self | Literal[False]:
        """Waits until the key is registered, and returns a handle. See `Lock.acquire` for the arguments."""
        await self._join_start()
        return await super().acquire(blocking, timeout, raise_if_busy=raise_if_busy)

    async def __aenter__(self) -> Self:
        """Waits until the key is registered. The end of the block deletes the key."""
        await self._join_start()
        return await super().__aenter__()

    async def release(self) -> None:
        """Deletes the key. Raises `LockLost` if the registration was lost."""
        await (self if self._is_bare else self._join_start())
        await super().release()

    async def update(self, value: str | bytes) -> None:
        """Replaces the key's value. See `palisade.Registration.update` for the errors."""
        await (self if self._is_bare else self._join_start())
        await self._set(PUT, value)


class Run(_Handle, _Noting, BaseRun):
    """One run of a job, which the job's function receives. It provides the `slot`, `fence`, `note` and `lost`."""


class Job(BaseJob):
    """A job that succeeds once for each slot across all hosts, created by `Client.once`.

    It works like `palisade.Job`, with an async function.

    From Python 3.11, a function that returns after its task was cancelled counts as raising `CancelledError`.
    """

    async def run(
        self, function: Callable[Concatenate[Run, P], Awaitable[object]], /, *args: P.args, **kwargs: P.kwargs
    ) -> bool:
        """Awaits `function(run, *args, **kwargs)` unless the slot is already done. Returns whether the function ran."""
        return bool(await self._run(JobFunction(function, is_async=True), (args, kwargs), is_method=False))

    @overload
    def __call__(
        self, function: Callable[Concatenate[Run, P], Awaitable[T]]
    ) -> Callable[P, Coroutine[Any, Any, T | None]]: ...

    @overload
    def __call__(
        self, function: Callable[Concatenate[S, Run, P], Awaitable[T]]
    ) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T | None]]: ...

    def __call__(self, function: Callable[..., Awaitable[T]]) -> Callable[..., Coroutine[Any, Any, T | None]]:
        """Decorates an async function to run once for each slot. A call returns `None` if the slot is already done."""
        job = JobFunction(function, is_async=True)

        async def once(*args: object, **kwargs: object) -> T | None:
            results: list[T] = await self._run(job, (args, kwargs), job.is_method)
            return results[0] if results else None

        return job.posed_by(once)

    async def _run(self, job: JobFunction[Awaitable[T]], call: Arguments, is_method: bool) -> list[T]:
        function, key = job.bind_async(self._io, *call, is_method), self._key_of(job, call, is_method)
        fields = self._fields()
        targets = self._fence_at.resolve() if self._fence_at else []
        this = Run(self._core, self._io, ONCE, key, fields, self._timeout, self._on_lost, self._max_hold)
        claim = this._new_claim(is_block=True)
        try:
            if not await this._begin(claim, self._retry_after):
                return []
            guard = claim.guard = Guard(claim)
            try:
                if self._fence_at:
                    await this._take_over_first(self._fence_at, targets, claim)
                result = await guard.unless_cancelled(function(claim, this))
            except BaseException as error:
                try:
                    guard.end(error)
                finally:
                    if not isinstance(error, GeneratorExit):
                        await this._fail(claim, error, isinstance(error, asyncio.CancelledError))
                raise
            guard.end(None)
            await this._succeed(claim, result)
            return [result]
        finally:
            this._drop(claim)


class Watch(Generic[T]):
    """An async iterator over changes, which continues when a proxy fails or the cluster's leader changes.

    The iteration ends when the watch or its client is closed. An `async with` block closes the watch at the end.
    """

    def __init__(self, source: Source[T]) -> None:
        self._source = source

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if (item := await self._source.next(ASYNCIO)) is None and self._source.is_closed:
            raise StopAsyncIteration
        return cast(T, item)

    async def aclose(self) -> None:
        """Closes the watch and ends the iteration. You can call this method from any task."""
        self._source.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class Client(BaseClient[Lock, Locks, Election, Job, Run]):
    """An asyncio client for one cluster. Any number of tasks and event loops can share one client.

    `on_lost` callbacks run on the event loop, and can be async. An `async with` block closes the client at the end. Any
    request can raise `Unavailable`, `Refused` or `Closed`. See `palisade.Client` for the values of `consistency`.
    """

    _io = ASYNCIO
    _lock_type, _locks_type, _election_type, _job_type = Lock, Locks, Election, Job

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
        """Creates a decorator that locks a key during each call. In the function, `current_lock` returns the lock.

        `key` and `resource` are computed from the call's arguments. See `palisade.locked` for details.
        """
        return Locked(self.lock, key, resource, skip_if_busy, options)

    async def lead(
        self,
        key: str,
        value: Value,
        on_elected: Callable[[Election], Awaitable[object]],
        *,
        on_lost: Callable[[Election], object] | None = None,
        on_leader: OnLeader | None = None,
        max_hold: float | None = None,
        stop_on_leader_error: bool = False,
        fence_at: object = None,
    ) -> None:
        """Campaigns repeatedly, and awaits `on_elected` whenever this client is the leader.

        The call continues through lost leaderships and outages, until it is cancelled or the client is closed. A
        rejected request, or any other exception that `on_elected` raises while it leads, ends the call and propagates.
        A loss cancels `on_elected`. `on_leader` runs in a separate task. See `palisade.lead` for the arguments.
        """
        check_function(on_elected, is_async=True)
        election = self.elect(key, value, max_hold=max_hold, fence_at=fence_at)
        candidate = Candidate(election, on_leader, stop_on_leader_error)
        observer: asyncio.Task[None] | None = None
        try:
            while await candidate.goes_on():
                leadership, failure = None, None
                try:
                    if await candidate.must_start_observer():
                        observer = asyncio.create_task(candidate.observe())
                    async with election as leadership:
                        candidate.begin_term()
                        claim = leadership._claim()
                        await awaited(self._io, claim, on_elected, on_elected(leadership), must_succeed=True)
                except Exception as error:
                    failure = error
                if on_lost and leadership and leadership._claim().must_stop:
                    await call_back(self._io, on_lost, leadership)
                await candidate.recover(failure, leadership)
        finally:
            candidate.close()
            if observer:
                observer.cancel()

    async def share(
        self,
        key: str,
        of: int,
        work: Callable[[Lock], Awaitable[object]],
        *,
        resource: str | None = None,
        advisory: bool = False,
        max_places: int | None = None,
        stop_timeout: float = 30.0,
        fence_at: object = None,
    ) -> None:
        """Joins a pool as a member, and awaits `work` in a separate task for each place that this client holds.

        The call continues until it is cancelled or the client is closed. When a place must move, its task is cancelled,
        and can still use the fence and `set_note` in a `finally` block. See `palisade.share` for the arguments.
        """
        check_function(work, is_async=True)

        async def occupy(seat: Seat[Lock]) -> None:
            with seat:
                async with seat.lock as place:
                    await awaited(self._io, place._claim(), work, work(place), must_succeed=True)

        def start(seat: Seat[Lock]) -> None:
            # A task that is cancelled before its first step never enters the seat.
            _in_background(occupy(seat)).add_done_callback(lambda _: seat.done.set())

        new_lock = functools.partial(self.lock, key, resource=resource, advisory=advisory, timeout=0, fence_at=fence_at)
        await Member(new_lock, of, max_places, stop_timeout).run(start)

    def observe(self, key: str) -> Watch[Leader | None]:
        """Returns an iterator that yields an election's current leader (or `None`), and the newest after a change."""
        return Watch(Leaders(self._core, key))

    def register(
        self,
        key: str,
        value: str | bytes,
        *,
        timeout: float | None = None,
        on_lost: Callable[[Registration], object] | None = None,
    ) -> Registration:
        """Creates an ephemeral key with `value`. Await the result, or use `async with`, which deletes the key on exit.

        If you do neither, a task registers the key, and logs a failure. Raises `RuntimeError` outside an event loop.
        See `palisade.register` for the arguments.
        """
        registration = Registration(self._core, self._io, PUT, key, value_field(value), timeout, on_lost)
        if not is_on_loop():
            raise RuntimeError(f"cannot register {quoted(key)} outside an event loop; hint: use palisade.register")
        registration._is_bare = True
        _in_background(registration._start_if_bare())
        return registration

    def follow(self, prefix: str) -> Watch[dict[str, str]]:
        """Returns an iterator that yields a dict of the keys under `prefix`. See `palisade.follow` for details."""
        return Watch(Members(self._core, prefix))

    def watch(self, key: str | None = None, *, prefix: str | None = None, cursor: str | None = None) -> Watch[Event]:
        """Returns an iterator of events for what matches `key` or `prefix`. See `palisade.watch` for the arguments."""
        return Watch(Stream(self._core, key, prefix, cursor))

    async def write(
        self,
        *,
        set: Mapping[str, Value] | None = None,
        delete: Iterable[str] = (),
        ephemeral: Mapping[str, Value] | None = None,
        if_revision: Mapping[str, int] | None = None,
        if_held: Granted | str | None = None,
    ) -> int:
        """Changes up to 8 keys in one shard atomically, and returns their new revision.

        If the call is cancelled, the write may have been applied. See `palisade.write` for the arguments and errors.
        """
        return await Write(set, delete, ephemeral, if_revision, guard_of(if_held)).send(self._core(), self._io)

    async def set(
        self, key: str, value: Value, *, if_revision: int | None = None, if_held: Granted | str | None = None
    ) -> int:
        """Sets a lasting key, and returns its new revision. See `palisade.write` for the guards and errors."""
        return await self.write(set={key: value}, if_revision=revision_of(key, if_revision), if_held=if_held)

    async def delete(self, key: str, *, if_revision: int | None = None, if_held: Granted | str | None = None) -> int:
        """Deletes a key if it exists, and returns the revision. See `palisade.write` for the guards and errors."""
        return await self.write(delete=[key], if_revision=revision_of(key, if_revision), if_held=if_held)

    async def update(
        self,
        key: str,
        function: Callable[[str | None], V | Awaitable[V]],
        *,
        if_held: Granted | str | None = None,
        timeout: float | None = None,
    ) -> V:
        """Updates a lasting key by compare-and-set, and returns the new value.

        `function` receives the current value or `None`, returns the new value, and can be async. If the key changes in
        the meantime, `function` is called again. A conflict after `timeout` seconds raises `Conflict`.
        """
        held, timeout = guard_of(if_held), checked_timeout(timeout)
        value: V = await update_key(self._core(), self._io, key, function, held, timeout)
        return value

    async def get_item(self, key: str, *, consistency: Consistency = "linearizable") -> Item | None:
        """Returns a lasting or ephemeral key with its value and revisions, or `None` if the key does not exist."""
        return await _reads.get_item(self._core(), self._io, key, consistency)

    async def list_items(self, prefix: str = "", *, consistency: Consistency = "linearizable") -> list[Item]:
        """Returns the items whose keys begin with `prefix`, ordered by key, as of one moment of each shard."""
        return await _reads.list_items(self._core(), self._io, prefix, consistency)

    async def get(self, key: str, *, consistency: Consistency = "linearizable") -> str | None:
        """Returns the value of a lasting or ephemeral key, or `None` if the key does not exist."""
        return await _reads.get(self._core(), self._io, key, consistency)

    async def list_keys(self, prefix: str = "", *, consistency: Consistency = "linearizable") -> dict[str, str]:
        """Returns the lasting and ephemeral keys under `prefix` with their values, as of one moment of each shard."""
        return await _reads.list_keys(self._core(), self._io, prefix, consistency)

    async def leader(self, key: str, *, consistency: Consistency = "linearizable") -> Leader | None:
        """Returns the leader of an election, or `None` if there is no leader."""
        return await _reads.leader(self._core(), self._io, key, consistency)

    async def describe(self, key: str, *, consistency: Consistency = "linearizable") -> Description:
        """Returns the state of a lock, election or job, including the holders and the number of waiters."""
        return await _reads.describe(self._core(), self._io, key, consistency)

    async def is_locked(self, key: str) -> bool:
        """Returns whether any client holds the lock. The result can be out of date by the time you use it."""
        return (await self.describe(key)).holding > 0

    async def get_note(self, key: str, *, consistency: Consistency = "linearizable") -> str | None:
        """Returns the note of a lock, election or job, or `None` if there is no note."""
        return await _reads.get_note(self._core(), self._io, key, consistency)

    async def read_note(self, key: str, *, consistency: Consistency = "linearizable") -> Note | None:
        """Returns a note with the epoch of the grant that wrote it, or `None` if there is no note."""
        return await _reads.read_note(self._core(), self._io, key, consistency)

    async def runs(self, key: str, *, consistency: Consistency = "linearizable") -> list[RunRecord]:
        """Returns the latest run of each recorded slot of a job, newest first."""
        return await _reads.runs(self._core(), self._io, key, consistency)

    async def aclose(self) -> None:
        """Closes the client as `palisade.Client.close` does. The call does not wait for this task's own blocks."""
        await self._core().close(self._io)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


_default = Client._of(DEFAULT)
lock = _default.lock
lock_all = _default.lock_all
locked = _default.locked
is_locked = _default.is_locked
holds = _default.holds
lead = _default.lead
share = _default.share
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
read_note = _default.read_note
runs = _default.runs
