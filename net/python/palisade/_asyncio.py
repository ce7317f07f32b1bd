"""Waiting on an event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import Context
from typing import Any

from ._bells import Sockets
from ._io import NEVER, Bell, Io, Signal, now


def call_from_anywhere(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    # A loop that is closed has nobody left to tell.
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)


class _Bell:
    """`asyncio.wait_for` would cost a task, and can swallow a cancellation."""

    __slots__ = ("_future", "loop")

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self._future: asyncio.Future[None] = self.loop.create_future()

    def ring(self) -> None:
        if asyncio._get_running_loop() is not self.loop:
            call_from_anywhere(self.loop, self.ring)
        elif not self._future.done():
            self._future.set_result(None)

    async def sleep(self, until: float) -> None:
        timer = None if until == NEVER else self.loop.call_later(until - now(), self.ring)
        try:
            await self._future
        finally:
            if timer:
                timer.cancel()
        self._future = self.loop.create_future()


class _Asyncio:
    """The `Io` of whichever loop is running."""

    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def bell(self) -> Bell:
        return _Bell()

    async def sleep(self, bell: Any, until: float) -> None:
        await bell.sleep(until)

    async def wait(self, signal: Signal, until: float, sockets: Sockets = ()) -> None:
        bell = _Bell()
        try:
            signal.listen(bell.ring)
            for fd, writes in sockets:
                bell.loop.add_reader(fd, bell.ring)
                if writes:
                    bell.loop.add_writer(fd, bell.ring)
            await bell.sleep(until)
        finally:
            signal.forget(bell.ring)
            for fd, writes in sockets:
                bell.loop.remove_reader(fd)
                if writes:
                    bell.loop.remove_writer(fd)

    async def let_others_run(self) -> None:
        await asyncio.sleep(0)

    def start(self, work: Callable[[], Coroutine[Any, Any, None]]) -> bool:
        """The work is not a task, so that a program which cancels or awaits all tasks does not meet it."""
        loop, coroutine, context = asyncio.get_running_loop(), None, Context()

        def step(_: object = None) -> None:
            nonlocal coroutine
            coroutine = coroutine or work()
            try:
                awaited = coroutine.send(None)
            except StopIteration:
                return
            if awaited is None:
                loop.call_soon(step, context=context)
            else:
                awaited.add_done_callback(step, context=context)

        loop.call_soon(step, context=context)
        return True


ASYNCIO: Io = _Asyncio()
