"""Which grants count as those of a waiting task."""

import asyncio
import os
import unittest
from contextlib import AsyncExitStack
from unittest import mock

import palisade
from palisade._explain import UNKNOWN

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
            self.explained[body["key"]] = [fence for fence in dict.fromkeys(body["holding"]) if fence != INHERITED]
            self.assertEqual(len(body["holding"]), 8)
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

    def test_the_grants_of_other_tasks_are_unknown_however_those_wait(self):
        async def holding(key, start):
            async with self.lock(key):
                await start(self.lock(f"busy/{key}").acquire())

        ways = {"itself": lambda work: work, "task": asyncio.create_task, "gather": asyncio.gather}
        ways["wait"] = lambda work: asyncio.wait([asyncio.create_task(work)])
        expected = {f"busy/{key}": [UNKNOWN] for key in ways} | {"busy/itself": ["itself@1/1", UNKNOWN]}
        candidate = self.tasks.elect("busy/election").acquire()
        self.assertEqual(self.explanations(len(ways), candidate, *(holding(*way) for way in ways.items())), expected)

    def test_only_grants_that_cannot_be_passed_on_are_named(self):
        async def caller():
            handles = await self.lock("handle").acquire(), await self.tasks.lock_all(["h"], advisory=True).acquire()
            async with AsyncExitStack() as stack, self.tasks.lock_all(["set"], advisory=True):
                await stack.enter_async_context(self.lock("stacked"))
                await self.tasks.lock_all(["a", "busy"], advisory=True).acquire()
            return handles

        self.assertEqual(self.explanations(1, caller()), {"busy": ["a@1/1", "set@1/1", UNKNOWN]})
