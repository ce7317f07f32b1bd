"""The decorator `locked`: how a call's arguments name its lock."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Generic, TypeVar

L = TypeVar("L")

Name = str | Callable[..., str]
Arguments = tuple[tuple[object, ...], dict[str, Any]]


class Current(Generic[L]):
    """The lock of the innermost call that `locked` has decorated."""

    def __init__(self, name: str) -> None:
        self._variable: ContextVar[L] = ContextVar(name)

    @contextmanager
    def set(self, lock: L) -> Iterator[None]:
        token = self._variable.set(lock)
        try:
            yield
        finally:
            self._variable.reset(token)

    def get(self) -> L:
        try:
            return self._variable.get()
        except LookupError:
            raise RuntimeError("current_lock() works only inside a function that is decorated with `locked`") from None


class BaseLocked(Generic[L]):
    def __init__(
        self, lock: Callable[..., L], key: Name, resource: Name | None, skip_if_busy: bool, options: dict[str, Any]
    ) -> None:
        for name in (key, "" if resource is None else resource):
            if not (isinstance(name, str) or callable(name)):
                raise TypeError(f"a key or resource must be a format string or a function, not {type(name).__name__}")
        self._lock = lock
        self._key = key
        self._resource = resource
        self._skips = skip_if_busy
        self._options = {"timeout": 0, **options} if skip_if_busy else options
        # Wrong options are reported when the function is decorated.
        lock("", resource=None if resource is None else "", **self._options)

    def _lock_of(self, function: Callable[..., object]) -> Callable[[Arguments], L]:
        key = _namer(self._key, function)
        resource = None if self._resource is None else _namer(self._resource, function)
        return lambda call: self._lock(key(call), resource=resource(call) if resource else None, **self._options)


def _namer(name: Name, function: Callable[..., object]) -> Callable[[Arguments], str]:
    if not isinstance(name, str):
        return lambda call: name(*call[0], **call[1])
    import inspect
    import string

    signature = inspect.signature(function)
    for _, field, _, _ in string.Formatter().parse(name):
        if field is not None and (parameter := re.split(r"[.\[]", field)[0]) not in signature.parameters:
            problem = f"{name!r} refers to {parameter!r}, which is not a parameter of the function"
            raise ValueError(
                f"{problem}; hint: use one of {list(signature.parameters)}, or write a shard tag as {{{{tag}}}}"
            )

    def format_name(call: Arguments) -> str:
        bound = signature.bind(*call[0], **call[1])
        bound.apply_defaults()
        return name.format_map(bound.arguments)

    return format_name
