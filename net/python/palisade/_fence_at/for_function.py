"""`fence_at` for any other resource: the application's function takes over, and its block passes the fence."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Hashable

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
            if isinstance(result := self._function(fence, cluster), Awaitable):
                if isinstance(result, Coroutine):
                    result.close()
                raise TypeError("the function in fence_at returned an awaitable; hint: take the lock with palisade.aio")

    async def take_over_async(self, fences: list[Fence], cluster: str) -> None:
        from asyncio import to_thread

        call = self._function
        for fence in fences:
            result = call(fence, cluster) if self.is_async(call) else await to_thread(call, fence, cluster)
            if isinstance(result, Awaitable):
                await result
