"""The decorator `locked`, and how a call's arguments name its lock or its job."""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Generic, TypeVar, Union

from ._errors import quoted
from ._functions import signature_of

if TYPE_CHECKING:
    from inspect import Signature

L = TypeVar("L")

# As in `<Account object at 0x7f3a>`.
_ADDRESS = re.compile(r" at (0x[0-9a-fA-F]+)[>;,]")

Name = Union[str, Callable[..., str]]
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
        return lambda call: _computed(name, call)
    return _formatter(name, signature_of(function))


def job_key(key: Name, signature_of_job: Callable[[], Signature], call: Arguments) -> str:
    """As for `locked`, except that braces which name no argument are literal, such as those of a shard tag."""
    if callable(key):
        return _computed(key, call)
    if not isinstance(key, str) or "{" not in key:
        return key
    signature = signature_of_job()
    names = "|".join(map(re.escape, [*signature.parameters, *call[1]])) or "(?!)"
    # A field, an escaped brace, or any other brace.
    braces = re.compile(r"(\{(?:" + names + r")(?:[.\[!:](?:[^{}]|\{\w+\})*)?\})|\{\{|\}\}|([{}])")
    if not any(match[1] for match in braces.finditer(key)):
        return key
    return _formatter(braces.sub(lambda match: match[0] + (match[2] or ""), key), signature, call[1])(call)


def _formatter(name: str, signature: Signature, keywords: Container[str] = ()) -> Callable[[Arguments], str]:
    import string

    formatter = string.Formatter()
    fields = [field for _, field, _, _ in formatter.parse(name) if field is not None]
    for field in fields:
        if (parameter := re.split(r"[.\[]", field)[0]) not in signature.parameters and parameter not in keywords:
            problem = f"{quoted(name)} refers to {quoted(parameter)}, which is not a parameter of the function"
            raise ValueError(
                f"{problem}; hint: use one of {list(signature.parameters)}, or write a shard tag as {{{{tag}}}}"
            )

    def format_name(call: Arguments) -> str:
        bound = signature.bind(*call[0], **call[1])
        bound.apply_defaults()
        text = name.format_map(arguments := {**call[1], **bound.arguments})
        for field in fields:
            value = formatter.get_field(field, (), arguments)[0]
            # The order of a set depends on hashes, which differ between processes.
            is_unordered = isinstance(value, (set, frozenset)) and len(value) > 1
            if is_unordered or (not isinstance(value, str) and _shows_address(text, value)):
                raise _unstable(text, value)
        return text

    return format_name


def _shows_address(text: str, value: object) -> bool:
    return any(address in f"{value!s}{value!r}" for address in _ADDRESS.findall(text))


def _computed(name: Callable[..., str], call: Arguments) -> str:
    """Only the arguments are known here. A `str` among them may contain anything."""
    text = name(*call[0], **call[1])
    for value in (*call[0], *call[1].values()) if isinstance(text, str) else ():
        if not isinstance(value, str) and _shows_address(text, value):
            raise _unstable(text, value)
    return text


def _unstable(text: str, value: object) -> TypeError:
    return TypeError(
        f"cannot use {quoted(text)} for a lock, "
        f"because the text of this {type(value).__name__} differs between processes; "
        "hint: use an attribute that identifies the value, such as {account.id}"
    )
