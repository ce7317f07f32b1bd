"""How a thread or a greenlet sleeps until another one wakes it."""

from __future__ import annotations

import _socket
import os
import select
import selectors
import socket
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from importlib import import_module
from typing import Any

from ._runtime import green_select, original, raise_if_foreign

# Descriptors to read from, each with whether there is also something to write.
Sockets = Sequence[tuple[int, bool]]


def poll(sockets: Sockets, seconds: float) -> bool:
    """Returns whether a socket is ready, and may return early. Windows, eventlet and some macOS builds lack `poll`."""
    green = green_select()
    if new_poll := getattr(green, "poll", None) if green else original("select", "poll"):
        polling = new_poll()
        for fd, writes in sockets:
            polling.register(fd, select.POLLIN | select.POLLOUT if writes else select.POLLIN)
        return bool(polling.poll(seconds * 1000))
    if green:
        return any(green.select([fd for fd, _ in sockets], [fd for fd, writes in sockets if writes], [], seconds))
    with selectors.DefaultSelector() as selector:
        for fd, writes in sockets:
            selector.register(fd, selectors.EVENT_READ | (selectors.EVENT_WRITE if writes else 0))
        # On Windows, Ctrl-C does not interrupt this call.
        return bool(selector.select(min(seconds, 0.25)))


class Doorbell:
    """Wakes whoever polls it among sockets. It stays open for as long as somebody could ring it.

    It is a pair of sockets, because Windows cannot poll a pipe. gevent and eventlet do not patch `_socket`.
    """

    _ends: Sequence[_socket.socket] = ()

    def __init__(self) -> None:
        self._ends = getattr(_socket, "socketpair", socket.socketpair)()
        for end in self._ends:
            end.setblocking(False)
        self.interest = (self._ends[0].fileno(), False)

    def ring(self) -> None:
        with suppress(BlockingIOError):
            self._ends[1].send(b"!")

    def clear(self) -> None:
        with suppress(BlockingIOError):
            self._ends[0].recv(65536)

    def __del__(self) -> None:
        for end in self._ends:
            end.close()


class ThreadBell:
    __slots__ = ("_lock",)

    def __init__(self) -> None:
        self._lock = original("_thread", "allocate_lock")()
        self._lock.acquire()

    def ring(self) -> None:
        try:
            self._lock.release()
        except RuntimeError as error:
            # It was rung twice.
            raise_if_foreign(error)

    ring_nearby = ring

    def sleep(self, seconds: float) -> None:
        self._lock.acquire(True, seconds)


class _Hub:
    """No portable call wakes a greenlet from another thread, so one greenlet of each thread listens for all."""

    def __init__(self, library: str) -> None:
        self.pid = os.getpid()
        self.semaphore = import_module("gevent.lock" if library == "gevent" else "eventlet.semaphore").Semaphore
        self._spawn = import_module(library).spawn
        self._doorbell = Doorbell()
        self._rung: deque[Any] = deque()
        self._sleepers: set[object] = set()
        self._listener: Any = None

    def wake(self, semaphore: Any) -> None:
        self._rung.append(semaphore)
        self._doorbell.ring()

    def sleep(self, semaphore: Any, seconds: float) -> None:
        try:
            self._sleepers.add(semaphore)
            if self._listener is None or self._listener.dead:
                self._listener = self._spawn(self._listen)
            semaphore.acquire(timeout=seconds)
        finally:
            self._sleepers.discard(semaphore)

    def _listen(self) -> None:
        while self._sleepers:
            poll([self._doorbell.interest], 1.0)
            # A forked child must not take its parent's rings.
            if self.pid != os.getpid():
                return
            self._doorbell.clear()
            while self._rung:
                self._rung.popleft().release()


class GreenBell:
    _of_threads: Any = None

    def __init__(self, library: str) -> None:
        local = GreenBell._of_threads = GreenBell._of_threads or original("_thread", "_local")()
        if not hasattr(local, "hub") or local.hub.pid != os.getpid():
            local.hub = _Hub(library)
        self._hub: _Hub = local.hub
        self._semaphore = self._hub.semaphore(0)

    def ring(self) -> None:
        self._hub.wake(self._semaphore)

    ring_nearby = ring

    def sleep(self, seconds: float) -> None:
        self._hub.sleep(self._semaphore, seconds)
