"""Three asyncio tasks take the same lock, one after another."""

import asyncio

import palisade.aio


async def work(name: str) -> None:
    async with palisade.aio.lock("report", resource="s3://reports/daily") as lock:
        print(name, "writes with fence", lock.fence)


async def main() -> None:
    await asyncio.gather(work("a"), work("b"), work("c"))


asyncio.run(main())
