"""What the blocking objects and those of asyncio share: all that does not wait, and the coroutines that do."""

from __future__ import annotations

import enum
import functools
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, TypeVar

from . import _slots
from ._claim import PUT, Claim
from ._core import Core, PerProcess
from ._errors import Error, GivenUp, LockLost, NotRecorded
from ._io import NEVER, Io, log, now
from ._records import Fence, Json, run_of, value_field, value_of
from ._settings import Path, Settings

F = TypeVar("F", bound=Callable[..., object])

ACQUIRE = "/v1/locks/acquire"
CAMPAIGN = "/v1/elections/campaign"
ONCE = "/v1/jobs/once"
# How a process ends that was told to by SIGHUP, SIGINT or SIGTERM.
STOPS = (129, 130, 143)


class Default(enum.Enum):
    TIMEOUT = "the timeout that the object was made with"


def checked_timeout(timeout: float | None) -> float | None:
    if timeout is not None and not timeout >= 0:
        raise ValueError(f"timeout is in seconds and at least 0, or None to wait for ever, not {timeout}")
    return timeout


def lock_fields(resource: str | None, advisory: bool, shared: bool, of: int | None) -> Json:
    if (resource is None) != bool(advisory):
        raise ValueError("give either resource=, the name of what the lock protects, or advisory=True")
    purpose: Json = {"advisory": True} if advisory else {"resource": resource}
    return {**purpose, "shared": bool(shared), **({} if of is None else {"of": of})}


class BaseClient:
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
    ) -> None:
        """Checks the arguments, and connects at first use.

        Args:
            url: One or more proxies. By default `PALISADE_URL`, or those of `palisade dev`.
            ttl: For how many seconds the locks outlive a client that has fallen silent.
            owner: What others see as the holder. By default `HOST:PID`.
            tied: Free the locks at once if this process dies. It needs a `unix:` URL.
            token: A bearer token.
            token_file: A file with one, read again when it changes. By default `PALISADE_TOKEN_FILE`.
            authorities: A PEM file for `https:`. By default `PALISADE_AUTHORITIES`, or the system's.
            patience: For how many seconds a call goes on asking a cluster that does not answer.
        """
        settings = Settings(url, ttl, owner, tied, token, token_file, authorities, patience)
        self._core = PerProcess(lambda: settings)


class Handle:
    """Several threads or tasks may use one handle. Each sees its own claim, and all others see the oldest."""

    def __init__(
        self,
        core: Callable[[], Core],
        io: Io,
        path: str,
        key: str,
        fields: Json,
        timeout: float | None,
        on_lost: Callable[[Any], object] | None,
    ) -> None:
        if not isinstance(key, str):
            raise TypeError(f"a key is a str, not {type(key).__name__}")
        self.key = key
        self._core = core
        self._io = io
        self._path = path
        self._fields = fields
        self._timeout = checked_timeout(timeout)
        self._on_lost = on_lost
        self._claims: list[Claim] = []
        self._last: Claim | None = None

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.key!r}, {'held' if self.valid else 'not held'}>"

    @property
    def remaining(self) -> float:
        """For how many seconds it is held even if no further renewal succeeds. 0 if it is not held."""
        claim = self._find()
        return claim.remaining() if claim else 0.0

    @property
    def valid(self) -> bool:
        """Whether it is held at this moment, by the clock."""
        return self.remaining > 0

    def _holder(self) -> object:
        """The calling thread or task."""
        raise NotImplementedError

    def _notifier(self, claim: Claim, on_lost: Callable[[Any], object]) -> Callable[[], object]:
        """What has `on_lost` called where it can hold up no renewal."""
        raise NotImplementedError

    def _find(self) -> Claim | None:
        claims = self._claims.copy()
        if len(claims) > 1:
            holder = self._holder()
            for claim in reversed(claims):
                if claim.holder is holder:
                    return claim
        return claims[0] if claims else self._last

    def _claim(self) -> Claim:
        if claim := self._find():
            return claim
        raise RuntimeError(f"{self.key!r} has not been acquired")

    def _new_claim(self, is_block: bool) -> Claim:
        claim = Claim(self._core(), self.key, self._path, self._holder())
        claim.is_block = is_block
        return claim

    def _wait_of(self, blocking: bool, timeout: float | Default | None) -> float | None:
        if isinstance(timeout, Default):
            return self._timeout if blocking else 0.0
        if not blocking:
            raise ValueError("a call that does not block takes no timeout")
        return checked_timeout(timeout)

    async def _take(self, claim: Claim, timeout: float | None) -> Json:
        answer = await claim.take(self._io, self._fields, timeout)
        if size := answer.get("of"):
            log().warning("the pool %r has the size %d, not %d", self.key, size, self._fields["of"])
        if claim.grant and claim.ticket:
            self._claims.append(claim)
            self._last = claim
            if self._on_lost:
                claim.ticket.lost.listen(self._notifier(claim, self._on_lost))
        return answer

    def _drop(self, claim: Claim) -> None:
        claim.abandon()
        with suppress(ValueError):
            self._claims.remove(claim)

    async def _release(self) -> None:
        claim = self._claim()
        if claim not in self._claims:
            raise RuntimeError(f"{self.key!r} was released already")
        try:
            await claim.release(self._io)
        finally:
            # The end of its block must find this claim, and not that of the next thread.
            if claim.is_block:
                claim.abandon()
            else:
                self._drop(claim)

    async def _leave(self, claim: Claim, error: BaseException | None) -> None:
        """The block's own exception says more than the loss."""
        try:
            await claim.release(self._io)
        except LockLost:
            if error is None:
                raise

    async def _set(self, path: str, value: str | bytes) -> None:
        claim, field = self._claim(), value_field(value)
        await claim.write(self._io, path, field)
        if path == PUT:
            self._fields = field
        elif path == "/v1/notes/set":
            claim.grant["note"] = field if value else None


class Granted(Handle):
    """What locks, leaderships and runs have."""

    @property
    def fence(self) -> Fence:
        """Send it with every write to the protected resource. Raises `LockLost` unless the key is held."""
        claim = self._claim()
        claim.check()
        return Fence(claim.grant["fence"])

    @property
    def epoch(self) -> int:
        """The number of this grant among those of its key."""
        return int(self._claim().grant["epoch"])

    @property
    def signature(self) -> str | None:
        """The cluster's signature of the fence, if it signs fences."""
        return self._claim().grant.get("signature")

    @property
    def note(self) -> str | None:
        """What this or an earlier holder has left with `set_note`."""
        return value_of(self._claim().grant.get("note"))


class BaseLock(Granted):
    @property
    def place(self) -> int | None:
        """Which place of its pool this is, from 0. None unless it was asked for with `of`."""
        return self._claim().grant.get("place")


class BaseRun(Granted):
    slot: str
    _may_repeat: bool

    async def _begin(self, claim: Claim, pause: float) -> bool:
        """Says whether the slot is to run here."""
        self.slot, most = self._fields["slot"], self._fields["tries"]
        self._may_repeat = most > 1
        deadline = NEVER if self._timeout is None else now() + self._timeout
        # The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
        self._fields["tries"] = 1 if pause else most
        answer = await self._take(claim, self._timeout)
        while answer["state"] == "given_up" and (last := answer["run"])["tries"] < most:
            if (due := now() + pause - last["ago_ms"] / 1000) > max(deadline, now()):
                break
            await self._io.wait(claim.core.closed, due)
            self._fields["tries"] = last["tries"] + 1
            answer = await self._take(claim, None if self._timeout is None else max(deadline - now(), 0.0))
        if answer["state"] == "given_up":
            error = GivenUp(f"slot {self.slot!r} of {self.key!r} has had the tries that this call waits for")
            error.last = run_of(answer["run"]) if answer.get("run") else None
            raise error
        return bool(claim.grant)

    async def _succeed(self, claim: Claim, result: object) -> None:
        try:
            await claim.finish_run(self._io, 0, stopped=False)
        except Error as cause:
            error = NotRecorded(f"slot {self.slot!r} has succeeded, but may not be on record and run again: {cause}")
            error.result = result
            raise error from cause

    async def _fail(self, claim: Claim, error: BaseException, is_cancelled: bool = False) -> None:
        """The status is the one that the process would end with."""
        status = 130 if isinstance(error, KeyboardInterrupt) else 1
        if isinstance(error, SystemExit):
            if error.code in (None, 0):
                return await self._succeed(claim, None)
            status = error.code if isinstance(error.code, int) and 0 < error.code < 256 else 1
        try:
            await claim.finish_run(self._io, status, stopped=self._may_repeat and (is_cancelled or status in STOPS))
        except Error as cause:
            log().info("the failure of %r is not on record: %s", self.key, cause)


class BaseJob:
    def __init__(
        self,
        core: Callable[[], Core],
        io: Io,
        key: str,
        slot: str | Callable[[], str] | None,
        schedule: str | None,
        zone: str | None,
        tries: int,
        retry_after: float,
        timeout: float | None,
        on_lost: Callable[[Any], object] | None,
    ) -> None:
        if (slot is None) == (schedule is None) or (schedule is None) != (zone is None):
            raise TypeError('give either slot=, or schedule= and its zone=, such as "Europe/Berlin" or "UTC"')
        if slot is not None and not callable(slot):
            _slots.check(slot)
        if tries < 1:
            raise ValueError(f"tries is at least 1, not {tries}")
        if not retry_after >= 0:
            raise ValueError(f"retry_after is a number of seconds, 0 or more, not {retry_after}")
        self.key = key
        self._core = core
        self._io = io
        self._slot = slot
        self._schedule = {"schedule": schedule, "zone": zone}
        self._tries = tries
        self._retry_after = retry_after
        self._timeout = checked_timeout(timeout)
        self._on_lost = on_lost

    async def _fields(self) -> Json:
        if self._slot is None:
            named = await self._core().read(self._io, "/v1/jobs/slot", {**self._schedule, "time": int(time.time())})
            return {"slot": named["slot"], "tries": self._tries}
        return {"slot": _slots.resolve(self._slot() if callable(self._slot) else self._slot), "tries": self._tries}


def posing_as(function: Callable[..., object], wrapper: F) -> F:
    """Gives the wrapper of a job the function's name, and its signature without the run, which frameworks read."""
    import inspect

    signature = inspect.signature(function)
    parameters = list(signature.parameters.values())
    # At the call, this mistake would use up a try.
    if not parameters or parameters[0].kind > inspect.Parameter.VAR_POSITIONAL:
        raise TypeError("the function of a job takes the run as its first argument: def job(run): ...")
    functools.update_wrapper(wrapper, function)
    if parameters[0].kind != inspect.Parameter.VAR_POSITIONAL:
        wrapper.__dict__["__signature__"] = signature.replace(parameters=parameters[1:])
    return wrapper


def check_call(function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]) -> None:
    """Arguments that do not fit the function of a job would use up a try."""
    import inspect

    try:
        # A decorator may supply arguments, so only the outermost signature counts.
        signature = inspect.signature(function, follow_wrapped=False)
    except ValueError:  # Some functions of C have none.
        return
    try:
        signature.bind(None, *args, **kwargs)
    except TypeError as error:
        raise TypeError(f"the function of a job takes the run as its first argument, then yours: {error}") from None


def check_function(function: Callable[..., object], is_async: bool) -> None:
    """The body of the wrong kind of function would run after the key is released."""
    import inspect

    name = getattr(function, "__qualname__", repr(function))
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name} is a generator, which would run after the key is released")
    if inspect.iscoroutinefunction(function) and not is_async:
        raise TypeError(f"{name} is async: use palisade.aio")
