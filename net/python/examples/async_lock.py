"""A lock under asyncio."""

import asyncio

import palisade.aio


async def main() -> None:
    async with palisade.aio.lock("report", resource="s3://reports/daily") as lock:
        print("write with fence", lock.fence)


asyncio.run(main())
