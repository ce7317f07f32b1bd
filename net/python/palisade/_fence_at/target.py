"""What `fence_at` needs from a driver or a framework, and the errors that they share."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from .._databases import sqlstate
from .._errors import Error, Superseded
from .._records import Fence
from .scopes import Scope

Statement = tuple[str, tuple[object, ...]]

# MySQL's numbers for a SIGNAL and for an unknown procedure.
_SIGNALED, _NO_PROCEDURE = 1644, 1305
_STOP = "hint: stop the work, and do not retry the write"


class Target:
    # Identifies the connections whose writes are fenced.
    place: object

    def __init__(self, value: Any) -> None:
        raise NotImplementedError

    @staticmethod
    def is_async(value: object) -> bool:
        return False

    @staticmethod
    def can_reconnect(value: Any) -> bool:
        return True

    def take_over(self, fences: list[Fence], cluster: str | None) -> None:
        raise NotImplementedError

    async def take_over_async(self, fences: list[Fence], cluster: str | None) -> None:
        """A takeover can wait long, so it must not block the event loop."""
        import asyncio

        driver, work = self.borrowed_driver(), asyncio.ensure_future(asyncio.to_thread(self.take_over, fences, cluster))
        work.add_done_callback(lambda _: work.cancelled() or work.exception())
        try:
            await asyncio.shield(work)
        finally:
            # After a cancellation, the caller must not get its connection back while the thread still uses it.
            while driver is not None and not work.done():
                with suppress(Exception):
                    driver.cancel()
                await asyncio.wait([work], timeout=1)

    def borrowed_driver(self) -> Any:
        """The caller's own connection, if the takeover uses it."""
        return None

    def forget_reads(self, since: int) -> None:
        """Drops what was read before the takeover with this tick."""

    def begin(self, scope: Scope) -> None:
        """Is called when a block begins."""


def is_mysql(vendor: str) -> bool:
    if vendor not in ("postgresql", "mysql", "mariadb"):
        advice = "; hint: on SQLite, write inside palisade.fenced instead" if vendor == "sqlite" else ""
        raise TypeError(f"fence_at needs PostgreSQL or MySQL, not {vendor}{advice}")
    return vendor != "postgresql"


def takeover(fence: Fence, cluster: str | None, on_mysql: bool) -> Statement:
    if on_mysql:
        return "CALL palisade_take_over(%s)", (f"{fence} {cluster or ''}",)
    return "CALL palisade_take_over(%s, %s)", (str(fence), cluster)


def too_early(advice: str = "") -> RuntimeError:
    return RuntimeError(
        "the transaction began before the lock was taken, so its reads can be out of date; hint: commit or roll back "
        f"first, then take the lock, and then read{advice}"
    )


@contextmanager
def autocommit_on(driver: Any) -> Iterator[None]:
    """For a PostgreSQL connection without an open transaction."""
    if driver.autocommit:
        yield
        return
    driver.autocommit = True
    try:
        yield
    finally:
        # The connection may be broken.
        with suppress(Exception):
            driver.autocommit = False


@contextmanager
def translated() -> Iterator[None]:
    """Gives the refusals of the migration the same exception with every driver."""
    try:
        yield
    except Exception as error:
        raise_translated(error)
        raise


def raise_translated(error: BaseException) -> None:
    if translation := _translation(error):
        raise translation from error


def _translation(error: BaseException) -> Exception | None:
    state = sqlstate(error)
    while error.__cause__ and not isinstance(error, Error):
        error = error.__cause__
    # The refusal is an earlier one. Django names it as the cause when it refuses to use a broken transaction.
    if isinstance(error, Error):
        return None
    number = error.args[0] if len(error.args) > 1 else None
    message = str(error.args[1] if number in (_SIGNALED, _NO_PROCEDURE) else error).partition("\n")[0]
    # Most drivers for MySQL do not report the SQLSTATE.
    signal = message if number == _SIGNALED else ""
    if state == "PF412" or " is superseded (floor " in signal:
        return Superseded(f"{message}; {_STOP}")
    if state == "PF409" or "belongs to another cluster" in signal:
        hint = getattr(getattr(error, "diag", None), "message_hint", None) or getattr(error, "hint", None)
        return Error(f"{message}; hint: {hint}" if hint else message)
    if "cannot take over inside a transaction" in message or "before the transaction begins" in signal:
        return too_early()
    if (state == "42883" or number == _NO_PROCEDURE) and "palisade_" in message:
        cause = ", because mysqldump omits procedures by default" if number else ""
        return Error(
            f"the database is not prepared for fence_at ({message}); hint: apply the migration of `palisade sql`. Do "
            f"that again after an upgrade from 0.1.4{' and after a restore' if number else ''}{cause}"
        )
    return None
