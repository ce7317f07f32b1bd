"""The functions that locks and jobs decorate: how to call them, and which would do their work outside the lock."""

from __future__ import annotations

import functools
import sys
from collections.abc import AsyncIterable, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ._claim import Claim
from ._futures import ReturnedFuture, is_future
from ._io import BLOCKING, Io, run

if TYPE_CHECKING:
    from inspect import Signature

F = TypeVar("F", bound=Callable[..., object])
T = TypeVar("T")

_LAZY = (Iterator, AsyncIterable, AbstractContextManager, AbstractAsyncContextManager)
_USAGE = "a job function must take the run as its first argument (after `self` in a method); hint: use def job(run)"


class Deferred(TypeError):
    """A function has returned its work instead of doing it."""


def _name(function: object) -> str:
    return getattr(function, "__qualname__", repr(function))


def signature_of(function: Callable[..., object], follow_wrapped: bool = True) -> Signature:
    """From Python 3.14, an annotation may name what is not defined yet, such as the class of a method."""
    import inspect

    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
    return inspect.signature(function, follow_wrapped=follow_wrapped)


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


def _check_result(function: Callable[..., object], result: T, was_awaited: bool = False) -> T:
    """Another decorator can hide the kind of a function. It may also run the body itself, so only the result tells."""
    if _is_deferred(function, result, was_awaited):
        raise _rejected(function, result)
    return result


def _rejected(function: Callable[..., object], result: object) -> Deferred:
    if isinstance(result, (CoroutineType, GeneratorType)):
        result.close()
    elif cancel := getattr(result, "cancel", None):
        cancel()
    advice = "await it under palisade.aio" if isinstance(result, Awaitable) else "take the lock inside it"
    kind = type(result).__name__
    return Deferred(f"{_name(function)} returns a {kind}, which would run after the key is released; hint: {advice}")


def _is_deferred(function: Callable[..., object], result: object, was_awaited: bool) -> bool:
    if isinstance(result, (CoroutineType, AsyncGeneratorType, GeneratorType)) and result.__name__ != "<genexpr>":
        return True
    is_pending = isinstance(result, Awaitable) or is_future(result)
    if not (is_pending or isinstance(result, _LAZY)):
        return False
    import inspect

    # A plain function may return a file or a generator expression, and has run by then.
    inner = inspect.unwrap(function)
    if inspect.iscoroutinefunction(inner):
        return is_pending and not was_awaited
    return inspect.isgeneratorfunction(inner) or inspect.isasyncgenfunction(inner)


def finished(claim: Claim, function: Callable[..., object], result: T, must_succeed: bool = False) -> T:
    """Returns a blocking function's result when its work is over. With `must_succeed`, a failed future raises."""
    if is_future(_check_result(function, result)):
        run(_until_finished(BLOCKING, claim, function, result, must_succeed))
    return result


async def awaited(io: Io, claim: Claim, function: Callable[..., object], call: Any, must_succeed: bool = False) -> Any:
    """Awaits what a function has returned, and then does as `finished`."""
    if is_future(call if isinstance(call, Awaitable) else _check_result(function, call)):
        await _until_finished(io, claim, function, call, must_succeed)
        result = call.result()
    else:
        result = await call
    if is_future(_check_result(function, result, was_awaited=True)):
        await _until_finished(io, claim, function, result, must_succeed)
    return result


async def _until_finished(
    io: Io, claim: Claim, function: Callable[..., object], future: Any, must_succeed: bool
) -> None:
    work = ReturnedFuture(io, claim, future)
    await work.wait()
    if work.needs_loop:
        raise _rejected(function, work.last)
    if must_succeed:
        work.last.result()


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
        names = list(signature_of(self._function).parameters)
        return bool(names) and (names[0] in ("self", "cls") or names[1:2] == ["run"])

    def signature(self, is_method: bool) -> Signature:
        """The function's signature without the run."""
        try:
            signature = signature_of(self._function)
        except ValueError:  # Some functions of C have no signature.
            signature = signature_of(lambda *args, **kwargs: None)
        parameters, at = list(signature.parameters.values()), int(is_method)
        if len(parameters) <= at or parameters[at].kind > parameters[at].VAR_POSITIONAL:
            raise TypeError(_USAGE)
        if parameters[at].kind != parameters[at].VAR_POSITIONAL:
            del parameters[at]
        return signature.replace(parameters=parameters)

    def posed_by(self, wrapper: F) -> F:
        """Gives the wrapper the function's name, and its signature without the run, which frameworks read."""
        functools.update_wrapper(wrapper, self._function)
        wrapper.__dict__["__signature__"] = self.signature(self.is_method)
        return wrapper

    def bind(self, args: tuple[object, ...], kwargs: dict[str, Any], is_method: bool) -> Callable[[Claim, object], T]:
        call = self._call(args, kwargs, is_method)

        def checked(claim: Claim, run: object) -> T:
            result = finished(claim, self._function, call(run), must_succeed=True)
            if isinstance(result, Awaitable):
                raise TypeError(f"{_name(self._function)} returns an awaitable; hint: use palisade.aio")
            return result

        return checked

    def bind_async(
        self, io: Io, args: tuple[object, ...], kwargs: dict[str, Any], is_method: bool
    ) -> Callable[[Claim, object], Any]:
        call = self._call(args, kwargs, is_method)
        return lambda claim, run: awaited(io, claim, self._function, call(run), must_succeed=True)

    def _call(self, args: tuple[object, ...], kwargs: dict[str, Any], is_method: bool) -> Callable[[object], T]:
        before, after = args[:is_method], args[is_method:]
        try:
            # A decorator may supply arguments, so only the outermost signature counts.
            signature_of(self._function, follow_wrapped=False).bind(*before, None, *after, **kwargs)
        except ValueError:  # Some functions of C have no signature.
            pass
        except TypeError as error:
            raise TypeError(
                f"a job function must take the run as its first argument, then your arguments: {error}"
            ) from None
        return lambda run: self._function(*before, run, *after, **kwargs)
