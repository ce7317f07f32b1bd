"""Callers that wait: in the client's own queues, and on the shared wait."""

import asyncio
import gc
import logging
import os
import unittest
from unittest import mock

import palisade
from palisade._local_queue import LocalQueues, Place

from .support import HOUR, PATIENCE, WithCluster, in_thread, operate, until


class Crowds(WithCluster, unittest.TestCase):
    def setUp(self):
        super().setUp()
        # All keys are in one shard, and so in one session.
        self.key = f"{{{self.key}}}"
        self.tasks = palisade.aio.Client(ttl=HOUR, patience=PATIENCE)
        self.tasks._core = self.client._core

    def queued(self):
        return sum(len(line.queued) for line in self.client._core().queues._lines.copy().values())

    def sharing_the_wait(self):
        return sum(len(session.waits._waiters) for session in self.client._core().shards.sessions.copy().values())

    def test_tasks_for_one_key_neither_fill_the_session_nor_starve_others_and_leave_nothing_when_cancelled(self):
        async def main():
            crowd = [asyncio.create_task(self.lock(self.tasks).acquire()) for _ in range(1100)]
            await asyncio.to_thread(self.until_claims, 1, 2)
            self.assertTrue(await self.tasks.lock(self.key + "/other", advisory=True).acquire(blocking=False))
            self.assertEqual((self.claims(), any(task.done() for task in crowd)), ((1, 2), False))

        with self.lock(self.rival):
            asyncio.run(main())
            self.until_claims(1, 0)
        self.assertTrue(self.lock().acquire(timeout=PATIENCE))

    def test_threads_get_a_key_in_the_order_in_which_they_asked(self):
        def work():
            with self.lock() as lock:
                # Claims that are on their way at the same time can pass each other.
                epochs.append(lock.epoch)
                until(lambda: self.claims()[1] == min(8 - len(epochs), 2))
                return lock.epoch

        threads, epochs = [], []
        with self.lock(self.rival):
            for count in range(1, 9):
                threads.append(in_thread(work))
                until(lambda count=count: self.claims()[1] + self.queued() == count)
            self.assertEqual(self.claims(), (1, 2))
        self.assertEqual([thread.result(PATIENCE) for thread in threads], sorted(set(epochs)))

    def test_a_caller_that_is_about_to_time_out_lets_a_later_caller_go_first(self):
        queues, places = LocalQueues(), [Place("k", False, None, bool) for _ in range(4)]
        first, _, late, later = places
        late.late_at = 0
        for place in places:
            queues.join(place, palisade._io.BLOCKING)
        queues.hold(first)
        self.assertEqual((late.is_admitted, later.is_admitted), (False, True))

    def test_readers_and_writers_do_not_pass_each_other(self):
        async def work(number):
            async with self.lock(self.tasks, shared=number % 2 == 0):
                order.append(number)

        async def main():
            with self.lock(self.rival):
                crowd = asyncio.gather(*map(work, range(8)))
                await asyncio.to_thread(until, lambda: self.claims()[1] + self.queued() == 8)
                self.assertEqual(self.claims(), (1, 1))
            await asyncio.wait_for(crowd, PATIENCE)

        order = []
        asyncio.run(main())
        self.assertEqual(order, list(range(8)))

    def test_readers_queue_together_and_all_get_their_inner_locks(self):
        async def read(number):
            keys = [f"{self.key}/{number}/{name}" for name in "ab"]
            async with reader, self.tasks.lock_all(keys, advisory=True):
                pass

        async def main():
            with self.lock(self.rival):
                crowd = asyncio.gather(*map(read, range(1100)))
                await asyncio.to_thread(self.until_claims, 1, 1100)
            await asyncio.wait_for(crowd, PATIENCE)

        reader = self.lock(self.tasks, shared=True)
        asyncio.run(main())
        self.until_claims(0, 0)

    def test_threads_and_event_loops_share_one_wait_and_few_connections(self):
        async def take(keys):
            return all(await asyncio.gather(*(self.tasks.lock(key, advisory=True).acquire() for key in keys)))

        keys = [f"{self.key}/{number}" for number in range(90)]
        held = [self.rival.lock(key, advisory=True).acquire() for key in keys]
        files = len(os.listdir("/dev/fd"))
        waiters = [in_thread(self.client.lock(key, advisory=True).acquire) for key in keys[:30]]
        waiters += [in_thread(asyncio.run, take(keys[30:60])), in_thread(asyncio.run, take(keys[60:]))]
        until(lambda: self.sharing_the_wait() == len(keys))
        self.assertLess(len(os.listdir("/dev/fd")) - files, 30)
        for lock in held:
            lock.release()
        self.assertTrue(all(waiter.result(PATIENCE) for waiter in waiters))

    @mock.patch("palisade._claim.POLLS", 0)
    def test_the_shared_wait_brings_the_place_of_a_pool_and_the_turn_of_a_job(self):
        def first(_):
            waiters.append(in_thread(self.client.once(self.key + "/job", slot="b").run, lambda _: None))
            until(lambda: self.sharing_the_wait() == 2)

        places = {lock.place: lock for lock in (self.lock(self.rival, of=2).acquire() for _ in range(2))}
        waiters = [in_thread(self.lock(of=2).acquire)]
        self.rival.once(self.key + "/job", slot="a").run(first)
        places[1].release()
        self.assertEqual((waiters[0].result(PATIENCE).place, waiters[1].result(PATIENCE)), (1, True))

    def test_a_timeout_in_either_queue_names_the_present_holder(self):
        def enter():
            with self.lock(timeout=HOUR):
                pass

        with self.lock(self.rival) as first:
            following = in_thread(self.lock(self.new_client(owner="next")).acquire)
            self.until_claims(1, 1)
            waiters = [in_thread(enter) for _ in range(3)]
            until(lambda: (self.sharing_the_wait(), self.queued()) == (2, 1))
        self.assert_next(following.result(PATIENCE).epoch, first.epoch)
        core = self.client._core()
        (line,), (session,) = core.queues._lines.values(), core.shards.sessions.values()
        bells = [each.bell for each in (*line.queued, *session.waits._waiters.values())]
        for place in (*line.queued, *line.sent):
            place.abandon.__self__._deadline = 0
        with mock.patch("palisade._waits.now", lambda: palisade._io.now() + HOUR):
            for bell in bells:
                bell.ring()
            for waiter in waiters:
                self.assertRaisesRegex(palisade.Busy, "held by next", waiter.result, PATIENCE)
        self.until_claims(1, 0)

    def test_an_eviction_or_a_close_ends_the_waits_in_the_clients_queue_too(self):
        def evict():
            (session,) = self.client._core().shards.sessions.values()
            operate("evict", session.handle.partition(".")[0])

        with self.lock(self.rival):
            for end, error in [(evict, palisade.LockLost), (self.client.close, palisade.Closed)]:
                waiters = [in_thread(self.lock().acquire) for _ in range(5)]
                until(lambda: (self.sharing_the_wait(), self.queued()) == (2, 3))
                end()
                for waiter in waiters:
                    self.assertRaises(error, waiter.result, PATIENCE)

    def test_the_tasks_of_a_closed_event_loop_get_no_lock_and_block_nobody(self):
        loop = asyncio.new_event_loop()
        with self.lock(self.rival):
            tasks = [loop.create_task(self.lock(self.tasks).acquire()) for _ in range(5)]
            loop.run_until_complete(asyncio.to_thread(until, lambda: self.sharing_the_wait() == 2))
            waiter = in_thread(self.lock().acquire)
            until(lambda: self.queued() == 4)
            loop.close()
        self.assertTrue(waiter.result(PATIENCE))
        with mock.patch.object(logging.getLogger("asyncio"), "disabled", True):
            del tasks
            gc.collect()

    def test_a_call_that_spoils_its_batch_fails_alone(self):
        async def main():
            await self.tasks.get(self.key)
            await self.lock(self.tasks).acquire()
            keys = [self.key, self.key, self.key + "\ud800", self.key + "x" * 200_000, self.key]
            return await asyncio.gather(*map(self.tasks.get, keys), return_exceptions=True)

        outcomes = asyncio.run(main())
        self.assertEqual([outcome is None for outcome in outcomes], [True, True, False, False, True])
