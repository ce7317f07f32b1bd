"""Keeps a block open until the future that its function has returned is done."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

from ._errors import quoted
from ._io import BLOCKING, GLANCE, NEVER, Io, Signal, now
from ._runtime import WARNING, log

if TYPE_CHECKING:
    from ._claim import Claim

WARN_AFTER = 10.0


def is_future(result: object) -> bool:
    return hasattr(type(result), "add_done_callback") and hasattr(type(result), "cancelled")


def _hides_its_work(future: object) -> bool:
    """Cancelling a plain asyncio future, as from `run_in_executor` or `shield`, ends the future but not its work."""
    return type(future) is getattr(sys.modules.get("asyncio"), "Future", None)


class ReturnedFuture:
    """The result of a future can be another future, so the work is done when the last future of that chain is."""

    def __init__(self, io: Io, claim: Claim, future: Any) -> None:
        self.last = future
        self.done = Signal()
        self.has_succeeded = False
        # Whether the last future needs an event loop, which a blocking wait would stop.
        self.needs_loop = False
        self._io = io
        self._claim = claim
        self._warn_at = now() + WARN_AFTER
        self._follow(future)

    def _follow(self, future: Any) -> None:
        while is_future(future):
            self.last = future
            if not future.done():
                self.needs_loop = self._io is BLOCKING and hasattr(future, "get_loop")
                if self.needs_loop:
                    break
                future.add_done_callback(self._follow)
                return
            if future.cancelled() or future.exception():
                break
            future = future.result()
        else:
            self.has_succeeded = True
        self.done.set()

    async def wait(self) -> None:
        """An interrupt cancels the future, and waits for it. A second interrupt or a loss ends the wait at once.

        If the call raises, the claim keeps this object, and stays open until the work is done.
        """
        claim = self._claim
        claim.future, claim.lasts_until = self, self.done
        try:
            await self._until_done_or_lost()
        except GeneratorExit:
            raise
        except BaseException as error:
            is_from_client = claim.guard is not None and claim.guard.has_caused(error)
            is_hidden = _hides_its_work(self.last)
            if not is_hidden:
                self.last.cancel()
            elif not (is_from_client or self.last.done()):
                self._warn()
                raise
            await self._until_done_or_lost()
            # Work that was only asked to stop by the client keeps its own outcome.
            if not (is_from_client and self.done.is_set and not self.last.cancelled()):
                raise
        if not self.done.is_set:
            claim.leave_to_expire()
            # A close that has given up would take a cancelled future as the end of the work, and free the keys.
            if not claim.core.closed.is_set:
                self.last.cancel()
            claim.check()
        claim.future = claim.lasts_until = None

    def _warn(self) -> None:
        if self._warn_at != NEVER:
            self._warn_at = NEVER
            problem = "%s stays held until the future that its function has returned is done"
            log(
                WARNING,
                problem + "; hint: to leave the future running, return it inside a tuple",
                quoted(self._claim.key),
            )

    async def _until_done_or_lost(self) -> None:
        claim, bell = self._claim, self._io.bell(self._io.loop())
        signals = (self.done, claim.signal, claim.core.closed)
        try:
            for signal in signals:
                signal.listen(bell.ring)
            while not (self.done.is_set or claim.why_lost()):
                if now() >= self._warn_at:
                    self._warn()
                await self._io.sleep(bell, min(self._warn_at, now() + GLANCE))
        finally:
            for signal in signals:
                signal.forget(bell.ring)
