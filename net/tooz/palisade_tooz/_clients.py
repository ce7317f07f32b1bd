"""The clients of one coordinator: one for new work, and those that still hold keys under an earlier token."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import TypeVar

import palisade
from palisade.persistent import Client

T = TypeVar("T")


class Clients:
    def __init__(self, first: Client) -> None:
        self._all = [first]
        self._is_closed = False
        self._mutexes: dict[int, threading.Lock] = {}

    def _mutex(self) -> threading.Lock:
        """In a forked child, the parent's mutex may belong to a thread that is gone."""
        return self._mutexes.setdefault(os.getpid(), threading.Lock())

    def current(self) -> Client:
        latest = self._all[-1]
        if successor := latest.successor():
            with self._mutex():
                if self._all[-1] is latest and not self._is_closed:
                    self._all.append(successor)
        return self._all[-1]

    def call(self, work: Callable[[Client], T]) -> T:
        """Starts the work again if it has failed under a token that has been replaced since."""
        while True:
            client = self.current()
            try:
                return work(client)
            except palisade.Error as error:
                if error.in_doubt or self.current() is client:
                    raise

    def owns(self, item: palisade.Item) -> bool:
        return any(client.owns(item) for client in self._all.copy())

    def earlier(self) -> list[Client]:
        self.current()
        return self._all[:-1]

    def close_if_idle(self, client: Client) -> None:
        if client.close_if_idle():
            self._all.remove(client)

    def close(self) -> None:
        with self._mutex():
            self._is_closed = True
        for client in self._all.copy():
            client.release_and_close()
