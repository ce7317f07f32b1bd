"""Who is calling, and which grant of an object that several callers share is theirs.

A thread says little about that: tasks share one, and a pool lends it to one request after the other.
"""

from __future__ import annotations

import functools
import sys
import threading
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from types import FrameType
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., object])

ANCESTORS_MAX = 8

_caller: ContextVar[Caller | None] = ContextVar("palisade.caller", default=None)
_probe: ContextVar[object] = ContextVar("palisade.probe")
_entering: ContextVar[weakref.ref[Block] | None] = ContextVar("palisade.entering", default=None)


def modules_on_stack() -> set[object]:
    modules: set[object] = set()
    frame: FrameType | None = sys._getframe(1)
    while frame:
        modules.add(frame.f_globals.get("__name__"))
        frame = frame.f_back
    return modules


def _work_item() -> object:
    """A `ThreadPoolExecutor`, unlike the pools of asyncio and AnyIO, runs all work of a thread in one context."""
    executor = sys.modules.get("concurrent.futures.thread")
    if not executor or threading.current_thread() is threading.main_thread():
        return None
    module, outermost = executor.__dict__, None
    frame: FrameType | None = sys._getframe(1)
    while frame:
        if frame.f_globals is module and frame.f_code.co_name == "run":
            outermost = frame
        frame = frame.f_back
    return outermost.f_locals.get("self") if outermost else None


def is_on_loop() -> bool:
    asyncio = sys.modules.get("asyncio.events")
    return asyncio is not None and asyncio._get_running_loop() is not None


def current_task() -> weakref.ref[Any] | None:
    """For a caller on an event loop."""
    task = sys.modules["asyncio.tasks"].current_task()
    return weakref.ref(task) if task else None


class Caller:
    """A thread, a greenlet, a task, or one piece of work in a pool. Each has a context of `contextvars` of its own."""

    def __init__(self, parent: Caller | None, work: object) -> None:
        # The callers whose context this one has inherited, nearest first, as a task does from its creator.
        self.ancestors: tuple[Caller, ...] = (parent, *parent.ancestors[: ANCESTORS_MAX - 1]) if parent else ()
        if parent and len(parent.ancestors) == ANCESTORS_MAX:
            # Tasks that create each other without end must not keep all their ancestors alive.
            parent.ancestors[-1].ancestors = ()
        # Its latest claim through each object.
        self.latest: weakref.WeakKeyDictionary[object, Any] = weakref.WeakKeyDictionary()
        self._work = weakref.ref(work) if work else None
        self._token = _probe.set(None)
        # The names under which clients have filed its places in pools.
        self.places: dict[tuple[object, str], None] = {}
        # Its open blocks whose task the library has cancelled, and when.
        self.cancelled_blocks: dict[object, float] = {}

    @staticmethod
    def current() -> Caller:
        caller, work = _caller.get(), _work_item()
        if caller and caller._owns_context():
            if (caller._work() if caller._work else None) is work:
                return caller
            caller = None
        _caller.set(caller := Caller(caller, work))
        return caller

    def _owns_context(self) -> bool:
        """A token can be used only in the context that it was made in, and not in a copy."""
        fresh = _probe.set(mark := object())
        try:
            _probe.reset(self._token)
        except (ValueError, RuntimeError):
            return False
        except BaseException:
            # An interrupt after the token was used up must not make the caller a stranger to its own locks.
            if _probe.get(None) is not mark:
                self._token = fresh
            raise
        self._token = fresh
        return True


class Block:
    """One `with` statement, from when Python looks up its `__exit__`, which comes before the call of `__enter__`.

    It leads `__exit__` to the grant of this very block, on whichever thread the block ends. It also notices when Python
    drops the statement, as it does if an interrupt comes before the first instruction of `__exit__`.
    """

    def __init__(self, manager: object) -> None:
        self.manager = manager
        self.claim: Any = None
        self._watch: object = None

    @staticmethod
    def entering(manager: object) -> Block | None:
        """None if `__enter__` was called directly."""
        reference = _entering.get()
        _entering.set(None)
        block = reference() if reference else None
        if block is None or block.claim or (block.manager is not manager and block.manager is not None):
            return None
        block.manager = manager
        return block

    @property
    def is_statement(self) -> bool:
        """Whether it is a `with` statement that is still running, as opposed to an entry of an `ExitStack`."""
        return self._watch is not None

    def watch(self, remains: object) -> None:
        """The statement is over when this object is gone."""
        self._watch = weakref.ref(remains, self._dropped)

    def end(self) -> None:
        self._watch = self.claim = self.manager = None

    def _dropped(self, _: object) -> None:
        claim = self.claim
        self.end()
        if claim:
            claim.is_cut_short = True
            claim.abandon()


class _ExitOfBlock:
    def __init__(self, method: Callable[..., object]) -> None:
        self._method = method

    def __get__(self, manager: object, _: object = None) -> Callable[..., object]:
        block = Block(manager)
        if manager is None:
            # `ExitStack` asks the class. A stack that is dropped keeps its lock, as an object that is dropped does.
            leave = functools.partial(self._method, _block=block)
        else:
            leave = functools.partial(self._method, manager, _block=block)
            # From Python 3.15, `ExitStack` has `inspect` bind the method, just as a `with` statement would.
            if sys._getframe(1).f_globals.get("__name__") not in ("inspect", "contextlib"):
                block.watch(leave)
        _entering.set(weakref.ref(block))
        return leave


def exit_of_block(method: F) -> F:
    """Passes the `Block` to an `__exit__` or `__aexit__`, as its argument `_block`."""
    return cast(F, _ExitOfBlock(method))
