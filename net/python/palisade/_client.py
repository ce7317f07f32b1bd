"""The part of `Client` that does not wait, and so is the same for threads and for asyncio."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Generic, TypeVar

from ._answers import ACQUIRE, CAMPAIGN
from ._claims import fields_of_all
from ._core import PerProcess
from ._credentials import Path
from ._handles import BaseJob, BaseLock, BaseLocks, BaseRun, Granted
from ._io import Io
from ._locked import Name
from ._records import checked_key, lock_fields, value_field
from ._settings import Settings

if TYPE_CHECKING:
    from typing_extensions import Self

# Each stands for the class of that name in `palisade` or in `palisade.aio`. The API reference shows these names.
Lock = TypeVar("Lock", bound=BaseLock)
Locks = TypeVar("Locks", bound=BaseLocks)
Election = TypeVar("Election", bound=Granted)
Job = TypeVar("Job", bound=BaseJob)
Run = TypeVar("Run", bound=BaseRun)


def _checked_quarantine(quarantine: bool, max_hold: float | None) -> bool:
    if quarantine and max_hold is not None:
        raise ValueError("quarantine cannot be combined with max_hold, which would free the key while the work runs")
    return quarantine


class BaseClient(Generic[Lock, Locks, Election, Job, Run]):
    _io: Io
    _lock_type: type[Lock]
    _locks_type: type[Locks]
    _election_type: type[Election]
    _job_type: type[Job]

    def __init__(
        self,
        url: str | Iterable[str] | None = None,
        *,
        ttl: float = 30.0,
        owner: str | None = None,
        tied: bool = False,
        token: str | None = None,
        token_file: Path | None = None,
        authorities: Path | None = None,
        patience: float = 10.0,
        cluster_id: str | None = None,
        close_grace: float = 5.0,
    ) -> None:
        """Creates a client and validates the settings. The client connects on first use.

        Args:
            url: The URL of a proxy, or several URLs as a list or separated by commas. Defaults to `PALISADE_URL`, or
                else to the addresses of `palisade dev`.
            ttl: How long the client's locks stay held after its last renewal, from 0.5 to 3,600 seconds.
                The cluster refuses a TTL above its limit `ttl-max`, which is 5 minutes by default.
            owner: The name that other clients see for this client. Defaults to `HOST:PID`.
            tied: Free the locks immediately if this process dies. This needs a `unix:` URL.
            token: A bearer token for authentication. Cannot be combined with `token_file`.
            token_file: A file that contains the token, and is read again when it changes. Defaults to
                `PALISADE_TOKEN_FILE`. Without any token or file, the client uses `PALISADE_TOKEN`.
            authorities: A CA file in PEM format for `https:` URLs, which is read again when it changes. Defaults to
                `PALISADE_AUTHORITIES`, or else to the system's CAs.
            patience: How many seconds a read, a write or the client's first call retries when the cluster does not
                respond. The call then raises `Unavailable`.
            cluster_id: Use only the cluster with this ID. Defaults to `PALISADE_CLUSTER_ID`, or else to the first
                cluster that responds.
            close_grace: How many seconds a close lets open locks and jobs finish before it tells them to stop.

        Raises:
            ValueError: A setting is invalid, or the token would be sent unencrypted to another host.
        """
        settings = Settings(url, ttl, owner, tied, token, token_file, authorities, patience, cluster_id, close_grace)
        self._core = PerProcess(lambda: settings)

    @classmethod
    def _of(cls, core: PerProcess) -> Self:
        """Reads no environment, which the default client must not do at import, and a fixture's client never does."""
        client = object.__new__(cls)
        client._core = core
        return client

    def holds(self, key: str) -> bool:
        """Returns whether this thread or task holds the lock, leadership or job `key` through this client.

        This method does not send a request.
        """
        return self._core().holds(checked_key(key))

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
        quarantine: bool = False,
        fence_at: object = None,
    ) -> Lock:
        """Creates a lock without acquiring it. Use `with` or `Lock.acquire` to wait in the lock's queue.

        The cluster serves the queue in order. You must give either `resource` or `advisory=True`. Under asyncio, write
        `async with` wherever this text says `with`.

        Args:
            key: The name of the lock.
            resource: The name of what the lock protects. The resource should check `lock.fence` on every write.
            advisory: Declare that no resource checks the fence.
            shared: Allow other shared holders at the same time.
            of: Treat `key` as a pool with this many places, and take any free place. See `Lock.place`.
            timeout: How many seconds `with` waits before it raises `Busy`. `None` waits indefinitely.
            on_lost: Called with the grant's handle if the lock is lost, on a background thread or on the event loop.
            max_hold: Treat the lock as lost this many seconds after the grant, and then release the key.
            reentrant: Reuse the grant if this thread or task already holds the key, instead of raising `RuntimeError`.
                The key is released when the last hold ends. In a pool, the call gets the same place again.
            quarantine: If the session expires or the process ends without a release, keep the key locked until an
                operator frees it. A block whose task the library cancels does not release the key either. Cannot be
                combined with `max_hold`.
            fence_at: The resource at which the grant takes over, which shuts out all previous holders. If that fails,
                the lock is released, and the block does not run. Pass `django.db.connection`, an engine, session or
                connection of SQLAlchemy, a psycopg or sqlite3 connection, the URL of a gate, a function that takes the
                fence and the cluster ID, or a list of these. On PostgreSQL and MySQL, each write inside a `with` block
                then carries the fence, and raises `Superseded` if a newer holder has taken over. On SQLite, write
                inside `fenced`. Elsewhere, send `lock.fence` with each write. Under asyncio, async functions and the
                async objects of SQLAlchemy and psycopg work too, and any other function runs on another thread.
        """
        fields = lock_fields(resource, advisory, shared, of, _checked_quarantine(quarantine, max_hold))
        return self._lock_type(
            self._core, self._io, ACQUIRE, key, fields, timeout, on_lost, max_hold, reentrant, fence_at
        )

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
        quarantine: bool = False,
        fence_at: object = None,
    ) -> Locks:
        """Creates a group of up to 64 locks, which `with` or `Locks.acquire` takes all or none.

        Every client takes the keys in the same order, so two such calls cannot deadlock. `keys` is a dict that maps
        each key to its own resource, or a list of keys with `advisory=True`. `timeout` covers all keys together, and
        `max_hold` starts when all keys are held. See `Client.lock` for the other arguments.
        """
        name, fields = fields_of_all(keys, advisory, shared, _checked_quarantine(quarantine, max_hold))
        return self._locks_type(
            self._core, self._io, ACQUIRE, name, fields, timeout, on_lost, max_hold, reentrant, fence_at
        )

    def elect(
        self,
        key: str,
        value: str | bytes = "",
        *,
        timeout: float | None = None,
        on_lost: Callable[[Election], object] | None = None,
        max_hold: float | None = None,
        fence_at: object = None,
    ) -> Election:
        """Creates a candidacy for one term of leadership. `with` waits until this client leads, and resigns on exit.

        Other clients read `value` with `Client.leader`. See `Client.lock` for the other arguments.
        """
        fields = value_field(value)
        return self._election_type(
            self._core, self._io, CAMPAIGN, key, fields, timeout, on_lost, max_hold, fence_at=fence_at
        )

    def once(
        self,
        key: Name,
        *,
        slot: str | Callable[[], str] | None = None,
        schedule: str | None = None,
        zone: str | None = None,
        tries: int = 2,
        retry_after: float = 0.0,
        timeout: float | None = 3600.0,
        on_lost: Callable[[Run], object] | None = None,
        max_hold: float | None = None,
        fence_at: object = None,
    ) -> Job:
        """Creates a job that succeeds once for each slot. Use the job as a decorator, or call `Job.run`.

        Args:
            key: The name of the job, with the function's arguments filled in as for `locked`: `"invoices/{tenant}"`,
                or a callable. Braces that name no argument stay as they are.
            slot: `"day"`, `"hour"` or `"week"` in local time, a fixed name, or a callable that returns a name.
            schedule: A cron expression, instead of `slot`. The slot is the scheduled time that has last passed.
            zone: The time zone of `schedule`, such as `"Europe/Berlin"`. Required with `schedule`.
            tries: How many attempts the slot gets across all hosts. After that, calls raise `GivenUp`.
            retry_after: The minimum number of seconds between the end of one attempt and the start of the next.
            timeout: How many seconds to wait while the job is running elsewhere, or the cluster is unavailable. The
                call then raises `Busy` or `Unavailable`. The wait for the cluster also ends when the next slot is due.
            on_lost: Called with the run if the run's lock is lost, on a background thread or on the event loop.
            max_hold: Treat a run as lost after this many seconds. The run uses an attempt, and is never a success.
            fence_at: The resource that checks the run's fence, as for a lock. A failed takeover uses no attempt.
        """
        return self._job_type(
            self._core, self._io, key, slot, schedule, zone, tries, retry_after, timeout, on_lost, max_hold, fence_at
        )
