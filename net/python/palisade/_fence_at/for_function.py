"""`fence_at` for any other resource: the application's function takes over, and its block passes the fence."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Hashable
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from .._futures import is_future
from .._records import Fence
from .target import Target


class FunctionTarget(Target):
    waits_for = "the function in fence_at"

    def __init__(self, value: Callable[[Fence, str], object]) -> None:
        self._function = value
        self.place = value if isinstance(value, Hashable) else self

    @staticmethod
    def is_async(value: object) -> bool:
        from inspect import iscoroutinefunction

        return iscoroutinefunction(value)

    def take_over(self, fences: list[Fence], cluster: str) -> None:
        for fence in fences:
            if isinstance(result := _finished(self._function(fence, cluster)), Awaitable):
                if isinstance(result, Coroutine):
                    result.close()
                raise TypeError("the function in fence_at returned an awaitable; hint: take the lock with palisade.aio")

    async def take_over_async(self, fences: list[Fence], cluster: str) -> None:
        from asyncio import to_thread, wrap_future

        call = self._function
        for fence in fences:
            result: Any = call(fence, cluster) if self.is_async(call) else await to_thread(call, fence, cluster)
            while _is_pending(result) or isinstance(result, Awaitable):
                result = await (result if isinstance(result, Awaitable) else wrap_future(result))
            _finished(result)


def _is_pending(result: object) -> bool:
    return is_future(result) and not isinstance(result, Awaitable)


def _finished(result: Any) -> Any:
    """The block must not begin before the takeover has ended."""
    while _is_pending(result):
        result = result.result()
    if isinstance(result, (GeneratorType, AsyncGeneratorType)):
        raise TypeError("the function in fence_at is a generator, so it has not taken over; hint: remove `yield`")
    return result
