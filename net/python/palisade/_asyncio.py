"""Waiting on an event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from contextvars import Context
from functools import partial
from typing import Any

from ._bells import Sockets, poll
from ._io import BLOCKING, NEVER, Bell, Io, Signal, now


def call_from_anywhere(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    # A loop that is closed has nobody left to tell.
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(callback, context=Context())


class _Bell:
    """`asyncio.wait_for` would cost a task, and can swallow a cancellation."""

    __slots__ = ("_future", "_is_used", "loop")

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._future: asyncio.Future[None] = loop.create_future()
        self._is_used = False

    def ring(self) -> None:
        if asyncio._get_running_loop() is self.loop:
            self.ring_nearby()
        else:
            call_from_anywhere(self.loop, self.ring_nearby)

    def ring_nearby(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def ring_when_ready(self, sockets: Sockets) -> None:
        """Polls on a thread, for an event loop that cannot watch sockets, such as the default loop on Windows."""
        # The owner may have stopped waiting, and closed a socket.
        with suppress(OSError, ValueError):
            while not (self._future.done() or self.loop.is_closed() or poll(sockets, 0.1)):
                pass
        self.ring()

    def sleep(self, until: float) -> Awaitable[None]:
        if self._is_used:
            self._future = self.loop.create_future()
        self._is_used = True
        return self._future if until == NEVER else self._sleep_until(until)

    async def _sleep_until(self, until: float) -> None:
        timer = self.loop.call_later(until - now(), self.ring_nearby)
        try:
            await self._future
        finally:
            timer.cancel()


def _step(loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, None], _: object = None) -> None:
    try:
        awaited = coroutine.send(None)
    except StopIteration:
        return
    if awaited is None:
        loop.call_soon(_step, loop, coroutine)
    else:
        awaited.add_done_callback(partial(_step, loop, coroutine))


class _Asyncio:
    """The `Io` of whichever loop is running."""

    loop = staticmethod(asyncio.get_running_loop)
    bell: Callable[..., Bell] = _Bell
    sleep: Callable[..., Awaitable[None]] = staticmethod(_Bell.sleep)

    async def wait(self, signal: Signal, until: float, sockets: Sockets = ()) -> None:
        bell = _Bell(asyncio.get_running_loop())
        try:
            signal.listen(bell.ring)
            try:
                for fd, writes in sockets:
                    bell.loop.add_reader(fd, bell.ring_nearby)
                    if writes:
                        bell.loop.add_writer(fd, bell.ring_nearby)
            except NotImplementedError:
                polled, sockets = sockets, ()
                BLOCKING.start(partial(bell.ring_when_ready, polled))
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
        loop = asyncio.get_running_loop()
        loop.call_soon(lambda: _step(loop, work()), context=Context())
        return True


ASYNCIO: Io = _Asyncio()
