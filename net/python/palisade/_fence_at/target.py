"""What `fence_at` needs from a driver or a framework, and the errors that they share."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from .._databases import is_of, sqlstate
from .._errors import Error, Superseded, unhinted
from .._records import Fence
from .scopes import Scope

if TYPE_CHECKING:
    from .._claim import Claim

Statement = tuple[str, tuple[object, ...]]

# MySQL's numbers for a SIGNAL and for an unknown procedure.
_SIGNALED, _NO_PROCEDURE = 1644, 1305
STOP = "stop the work, and do not retry the write"


class Target:
    # Identifies the resource, or the connections whose writes are fenced.
    place: object
    # Whether the writes of a block get its fences automatically.
    passes_fences = False
    # What the log blames for a slow takeover.
    waits_for = (
        "an open transaction of an earlier holder; hint: if that holder is paused, end its connection to the database"
    )

    def __init__(self, value: Any) -> None:
        raise NotImplementedError

    @staticmethod
    def is_async(value: object) -> bool:
        return False

    @staticmethod
    def can_reconnect(value: Any) -> bool:
        return True

    def note_grant(self, claim: Claim) -> None:
        """Is called before the takeover."""

    def take_over(self, fences: list[Fence], cluster: str) -> None:
        raise NotImplementedError

    async def take_over_async(self, fences: list[Fence], cluster: str) -> None:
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


def checked_vendor(vendor: str) -> str:
    if vendor not in ("postgresql", "mysql", "mariadb", "sqlite"):
        raise TypeError(f"fence_at needs PostgreSQL, MySQL or SQLite, not {vendor}")
    return "mysql" if vendor == "mariadb" else vendor


def takeover(fence: Fence, cluster: str, vendor: str) -> Statement:
    if vendor == "mysql":
        return "CALL palisade_take_over(%s)", (f"{fence} {cluster}",)
    if vendor == "sqlite":
        return "INSERT INTO palisade_take_over VALUES (%s, %s)", (str(fence), cluster)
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
def translated(cluster: str = "CLUSTER_ID") -> Iterator[None]:
    """Gives the refusals of the migration the same exception with every driver."""
    try:
        yield
    except Exception as error:
        raise_translated(error, cluster)
        raise


def raise_translated(error: BaseException, cluster: str = "CLUSTER_ID") -> None:
    if translation := _translation(error, cluster):
        raise translation from error


def _translation(error: BaseException, cluster: str) -> Exception | None:
    state = sqlstate(error)
    while error.__cause__ and not isinstance(error, Error):
        error = error.__cause__
    # The refusal is an earlier one. Django names it as the cause when it refuses to use a broken transaction.
    if isinstance(error, Error):
        return None
    number = error.args[0] if len(error.args) > 1 else None
    message = unhinted(str(error.args[1] if number in (_SIGNALED, _NO_PROCEDURE) else error).partition("\n")[0])
    # Most drivers for MySQL do not report the SQLSTATE, and SQLite has none.
    signal = message if number == _SIGNALED else ""
    of_sqlite = message if is_of("sqlite3", error) else ""
    if state == "PF412" or " is superseded " in signal or "superseded" in of_sqlite:
        return Superseded(f"{message}; hint: {STOP}")
    if state == "PF409" or "belongs to another cluster" in signal:
        hint = getattr(getattr(error, "diag", None), "message_hint", None) or getattr(error, "hint", None)
        return Error(f"{message}; hint: {unhinted(hint)}" if hint else message)
    if "belongs to another cluster" in of_sqlite:
        # A trigger of SQLite can only raise a constant.
        return Error(message.replace("CLUSTER_ID", cluster))
    if "cannot take over inside a transaction" in message or "before the transaction begins" in signal:
        return too_early()
    if (state == "42883" or number == _NO_PROCEDURE or "no such table" in of_sqlite) and "palisade_" in message:
        again = " and after a restore, because mysqldump omits procedures by default" if number else ""
        return Error(
            f"the database is not prepared for fencing ({message}); hint: apply the migration of `palisade sql`. Do "
            f"that again after an upgrade{again}"
        )
    return None
