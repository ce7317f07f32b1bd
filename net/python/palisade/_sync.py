"""The blocking API."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Mapping
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Generic, Literal, NoReturn, ParamSpec, TypeVar, cast, overload

from . import _reads
from ._answers import ACQUIRE, CAMPAIGN, ONCE, PUT
from ._callers import Block, exit_of_block
from ._claim import Claim
from ._claims import fields_of_all
from ._core import DEFAULT
from ._errors import Busy
from ._functions import JobFunction, check_function, check_result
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
from ._io import BLOCKING, run
from ._leading import Campaign, OnLeader
from ._locked import BaseLocked, Current, Name
from ._records import Consistency, Description, Event, Item, Leader, RunRecord, Value, lock_fields, value_field
from ._runtime import spawn_for_application
from ._settings import Settings
from ._watch import Leaders, Members, Source, Stream
from ._writes import Write, revision_of, update_key

if TYPE_CHECKING:
    from typing_extensions import Self

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")
V = TypeVar("V", bound=Value)
Skipped = TypeVar("Skipped")


class Lost:
    """Reads like a `threading.Event`, and asks the clock each time. A release does not set it."""

    def __init__(self, claim: Claim) -> None:
        self._claim = claim

    def is_set(self) -> bool:
        return bool(self._claim.why_lost())

    __bool__ = is_set

    def wait(self, timeout: float | None = None) -> bool:
        """Returns True as soon as the key is lost, and False after `timeout` seconds."""
        return run(self._claim.until_lost(BLOCKING, timeout))


class _Handle(Handle):
    @property
    def lost(self) -> Lost:
        """Is set when the key is lost."""
        return Lost(self._claim(must_be_sure=False))

    def _notifier(self, claim: Claim, on_lost: Callable[[Any], object]) -> Callable[[], object]:
        return lambda: claim.core.callbacks.add(lambda: on_lost(self))


class _Held(_Handle):
    def acquire(
        self, blocking: bool = True, timeout: float | Default | None = Default.TIMEOUT
    ) -> Self | Literal[False]:
        """Returns the handle of the grant, which is true, and also serves for `with`.

        Returns False if somebody else has the key for longer than `timeout` seconds, or at all unless `blocking`.
        """
        wait, claim = self._wait_of(blocking, timeout), self._new_claim(is_block=False)
        try:
            return run(self._take(claim, wait))
        except BaseException as error:
            self._drop(claim)
            if isinstance(error, Busy):
                return False
            raise

    def release(self) -> None:
        """Gives the key up. Raises `LockLost` if it was lost before."""
        run(self._release())

    def __enter__(self) -> Self:
        """Returns the handle of the grant."""
        claim = self._enter()
        try:
            return run(self._take(claim, self._timeout))
        except BaseException:
            self._drop(claim)
            raise

    @exit_of_block
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
        _block: Block | None = None,
    ) -> None:
        claim = self._claim_of(_block)
        try:
            run(self._leave(claim, error))
            self._drop(claim)
        except BaseException:
            self._drop(claim)
            raise

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        """As a decorator, it holds the key during each call."""
        check_function(function, is_async=False)

        @functools.wraps(function)
        def holding(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                return check_result(function, function(*args, **kwargs))

        return holding


class _Noting(Granted):
    def set_note(self, value: str | bytes) -> None:
        """Leaves up to 16 KiB for later holders, durably. An empty value removes the note."""
        run(self._set("/v1/notes/set", value))

    def write(
        self,
        *,
        set: Mapping[str, Value] | None = None,
        delete: Iterable[str] = (),
        ephemeral: Mapping[str, Value] | None = None,
        if_revision: Mapping[str, int] | None = None,
    ) -> int:
        """`Client.write` with `if_held` set to this grant."""
        return run(Write(set, delete, ephemeral, if_revision, guard_of(self)).send(self._core(), BLOCKING))

    def set(self, key: str, value: Value, *, if_revision: int | None = None) -> int:
        """`Client.set` with `if_held` set to this grant."""
        return self.write(set={key: value}, if_revision=revision_of(key, if_revision))


class Lock(_Held, _Noting, BaseLock):
    """A lock: a context manager, a decorator, or `acquire` and `release`. See `Client.lock`."""


class Grant(_Handle, _Noting):
    """One key of `Locks`, with its `fence`, `note` and `lost`. It is released with the others."""


class Locks(_Held, BaseLocks):
    """Several locks that are taken, lost and released as one. See `Client.lock_all`."""

    def __getitem__(self, key: str) -> Grant:
        return self._grant_of(key, Grant)


_current: Current[Lock] = Current("palisade.current_lock")


def current_lock() -> Lock:
    """The lock of the innermost call that has the decorator `locked`."""
    return _current.get()


class Locked(BaseLocked[Lock], Generic[Skipped]):
    """The decorator that `Client.locked` returns."""

    def __call__(self, function: Callable[P, T]) -> Callable[P, T | Skipped]:
        check_function(function, is_async=False)
        lock_of = self._lock_of(function)

        @functools.wraps(function)
        def holding(*args: P.args, **kwargs: P.kwargs) -> Any:
            shared, lock = lock_of((args, kwargs)), None
            try:
                with shared as lock, _current.set(lock):
                    return check_result(function, function(*args, **kwargs))
            except Busy:
                if lock is not None or not self._skips:
                    raise
                return None

        return holding


class Election(_Held, _Noting):
    """A candidacy, which leads while it is held. See `Client.elect`."""

    def proclaim(self, value: str | bytes) -> None:
        """Changes what `leader` tells others."""
        run(self._set("/v1/elections/proclaim", value))


class Registration(_Held):
    """An ephemeral key, which exists while it is held. See `Client.register`."""

    def update(self, value: str | bytes) -> None:
        """Changes the value."""
        run(self._set(PUT, value))


class Run(_Handle, _Noting, BaseRun):
    """What the function of a job is given: its `slot`, `fence`, `note` and `lost`."""


class Job(BaseJob):
    """Work that succeeds once in each slot, however many hosts ask. See `Client.once`."""

    def run(self, function: Callable[Concatenate[Run, P], object], /, *args: P.args, **kwargs: P.kwargs) -> bool:
        """Calls `function(run, ...)` unless the slot is done, and says whether it did."""
        return bool(self._run(JobFunction(function, is_async=False).bind(args, kwargs, is_method=False)))

    @overload
    def __call__(self, function: Callable[Concatenate[Run, P], T]) -> Callable[P, T | None]: ...

    @overload
    def __call__(self, function: Callable[Concatenate[S, Run, P], T]) -> Callable[Concatenate[S, P], T | None]: ...

    def __call__(self, function: Callable[..., T]) -> Callable[..., T | None]:
        """As a decorator: a call returns what the function does, or None if the slot is done.

        A method takes the run after `self`.
        """
        job = JobFunction(function, is_async=False)

        def once(*args: object, **kwargs: object) -> T | None:
            results = self._run(job.bind(args, kwargs, job.is_method))
            return results[0] if results else None

        return job.posed_by(once)

    def _run(self, function: Callable[[Run], T]) -> list[T]:
        this = Run(self._core, BLOCKING, ONCE, self.key, run(self._fields()), self._timeout, self._on_lost)
        claim = this._new_claim(is_block=True)
        try:
            if not run(this._begin(claim, self._retry_after)):
                return []
            try:
                result = function(this)
            except BaseException as error:
                run(this._fail(claim, error))
                raise
            run(this._succeed(claim, result))
            return [result]
        finally:
            this._drop(claim)


class Watch(Generic[T]):
    """An iterator that outlasts proxies and leaders. It ends when it or its client is closed."""

    def __init__(self, source: Source[T]) -> None:
        self._source = source

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        if (item := run(self._source.next(BLOCKING))) is None and self._source.is_closed:
            raise StopIteration
        return cast(T, item)

    def close(self) -> None:
        """Ends the iteration, from any thread."""
        self._source.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Client(BaseClient):
    """A client of one cluster, for any number of threads. A session in each shard keeps its locks."""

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
        """A lock that is not yet acquired. The cluster serves its queue in order.

        `with` and `acquire` return the handle of one grant, which is what to pass to other threads.

        Args:
            key: The lock's name.
            resource: What it protects. That resource should check `lock.fence` at each write.
            advisory: In the place of `resource`, if nothing checks the fence.
            shared: Hold it together with other shared holders.
            of: Hold any free one of so many places of the pool `key`. `lock.place` says which.
            timeout: How many seconds to wait before `with` raises `Busy`. None is for ever.
            on_lost: Is called with the handle of the grant, on a thread of the client, if it is lost.
            max_hold: So many seconds after the grant, the lock is lost and then released.
            reentrant: If this thread holds the key, use that grant again. The last hold to end releases it.
        """
        fields = lock_fields(resource, advisory, shared, of)
        return Lock(self._core, BLOCKING, ACQUIRE, key, fields, timeout, on_lost, max_hold, reentrant)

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
        return Locks(self._core, BLOCKING, ACQUIRE, name, fields, timeout, on_lost, max_hold, reentrant)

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
        """A decorator that holds a lock during each call. Inside, `current_lock()` returns that lock.

        Args:
            key: A format string over the parameters, such as "account/{account.id}", or a function of the arguments.
            resource: The same for the resource.
            skip_if_busy: Return None instead of raising `Busy`. The call then waits only if it has a `timeout`.
            options: Those of `lock`.
        """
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
        """A candidacy: `with` waits until it leads. Others read `value` by `leader`."""
        return Election(self._core, BLOCKING, CAMPAIGN, key, value_field(value), timeout, on_lost, max_hold)

    def lead(
        self,
        key: str,
        value: Value,
        on_elected: Callable[[Election], object],
        *,
        on_lost: Callable[[Election], object] | None = None,
        on_leader: OnLeader | None = None,
        max_hold: float | None = None,
    ) -> None:
        """Campaigns again and again, until an exception or `close` ends it. It waits out losses and outages.

        Args:
            key: The election's name.
            value: What `leader` tells others.
            on_elected: Does the leader's work, and must return when `lost` is set. The client then resigns.
            on_lost: Is called with a lost leadership, after its work has ended.
            on_leader: Is called on a thread of its own with each leader or None, as `observe` gives them.
            max_hold: After so many seconds a leadership is lost.
        """
        check_function(on_elected, is_async=False)
        election = self.elect(key, value, max_hold=max_hold)
        campaign = Campaign(self._core(), BLOCKING, key, on_leader)
        try:
            while campaign.goes_on:
                leadership, failure = None, None
                try:
                    if run(campaign.must_start_observer()):
                        spawn_for_application("on-leader", lambda: run(campaign.observe()))
                    with election as leadership:
                        check_result(on_elected, on_elected(leadership))
                except Exception as error:
                    failure = error
                is_lost = leadership is not None and leadership.lost.is_set()
                if on_lost and leadership and is_lost:
                    on_lost(leadership)
                if failure and not campaign.outlasts(failure, leadership is not None, is_lost):
                    raise failure
                run(campaign.recover(failure, is_lost))
        finally:
            campaign.close()

    def observe(self, key: str) -> Watch[Leader | None]:
        """The leader of an election, or None: now, and again after each change."""
        return Watch(Leaders(self._core, key))

    def register(
        self,
        key: str,
        value: str | bytes,
        *,
        timeout: float | None = None,
        on_lost: Callable[[Registration], object] | None = None,
    ) -> Registration:
        """An ephemeral key: `with` puts it, as soon as nobody else has it, and deletes it."""
        return Registration(self._core, BLOCKING, PUT, key, value_field(value), timeout, on_lost)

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
        """A job, to decorate a function with or to `run` one. An exception of the function is a failed try.

        Args:
            key: The job's name.
            slot: What runs once: "day", "hour" or "week" in local time, a name, or a function that returns a name.
            schedule: In the place of `slot`, a line of cron. The slot is its instant that is nearest to now.
            zone: The time zone of `schedule`, such as "Europe/Berlin".
            tries: How often the slot may start, on all hosts together, before `GivenUp`.
            retry_after: How many seconds must lie between the end of a try and the next.
            timeout: How many seconds to wait while the job runs elsewhere, before `Busy`.
            on_lost: Is called with the run, on a thread of the client, if it is lost.
        """
        return Job(self._core, BLOCKING, key, slot, schedule, zone, tries, retry_after, timeout, on_lost)

    def follow(self, prefix: str) -> Watch[dict[str, str]]:
        """The lasting and ephemeral keys with this prefix and their values: now, and again after each change."""
        return Watch(Members(self._core, prefix))

    def watch(self, key: str | None = None, *, prefix: str | None = None, cursor: str | None = None) -> Watch[Event]:
        """The present state of locks, keys and notes and then each change, or only the changes behind a `cursor`."""
        return Watch(Stream(self._core, key, prefix, cursor))

    def write(
        self,
        *,
        set: Mapping[str, Value] | None = None,
        delete: Iterable[str] = (),
        ephemeral: Mapping[str, Value] | None = None,
        if_revision: Mapping[str, int] | None = None,
        if_held: Granted | str | None = None,
    ) -> int:
        """Changes up to 8 keys of one shard, all or none, and returns their new revision.

        If it raises `Unavailable`, the write may have been applied.

        Args:
            set: Lasting keys and their values, of at most 16 KiB each.
            delete: Keys to delete. They need not exist.
            ephemeral: Keys that vanish with this client's session, and their values.
            if_revision: Raise `Conflict` unless each of these keys has this `modified`. 0 means that it is absent.
            if_held: Raise `LockLost` unless this lock, leadership or run is held. It can also be anybody's fence.
        """
        return run(Write(set, delete, ephemeral, if_revision, guard_of(if_held)).send(self._core(), BLOCKING))

    def set(
        self, key: str, value: Value, *, if_revision: int | None = None, if_held: Granted | str | None = None
    ) -> int:
        """Sets one lasting key as `write` does."""
        return self.write(set={key: value}, if_revision=revision_of(key, if_revision), if_held=if_held)

    def delete(self, key: str, *, if_revision: int | None = None, if_held: Granted | str | None = None) -> int:
        """Deletes one key as `write` does."""
        return self.write(delete=[key], if_revision=revision_of(key, if_revision), if_held=if_held)

    def update(
        self,
        key: str,
        function: Callable[[str | None], V],
        *,
        if_held: Granted | str | None = None,
        timeout: float | None = None,
    ) -> V:
        """Sets a lasting key to `function(its value or None)`, and returns the new value.

        If the key changes meanwhile, the function is called again. After `timeout` seconds that raises `Conflict`.
        """
        held, timeout = guard_of(if_held), checked_timeout(timeout)
        value: V = run(update_key(self._core(), BLOCKING, key, function, held, timeout))
        return value

    def get_item(self, key: str, *, consistency: Consistency = "linearizable") -> Item | None:
        """A key with its value, its revision `modified`, and whether it is `lasting`."""
        return run(_reads.get_item(self._core(), BLOCKING, key, consistency))

    def list_items(self, prefix: str = "", *, consistency: Consistency = "linearizable") -> list[Item]:
        """The items with this prefix, ordered by key. Each 1,000 are one read."""
        return run(_reads.list_items(self._core(), BLOCKING, prefix, consistency))

    def get(self, key: str, *, consistency: Consistency = "linearizable") -> str | None:
        """The value of a lasting or ephemeral key."""
        return run(_reads.get(self._core(), BLOCKING, key, consistency))

    def list_keys(self, prefix: str = "", *, consistency: Consistency = "linearizable") -> dict[str, str]:
        """The lasting and ephemeral keys with this prefix and their values. Each 1,000 are one read."""
        return run(_reads.list_keys(self._core(), BLOCKING, prefix, consistency))

    def leader(self, key: str, *, consistency: Consistency = "linearizable") -> Leader | None:
        """Who leads an election."""
        return run(_reads.leader(self._core(), BLOCKING, key, consistency))

    def describe(self, key: str, *, consistency: Consistency = "linearizable") -> Description:
        """Who holds a lock, and how many wait."""
        return run(_reads.describe(self._core(), BLOCKING, key, consistency))

    def is_locked(self, key: str) -> bool:
        """Whether anybody holds the lock. That can change as soon as it is read."""
        return self.describe(key).holding > 0

    def get_note(self, key: str, *, consistency: Consistency = "linearizable") -> str | None:
        """The note of a lock, election or job."""
        return run(_reads.get_note(self._core(), BLOCKING, key, consistency))

    def runs(self, key: str, *, consistency: Consistency = "linearizable") -> list[RunRecord]:
        """The slots of a job, newest first."""
        return run(_reads.runs(self._core(), BLOCKING, key, consistency))

    def close(self) -> None:
        """Gives up all that the client holds, and ends its waits and watches. The end of the program does so too."""
        run(self._core().close(BLOCKING))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class DefaultClient(Client):
    """Reads the environment at first use, and not at import."""

    def __init__(self) -> None:
        self._core = DEFAULT


def configure(url: str | Iterable[str] | None = None, **options: Any) -> None:
    """Closes the client behind the functions of `palisade` and `palisade.aio`, and gives them a new one.

    It takes the arguments of `Client`, and reads the environment again.
    """
    settings = Settings(url, **options)
    DEFAULT.replace(lambda: settings)
