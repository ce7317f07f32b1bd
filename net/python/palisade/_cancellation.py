"""Tells the library's own cancellations from other exceptions. The work that a cancelled task awaited may continue."""

from __future__ import annotations

import sys

from ._callers import Caller
from ._errors import LockLost
from ._io import NEVER


class Cancellation(str):
    """The message with which the library cancels a task."""

    at = -NEVER


def is_from_library(error: BaseException, caller: Caller, since: float) -> bool:
    """Whether the error stems from a cancellation that the library has made since this time."""
    unseen, seen = [error], set()
    while unseen:
        seen.add(id(error := unseen.pop()))
        if _cancelled_at(error, caller) >= since:
            return True
        group = getattr(error, "exceptions", None)
        causes = (error.__cause__, error.__context__, *(group if isinstance(group, tuple) else ()))
        unseen += [cause for cause in causes if isinstance(cause, BaseException) and id(cause) not in seen]
    return False


def _cancelled_at(error: BaseException, caller: Caller) -> float:
    if isinstance(error, LockLost):
        return error._cancelled_at or -NEVER
    asyncio = sys.modules.get("asyncio.exceptions")
    if not (asyncio and isinstance(error, (asyncio.CancelledError, GeneratorExit))):
        return -NEVER
    # A `TaskGroup` drops the message when it cancels its tasks, but stays inside the cancelled block until they end.
    times = [time for each in (caller, *caller.ancestors) for time in each.cancelled_blocks.copy().values()]
    return max([-NEVER, *times, *(message.at for message in error.args if isinstance(message, Cancellation))])
