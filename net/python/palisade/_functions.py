"""The functions that locks and jobs decorate: how to call them, and which would do their work outside the lock."""

from __future__ import annotations

import functools
from collections.abc import AsyncIterable, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, Generic, TypeVar

from ._io import BLOCKING, Io

F = TypeVar("F", bound=Callable[..., object])
T = TypeVar("T")

_LAZY = (Iterator, AsyncIterable, AbstractContextManager, AbstractAsyncContextManager)
_USAGE = "a job function must take the run as its first argument (after `self` in a method); hint: use def job(run)"


class Deferred(TypeError):
    """A function has returned its work instead of doing it."""


def _name(function: object) -> str:
    return getattr(function, "__qualname__", repr(function))


def check_function(function: Callable[..., object], is_async: bool) -> None:
    """The body of the wrong kind of function would run after the key is released."""
    import inspect

    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(
            f"{_name(function)} is a generator, which would run after the key is released; "
            "hint: take the lock inside the generator"
        )
    if inspect.iscoroutinefunction(function) and not is_async:
        raise TypeError(f"{_name(function)} is async; hint: use palisade.aio")


def check_result(function: Callable[..., object], result: T, was_awaited: bool = False) -> T:
    """Another decorator can hide the kind of a function. It may also run the body itself, so only the result tells."""
    if _is_deferred(function, result, was_awaited):
        if isinstance(result, (CoroutineType, GeneratorType)):
            result.close()
        elif cancel := getattr(result, "cancel", None):
            cancel()
        advice = "await it under palisade.aio" if isinstance(result, Awaitable) else "take the lock inside it"
        kind = type(result).__name__
        raise Deferred(f"{_name(function)} returns a {kind}, which would run after the key is released; hint: {advice}")
    return result


def _is_deferred(function: Callable[..., object], result: object, was_awaited: bool) -> bool:
    if isinstance(result, (CoroutineType, AsyncGeneratorType, GeneratorType)) and result.__name__ != "<genexpr>":
        return True
    is_future = isinstance(result, Awaitable) or hasattr(type(result), "add_done_callback")
    if not (is_future or isinstance(result, _LAZY)):
        return False
    import inspect

    # A plain function may return a file, a task or a generator expression, and has run by then.
    inner = inspect.unwrap(function)
    if inspect.iscoroutinefunction(inner):
        return is_future and not was_awaited
    return inspect.isgeneratorfunction(inner) or inspect.isasyncgenfunction(inner)


async def awaited(function: Callable[..., object], call: Any) -> Any:
    """Awaits what a function has returned, and checks the result."""
    if not isinstance(call, Awaitable):
        check_result(function, call)
    return check_result(function, await call, was_awaited=True)


async def call_back(io: Io, function: Callable[[Any], object], argument: object) -> Any:
    """Under asyncio, a callback may be async."""
    result = function(argument)
    return await result if io is not BLOCKING and isinstance(result, Awaitable) else result


class JobFunction(Generic[T]):
    """Finds mistakes before a run begins, because they would use up a try."""

    def __init__(self, function: Callable[..., T], is_async: bool) -> None:
        check_function(function, is_async)
        self._function = function

    @functools.cached_property
    def is_method(self) -> bool:
        """Whether the run is the second argument, as for a method or a bound task of Celery."""
        import inspect

        names = list(inspect.signature(self._function).parameters)
        return bool(names) and (names[0] in ("self", "cls") or names[1:2] == ["run"])

    def posed_by(self, wrapper: F) -> F:
        """Gives the wrapper the function's name, and its signature without the run, which frameworks read."""
        import inspect

        signature = inspect.signature(self._function)
        parameters, at = list(signature.parameters.values()), int(self.is_method)
        if len(parameters) <= at or parameters[at].kind > inspect.Parameter.VAR_POSITIONAL:
            raise TypeError(_USAGE)
        functools.update_wrapper(wrapper, self._function)
        if parameters[at].kind != inspect.Parameter.VAR_POSITIONAL:
            wrapper.__dict__["__signature__"] = signature.replace(parameters=parameters[:at] + parameters[at + 1 :])
        return wrapper

    def bind(self, args: tuple[object, ...], kwargs: dict[str, Any], is_method: bool) -> Callable[[object], T]:
        call = self._call(args, kwargs, is_method)

        def checked(run: object) -> T:
            result = check_result(self._function, call(run))
            if isinstance(result, Awaitable):
                raise TypeError(f"{_name(self._function)} returns an awaitable; hint: use palisade.aio")
            return result

        return checked

    def bind_async(self, args: tuple[object, ...], kwargs: dict[str, Any], is_method: bool) -> Callable[[object], Any]:
        call = self._call(args, kwargs, is_method)
        return lambda run: awaited(self._function, call(run))

    def _call(self, args: tuple[object, ...], kwargs: dict[str, Any], is_method: bool) -> Callable[[object], T]:
        import inspect

        before, after = args[:is_method], args[is_method:]
        try:
            # A decorator may supply arguments, so only the outermost signature counts.
            inspect.signature(self._function, follow_wrapped=False).bind(*before, None, *after, **kwargs)
        except ValueError:  # Some functions of C have no signature.
            pass
        except TypeError as error:
            raise TypeError(
                f"a job function must take the run as its first argument, then your arguments: {error}"
            ) from None
        return lambda run: self._function(*before, run, *after, **kwargs)
