"""How a loss or a close reaches the task that is inside the block."""

from __future__ import annotations

import asyncio
import sys
import types
import weakref
from collections.abc import Awaitable, Generator
from contextvars import Context
from typing import Any, TypeVar

from ._asyncio import call_from_anywhere
from ._callers import is_on_loop
from ._cancellation import Cancellation
from ._claim import Claim
from ._errors import quoted
from ._io import now
from ._runtime import WARNING, log

T = TypeVar("T")


def _cancellations(task: asyncio.Task[Any]) -> int:
    if sys.version_info >= (3, 11):
        return task.cancelling()
    return 0


def _ended_in_task_group(error: BaseException) -> bool:
    trace = error.__traceback__
    return trace is not None and trace.tb_frame.f_globals.get("__name__") == "asyncio.taskgroups"


@types.coroutine
def _noting_task_groups(work: Awaitable[T], caught: list[BaseException]) -> Generator[Any, Any, T]:
    """Awaits the work, and collects the cancellations that a `TaskGroup` catches."""
    steps, thrown = work.__await__(), None
    while True:
        try:
            awaited = steps.send(None) if thrown is None else steps.throw(thrown)
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            if isinstance(thrown, asyncio.CancelledError) and _ended_in_task_group(thrown):
                caught.append(thrown)
            thrown = None
        try:
            yield awaited
        except BaseException as error:
            thrown = error


# The guards that share a timer, by event loop and time. The blocks of a session have the same deadline.
_alarms: weakref.WeakValueDictionary[tuple[int, int], set[Guard]] = weakref.WeakValueDictionary()
TICKS_PER_SECOND = 100


def _ring(name: tuple[int, int], guards: set[Guard]) -> None:
    _alarms.pop(name, None)
    for guard in guards.copy():
        guard.check_lease()


class Guard:
    """Cancels the current task if its work must stop, as `asyncio.timeout` does when its time is over."""

    def __init__(self, claim: Claim) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._claim = claim
        self._is_armed = True
        self._has_fired = False
        self._loop = task.get_loop()
        self._guard(task)
        claim.listen(self._fire_from_anywhere)
        self._set_alarm(claim.remaining())

    def _set_alarm(self, left: float) -> None:
        loop = self._loop
        name = id(loop), int((loop.time() + left) * TICKS_PER_SECOND)
        if (guards := _alarms.get(name)) is None:
            guards = _alarms[name] = set()
            loop.call_later(left, _ring, name, guards, context=Context())
        guards.add(self)
        self._alarm = guards

    def check_lease(self) -> None:
        """After a pause, the loop runs this timer before it resumes the task. The renewing thread may be too late."""
        if left := self._claim.remaining():
            self._set_alarm(left)
        elif self._claim.must_stop:
            self._fire()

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
                if self._claim.must_stop:
                    self._fire()
                return
        problem = (
            f"the task that acquired {quoted(self._claim.key)} has ended, so losing the key will not cancel any task"
        )
        log(WARNING, "%s; hint: check `lost` to detect a loss", problem)

    def _fire_from_anywhere(self) -> None:
        call_from_anywhere(self._loop, self._fire)

    def _fire(self) -> None:
        if self._is_armed and not self._has_fired:
            claim, message = self._claim, Cancellation(self._claim.stop_error())
            self._has_fired = self._task.cancel(message)
            if self._has_fired:
                claim.caller.cancelled_blocks[claim] = message.at = now()

    def has_caused(self, error: BaseException) -> bool:
        """Whether the error is this guard's cancellation, and nobody else has cancelled the task."""
        is_alone = _cancellations(self._task) <= self._earlier + 1
        return self._has_fired and is_alone and isinstance(error, asyncio.CancelledError)

    async def unless_cancelled(self, work: Awaitable[T]) -> T:
        """Raises a cancellation that the work has swallowed, unless it is this guard's. The work may be half done."""
        caught: list[BaseException] = []
        # In these versions, a `TaskGroup` whose task fails cancels the waiting parent, and never calls `uncancel`.
        result = await (_noting_task_groups(work, caught) if (3, 11) <= sys.version_info < (3, 13) else work)
        if _cancellations(self._task) > self._earlier + self._has_fired + sum(map(_ended_in_task_group, caught)):
            raise asyncio.CancelledError
        return result

    def end(self, error: BaseException | None) -> None:
        """Raises `LockLost` in the place of its own cancellation, unless somebody else has cancelled the task too."""
        self._is_armed = False
        self._alarm.discard(self)
        # A cycle would leave the guard and the claim to the garbage collector.
        self._claim.guard = None
        cancelled_at = self._claim.caller.cancelled_blocks.pop(self._claim, None)
        self._task.remove_done_callback(self._pass_on)
        if self._has_fired and _current_task() is self._task:
            if sys.version_info >= (3, 11):
                self._task.uncancel()
            # A generator is closed while its consumer is being cancelled.
            if (
                isinstance(error, (asyncio.CancelledError, GeneratorExit))
                and _cancellations(self._task) <= self._earlier
            ):
                loss = self._claim.stop_error()
                loss._cancelled_at = cancelled_at
                raise loss


def _current_task() -> asyncio.Task[Any] | None:
    return asyncio.current_task() if is_on_loop() else None
