"""Threads and the log, also in a program that gevent or eventlet has patched.

The client's own threads are always those of the operating system, so that a busy greenlet holds up no renewal. They run
no code of the application: callbacks and log handlers get a thread, or a greenlet, of the application's kind.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from contextvars import Context
from functools import partial
from importlib import import_module
from typing import Any

INFO, WARNING, ERROR = 20, 30, 40
# How often a greenlet looks for callbacks and log records that the client's threads want to have run.
GREEN_GLANCE = 0.05

_own_threads: set[int] = set()
_running: set[object] = set()
_mail: deque[Callable[[], object]] = deque()
_has_messenger = False


def after_fork(in_child: Callable[[], object]) -> None:
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=in_child)


def _patcher() -> str | None:
    if "gevent.monkey" in sys.modules or "eventlet.patcher" in sys.modules:
        for name, question in (("gevent.monkey", "is_module_patched"), ("eventlet.patcher", "is_monkey_patched")):
            if (is_patched := getattr(sys.modules.get(name), question, None)) and is_patched("socket"):
                return name
    return None


def original(module: str, name: str) -> Any:
    """An attribute of a standard module, as it was before any patch, or None if this system lacks it."""
    patcher = _patcher()
    if patcher == "gevent.monkey":
        try:
            return sys.modules[patcher].get_original(module, name)
        except AttributeError:
            return None
    if patcher:
        return getattr(sys.modules[patcher].original(module), name, None)
    # With the lazy imports of Python 3.15, the caller's `import` may not have loaded the module yet.
    return getattr(sys.modules.get(module) or import_module(module), name, None)


def _is_own_thread() -> bool:
    return original("_thread", "get_ident")() in _own_threads


def green_library() -> str | None:
    """The name of the library if the caller is a greenlet."""
    return patcher.partition(".")[0] if (patcher := _patcher()) and not _is_own_thread() else None


def green_select() -> Any:
    """The cooperative `select` module if the caller is a greenlet, and otherwise None."""
    library = green_library()
    return library and import_module("gevent.select" if library == "gevent" else "eventlet.green.select")


def spawn(name: str, work: Callable[[], object]) -> bool:
    """Starts a thread of the client if it can: Python 3.12 starts none in an `atexit` handler."""

    def main() -> None:
        _own_threads.add(thread := original("_thread", "get_ident")())
        try:
            _report(name, work)
        finally:
            _own_threads.discard(thread)
            _running.discard(main)

    if not _patcher():
        return _start(name, main)
    _running.add(main)
    try:
        original("_thread", "start_new_thread")(main, ())
    except RuntimeError:
        _running.discard(main)
        return False
    global _has_messenger
    if not _has_messenger and not _is_own_thread():
        _has_messenger = True
        _start("messenger", _deliver)
    return True


def spawn_for_application(name: str, work: Callable[[], object]) -> None:
    if _patcher() and _is_own_thread():
        _mail.append(partial(_start, name, work))
    else:
        _start(name, work)


def _start(name: str, work: Callable[[], object]) -> bool:
    try:
        # Tracers, and Python from 3.14, can give a thread the context of the request that happens to start it.
        Context().run(lambda: threading.Thread(target=work, name=f"palisade-{name}", daemon=True).start())
    except RuntimeError as error:
        raise_if_foreign(error)
        return False
    return True


def _deliver() -> None:
    """A greenlet that starts others on behalf of the client's threads, for as long as there are any."""
    global _has_messenger
    try:
        while _running or _mail:
            green_select().select([], [], [], GREEN_GLANCE)
            while _mail:
                _mail.popleft()()
    finally:
        _has_messenger = False


def _report(name: str, work: Callable[[], object]) -> bool:
    """Returns whether the work has succeeded, and never raises."""
    try:
        work()
    except BaseException as error:
        try:
            log(ERROR, "unexpected exception in the thread palisade-%s", name, error=error)
        except Exception:
            # The memory may be full.
            return False
        return False
    return True


def persist(name: str, work: Callable[[], object]) -> None:
    """Repeats the work of one of the client's threads until it succeeds, because a holder relies on that work."""
    while not _report(name, work):
        time.sleep(0.1)


def run_apart(name: str, callback: Callable[[], object]) -> None:
    """Gives a callback of the application its own thread, or runs it here if no thread can be started."""
    if not _start(name, partial(_report, name, callback)):
        callback()


def raise_if_foreign(error: BaseException) -> None:
    """Passes on what a signal handler of the application has raised, such as a `TimeoutError`."""
    last = error.__traceback__
    while last and last.tb_next:
        last = last.tb_next
    module = last.tb_frame.f_globals.get("__name__", "").partition(".")[0] if last else __package__
    if module not in (__package__, "gevent", "eventlet", "json", "ssl", "threading", "encodings", "opentelemetry"):
        raise error


class Worker:
    """Does chores in order, on a thread that exists only while there are some. Only the `most` newest chores wait."""

    def __init__(
        self, name: str, start: Callable[[str, Callable[[], object]], object] = spawn, most: int | None = None
    ) -> None:
        self._name = name
        self._start = start
        self._chores: deque[Callable[[], object]] = deque(maxlen=most)
        self._busy = original("_thread", "allocate_lock")()

    @property
    def is_idle(self) -> bool:
        return not self._chores and not self._busy.locked()

    def add(self, chore: Callable[[], object]) -> None:
        self._chores.append(chore)
        self.resume()

    def resume(self) -> None:
        """Starts the thread if there are chores. An earlier start may have failed."""
        if self._chores and not self._busy.locked():
            self._start(self._name, self.work)

    def work(self) -> None:
        while self._chores and self._busy.acquire(False):
            while self._chores:
                _report(self._name, self._chores.popleft())
            self._busy.release()


_log_writer = Worker("log", spawn_for_application)


def log(level: int, text: str, *arguments: object, error: BaseException | None = None) -> None:
    def write() -> None:
        import logging

        logging.getLogger("palisade").log(level, text, *arguments, exc_info=error)

    run_aside(write)


def run_aside(chore: Callable[[], object]) -> None:
    """Runs code of the application now, unless this is one of the client's threads."""
    if _is_own_thread():
        _log_writer.add(chore)
    else:
        chore()


def flush_log() -> bool:
    """Says whether all is written."""
    _log_writer.work()
    return _log_writer.is_idle


def _forget_parent() -> None:
    global _log_writer, _has_messenger
    _log_writer, _has_messenger = Worker("log", spawn_for_application), False
    for state in (_own_threads, _running, _mail):
        state.clear()


after_fork(_forget_parent)
