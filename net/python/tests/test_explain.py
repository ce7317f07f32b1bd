"""Which grants count as those of a waiting task."""

import asyncio
import os
import sys
import unittest
from contextlib import AsyncExitStack, asynccontextmanager
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, Server, granting, response, until

INHERITED = "command@1/1"


class Callers(unittest.TestCase):
    def setUp(self):
        self.explained = {}
        # With an inherited fence, every wait is explained.
        with mock.patch.dict(os.environ, PALISADE_HOLDING=INHERITED):
            self.client = palisade.Client(Server(self, self.answer).url, ttl=HOUR)
        self.addCleanup(self.client.close)
        self.tasks = palisade.aio.Client()
        self.tasks._core = self.client._core

    def answer(self, path, body):
        if path == "/v1/waits/explain":
            self.explained[body["key"]] = [fence for fence in body["holding"] if fence != INHERITED]
        elif path == "/v1/wait":
            return b""
        elif "ticket" in body and body.get("key", "").startswith("busy"):
            return response({"state": "queued", "ticket": body["ticket"]}, 202)
        return granting(path, body)

    def lock(self, key):
        return self.tasks.lock(key, advisory=True)

    def explanations(self, count, *coroutines):
        async def main():
            tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
            await asyncio.to_thread(until, lambda: len(self.explained) >= count)
            self.assertFalse(any(task.done() for task in tasks))

        asyncio.run(asyncio.wait_for(main(), PATIENCE))
        return self.explained

    def test_a_task_has_the_grants_of_the_task_that_has_started_it_only_while_that_awaits_it(self):
        async def in_group(work):
            async with asyncio.TaskGroup() as group:
                group.create_task(work)

        async def beside(work):
            task = asyncio.create_task(work)
            await asyncio.Event().wait()
            await task

        async def holding(key, start):
            async with self.lock(key):
                await start(self.lock(f"busy/{key}").acquire())

        ways = {"task": asyncio.create_task, "nested": lambda work: asyncio.gather(asyncio.gather(work))}
        ways["limited"] = lambda work: asyncio.wait_for(work, HOUR)
        if sys.version_info >= (3, 11):
            ways["group"] = in_group
        expected = {"busy/beside": [], **{f"busy/{key}": [f"{key}@1/1"] for key in ways}}
        callers = [holding(*way) for way in {**ways, "beside": beside}.items()]
        self.assertEqual(self.explanations(len(expected), *callers), expected)

    def test_a_task_has_the_grants_of_the_code_that_runs_its_loop_only_if_the_loop_runs_until_it_ends(self):
        async def main():
            others = self.tasks.elect("busy/election").acquire(), self.lock("busy/beside").acquire()
            self.others = [asyncio.create_task(other) for other in others]
            awaited = asyncio.create_task(self.lock("busy").acquire())
            enough = asyncio.create_task(asyncio.to_thread(until, lambda: len(self.explained) >= 2))
            enough.add_done_callback(lambda _: awaited.cancel())
            await awaited

        with self.client.lock("outer", advisory=True), self.assertRaises(asyncio.CancelledError):
            asyncio.run(main())
        self.assertEqual(self.explained, {"busy": ["outer@1/1"], "busy/beside": []})

    def test_only_grants_that_cannot_be_passed_on_are_named(self):
        @asynccontextmanager
        async def wrapped():
            async with self.lock("wrapped"):
                yield

        async def caller():
            handles = await self.lock("handle").acquire(), await self.tasks.lock_all(["h"], advisory=True).acquire()
            async with AsyncExitStack() as stack, self.tasks.lock_all(["set"], advisory=True):
                await stack.enter_async_context(self.lock("stacked"))
                await stack.enter_async_context(wrapped())
                await self.tasks.lock_all(["a", "busy"], advisory=True).acquire()
            return handles

        self.assertEqual(self.explanations(1, caller()), {"busy": ["a@1/1", "set@1/1"]})
