"""The callers in Python: workload.py SYSTEM ADDRESS CALLERS new|own|one threads|asyncio. run.py has the protocol."""

import asyncio
import json
import os
import random
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager

TTL_S = 30
# A lease that expired during the run would cost etcd a commit in the round of another system.
ETCD_TTL_S = 3600
HOLD_S = 0.001
# redis-py's interval. etcd3gw does not wait by itself.
RETRY_S = 0.1
NEW_PREFIX = "shop/production/order-locks/"

system, address, count, keys, style = sys.argv[1:]
host, _, port = address.rpartition(":")
callers = range(int(count))
is_contended = keys == "one"


def thread_locks() -> Callable[[str], AbstractContextManager[object]]:
    if system == "palisade":
        import palisade

        client = palisade.Client()
        return lambda key: client.lock(key, resource=key)
    if system == "redis":
        import redis

        node = redis.Redis(host=host, port=int(port), max_connections=len(callers))
        return lambda key: node.lock(key, timeout=TTL_S)
    import etcd3gw

    etcd = etcd3gw.client(host, int(port), api_path="/v3/")

    @contextmanager
    def held(key: str) -> Iterator[None]:
        # The library's own `with` enters the block even if the lock was refused.
        lock = etcd.lock(key, ETCD_TTL_S)
        while not lock.acquire():
            time.sleep(RETRY_S)
        yield
        lock.release()

    return held


def task_locks() -> Callable[[str], AbstractAsyncContextManager[object]]:
    if system == "palisade":
        import palisade.aio

        client = palisade.aio.Client()
        return lambda key: client.lock(key, resource=key)
    if system == "redis":
        import redis.asyncio

        node = redis.asyncio.Redis(host=host, port=int(port), max_connections=len(callers))
        return lambda key: node.lock(key, timeout=TTL_S)
    import aetcd

    etcd = aetcd.Client(host, int(port))

    @asynccontextmanager
    async def held(key: str) -> AsyncIterator[None]:
        # The library's own `with` enters the block without the lock after 10 s.
        lock = etcd.lock(key.encode(), ETCD_TTL_S)
        await lock.acquire(timeout=None)
        yield
        await lock.release()

    return held


def key_of(caller: int) -> str:
    return f"k{os.getpid()}-{0 if is_contended else caller}"


def new_key() -> str:
    return f"{NEW_PREFIX}{random.getrandbits(64):016x}"


class Round:
    def __init__(self, seconds: float) -> None:
        self.end = time.monotonic() + seconds
        self.cycles = [0 for _ in callers]
        self.handovers = 0
        self.worst_s = 0.0
        self.holder: int | None = None

    def note_grant(self, caller: int, asked: float) -> None:
        now = time.monotonic()
        if now < self.end and self.holder not in (None, caller):
            self.handovers += 1
        self.holder = caller
        self.worst_s = max(self.worst_s, now - asked)

    def check_holder(self, caller: int) -> None:
        if self.holder != caller:
            sys.exit(f"{system} granted one key to two callers")

    def run_thread(self, lock: Callable[[str], AbstractContextManager[object]], caller: int) -> None:
        key = key_of(caller)
        while (asked := time.monotonic()) < self.end or not self.cycles[caller]:
            with lock(new_key() if keys == "new" else key):
                if is_contended:
                    self.note_grant(caller, asked)
                    time.sleep(HOLD_S)
                    self.check_holder(caller)
            self.cycles[caller] += 1

    async def run_task(self, lock: Callable[[str], AbstractAsyncContextManager[object]], caller: int) -> None:
        key = key_of(caller)
        while (asked := time.monotonic()) < self.end or not self.cycles[caller]:
            async with lock(new_key() if keys == "new" else key):
                if is_contended:
                    self.note_grant(caller, asked)
                    await asyncio.sleep(HOLD_S)
                    self.check_holder(caller)
            self.cycles[caller] += 1

    def report(self) -> None:
        counts = {"cycles": sum(self.cycles), "handovers": self.handovers, "worst_ms": self.worst_s * 1000}
        print(json.dumps(counts), flush=True)


def run_threads() -> None:
    lock = thread_locks()
    with ThreadPoolExecutor(len(callers)) as pool:
        for line in sys.stdin:
            this = Round(float(line))
            for thread in [pool.submit(this.run_thread, lock, caller) for caller in callers]:
                thread.result()
            this.report()


async def run_tasks() -> None:
    lock = task_locks()
    while line := await asyncio.to_thread(sys.stdin.readline):
        this = Round(float(line))
        await asyncio.gather(*(this.run_task(lock, caller) for caller in callers))
        this.report()


if style == "threads":
    run_threads()
else:
    asyncio.run(run_tasks())
