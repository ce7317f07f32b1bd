import asyncio
import contextlib
import os
import sys
import threading
import unittest

import palisade

from .support import HOUR, PATIENCE, WithCluster, operate


class Tasks(WithCluster, unittest.TestCase):
    def test_a_loss_cancels_the_block_which_raises_lock_lost(self):
        async def main(client):
            told = asyncio.Queue()
            with self.assertRaisesRegex(palisade.LockLost, "by force"):
                async with self.lock(client, on_lost=told.put) as lock:
                    self.force(lock)
                    await asyncio.Event().wait()
            self.assertIs(await told.get(), lock)
            if sys.version_info >= (3, 11):
                self.assertEqual(asyncio.current_task().cancelling(), 0)

        self.run_with(main, ttl=3)

    def test_a_loss_reaches_a_task_that_has_gathered_the_lock_or_consumes_a_generator_that_holds_it(self):
        async def main(client):
            async def rows():
                async with self.lock(client) as lock:
                    yield lock

            with self.assertRaises(palisade.LockLost):
                async with contextlib.AsyncExitStack() as stack:
                    (lock,) = await asyncio.gather(stack.enter_async_context(self.lock(client)))
                    self.force(lock)
                    await asyncio.Event().wait()
            with self.assertRaises(palisade.LockLost):
                async with contextlib.AsyncExitStack() as stack:
                    stack.push_async_callback((locks := rows()).aclose)
                    self.force(await locks.__anext__())
                    await asyncio.Event().wait()

        self.run_with(main, ttl=3)

    def test_a_lost_session_cancels_nested_blocks_and_jobs_once(self):
        async def main(client):
            @client.once(self.key + "/job", slot="a")
            async def job(run):
                async with self.lock(client):
                    operate("evict", (await client.describe(self.key)).holders[0].session_id)
                    await asyncio.Event().wait()

            with self.assertRaisesRegex(palisade.LockLost, "evicted"):
                await job()
            self.assertTrue(await self.lock(client).acquire())

        self.run_with(main, ttl=3)

    def test_a_cancellation_at_any_step_is_passed_on_and_leaves_nothing(self):
        async def main(client):
            @self.lock(client)
            async def work():
                async with client.register(self.key, "v"):
                    pass

            class Stepped:
                """Cancels its task when the work is suspended for the n-th time."""

                def __init__(self, steps):
                    self.steps = steps

                def __await__(self):
                    inner = work().__await__()
                    try:
                        waited = next(inner)
                        while True:
                            self.steps -= 1
                            if self.steps == 0:
                                asyncio.current_task().cancel()
                            try:
                                yield waited
                            except asyncio.CancelledError as error:
                                waited = inner.throw(error)
                            else:
                                waited = next(inner)
                    except StopIteration:
                        return

            await work()
            for steps in range(1, 100):
                stepped = Stepped(steps)
                await asyncio.wait([task := asyncio.ensure_future(stepped)])
                self.assertEqual(task.cancelled(), stepped.steps <= 0)
                await asyncio.to_thread(self.until_claims, 0, 0)
                while await client.get(self.key):
                    pass
                if not task.cancelled():
                    return steps
            raise AssertionError("the work never ends")

        self.assertGreater(self.run_with(main), 4)

    def test_many_tasks_wait_for_one_key_without_a_thread_or_a_socket_each(self):
        async def main(client):
            async def work():
                async with lock:
                    sockets.append(len(os.listdir("/dev/fd")))
                    return lock.epoch

            lock, sockets = self.lock(client), [len(os.listdir("/dev/fd"))]
            self.assertEqual(len(set(await asyncio.gather(*(work() for _ in range(100))))), 100)
            self.assertLess(max(sockets) - sockets[0], 20)

        self.run_with(main)

    def test_a_client_holds_and_awaits_many_keys_with_few_threads_and_connections(self):
        # All keys are in one shard.
        self.key = f"{{{self.key}}}"

        async def main(client):
            keys = [f"{self.key}/{number}" for number in range(1100)]
            threads, sockets = threading.active_count(), len(os.listdir("/dev/fd"))
            async with palisade.aio.Client(ttl=HOUR, patience=PATIENCE) as first:
                held = await asyncio.gather(*(first.lock(key, advisory=True).acquire() for key in keys))
                waiters = asyncio.gather(*(client.lock(key, advisory=True).acquire() for key in keys))
                while not (await first.describe(keys[-1])).waiting:
                    pass
                self.assertLess(threading.active_count() - threads, 10)
                self.assertLess(len(os.listdir("/dev/fd")) - sockets, 30)
                await asyncio.gather(*(lock.release() for lock in held))
            self.assertTrue(all(await waiters))

        self.run_with(main)

    def test_thousands_of_tasks_pass_through_one_session(self):
        async def main(client):
            async def work(number):
                async with client.lock(f"{self.key}/{number}", advisory=True) as lock:
                    return lock.valid

            self.assertTrue(all(await asyncio.gather(*map(work, range(2000)))))

        self.run_with(main)

    def test_a_list_has_all_pages(self):
        async def main(client):
            keys = [f"{self.key}/{number}" for number in range(1001)]
            with self.client.register(keys[0], "v"):
                await asyncio.gather(*(client.register(key, "v").acquire() for key in keys[1:]))
                self.assertEqual(await client.list_keys(self.key), dict.fromkeys(keys, "v"))

        self.run_with(main)

    def test_a_client_serves_one_event_loop_after_the_other(self):
        client = palisade.aio.Client(ttl=HOUR)
        views = client.follow(self.key)

        async def register():
            return await client.register(self.key, "v")

        async def until_view(wanted):
            async for view in views:
                if view == wanted:
                    return True
            return False

        lock = asyncio.run(register())
        self.assertTrue(asyncio.run(until_view({self.key: "v"})))
        asyncio.run(lock.release())
        self.assertTrue(asyncio.run(until_view({})))
        asyncio.run(client.aclose())
