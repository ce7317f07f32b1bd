"""Several keys in one call."""

import asyncio
import itertools
import queue
import signal
import threading
import unittest

import palisade

from .support import PATIENCE, Server, WithCluster, granting, in_thread, operate, until


class LockAll(WithCluster, unittest.TestCase):
    def all(self, client=None, **options):
        return (client or self.client).lock_all([self.c, self.a, self.b, self.a], advisory=True, **options)

    def states(self):
        return [self.claims(key) for key in (self.a, self.b, self.c)]

    def until_states(self, *states):
        until(lambda: self.states() == list(states))

    def block(self, key, client=None):
        return in_thread((client or self.rival).lock(key, advisory=True).acquire).result(PATIENCE)

    def test_each_key_has_its_own_resource_and_fence(self):
        keys = {f"{self.key}/{number}": f"test://{self.key}/{number}" for number in range(4)}
        with self.client.lock_all(keys) as locks:
            self.assertEqual({key: self.rival.describe(key).resource for key in locks}, keys)
            self.assertEqual(locks.fences, {key: locks[key].fence for key in keys})
            self.assertTrue(all(map(self.client.holds, keys)))
        self.assertFalse(locks.valid or locks.lost or any(map(self.rival.is_locked, keys)))
        self.assertRaises(palisade.LockLost, getattr, locks, "fences")

    def test_keys_are_taken_in_the_order_of_their_utf8_bytes(self):
        server = Server(self, granting)
        with self.new_client(server.url).lock_all(["\U0001f600", "a", "\uffee", "B"], advisory=True):
            taken = [body["key"] for path, body in server.requests if path == "/v1/locks/acquire"]
        self.assertEqual(taken, ["B", "a", "\uffee", "\U0001f600"])

    def test_callers_with_opposite_orders_neither_deadlock_nor_overlap(self):
        def work(client, keys):
            for _ in range(5):
                with client.lock_all(keys, advisory=True) as locks:
                    epochs.append((locks[self.a].epoch, locks[self.b].epoch))

        epochs, orders = [], ([self.a, self.b], [self.b, self.a])
        for worker in [in_thread(work, client, keys) for client in (self.client, self.rival) for keys in orders]:
            worker.result(PATIENCE)
        for of_one_key in zip(*epochs):
            self.assertEqual((len(of_one_key), list(of_one_key)), (20, sorted(set(of_one_key))))

    def test_shared_holders_hold_together(self):
        with self.all(shared=True), self.all(self.rival, shared=True, timeout=0):
            self.assertEqual(self.states(), [(2, 0)] * 3)

    def test_a_busy_key_frees_the_others_before_the_call_returns(self):
        self.block(self.c)
        self.assertFalse(self.all().acquire(blocking=False))
        with self.assertRaisesRegex(palisade.Busy, "rival"), self.all(timeout=0.1):
            self.fail()
        self.assertEqual(self.states()[:2], [(0, 0), (0, 0)])

    def test_an_error_frees_the_keys_that_were_taken(self):
        with self.client.elect(self.c):
            self.assertRaises(palisade.Refused, self.all(self.rival).acquire)
            self.until_states((0, 0), (0, 0), (1, 0))
            self.assertRaisesRegex(RuntimeError, "re-entrant", self.all().acquire)
            self.until_states((0, 0), (0, 0), (1, 0))

    def test_an_interrupt_of_the_wait_frees_everything(self):
        def interrupt():
            self.until_states((1, 0), (1, 0), (1, 1))
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, signal.default_int_handler))
        self.block(self.c)
        in_thread(interrupt)
        self.assertRaises(KeyboardInterrupt, self.all().acquire)
        self.until_states((0, 0), (0, 0), (1, 0))

    def test_a_cancellation_at_any_moment_frees_everything(self):
        async def hold(client):
            async with self.all(client):
                await asyncio.sleep(0)

        async def main(client):
            await hold(client)
            for step in itertools.count():
                task = asyncio.create_task(hold(client))
                await asyncio.wait([task], timeout=0.0002 * 1.3**step)
                if not task.cancel():
                    task.result()
                    break
                await asyncio.wait([task])
                self.assertTrue(task.cancelled())
                await asyncio.to_thread(self.until_states, (0, 0), (0, 0), (0, 0))

        self.run_with(main)

    def test_a_loss_during_the_wait_begins_again(self):
        for is_queued_in_client in (False, True):
            client = self.new_client(ttl=3)
            blocker = self.block(self.c, client if is_queued_in_client else None)
            others = [in_thread(self.pass_through, client) for _ in range(2 * is_queued_in_client)]
            until(lambda others=others: self.claims(self.c) == (1, len(others)))
            told = queue.Queue()
            waiting = in_thread(self.all(client, on_lost=told.put).acquire)
            self.until_states((1, 0), (1, 0), (1, len(others) or 1))
            epoch = self.rival.describe(self.b).epoch
            operate("force-release", self.a, "--epoch", self.rival.describe(self.a).epoch)
            until(lambda epoch=epoch: self.last_epoch(self.b) > epoch)
            blocker.release()
            with waiting.result(PATIENCE) as locks:
                self.assert_next(locks[self.b].epoch, epoch)
                self.assertTrue(told.empty())

    def pass_through(self, client):
        with client.lock(self.c, advisory=True):
            pass

    def test_the_loss_of_one_key_is_the_loss_of_all_but_frees_the_others_only_at_the_end(self):
        told = queue.Queue()
        with self.assertRaisesRegex(palisade.LockLost, "/b' was lost"):  # noqa: SIM117
            with self.all(self.new_client(ttl=3), on_lost=told.put) as locks:
                self.force(locks[self.b])
                self.assertTrue(locks.lost.wait(PATIENCE))
                self.assertIs(told.get(timeout=PATIENCE), locks)
                self.assertEqual((locks.valid, self.states()), (False, [(1, 0), (0, 0), (1, 0)]))
        self.assertEqual(self.states(), [(0, 0)] * 3)

    def test_a_loss_that_only_the_release_shows_is_raised(self):
        with self.assertRaisesRegex(palisade.LockLost, "by force"), self.all() as locks:
            self.force(locks[self.b])
        self.assertEqual(self.states(), [(0, 0)] * 3)

    def test_the_longest_hold_begins_with_the_last_grant_and_cancels_the_task(self):
        async def hold(client):
            async with self.all(client, max_hold=0.05):
                await asyncio.Event().wait()

        async def main(client):
            task = asyncio.create_task(hold(client))
            await asyncio.to_thread(self.until_states, (1, 0), (1, 0), (1, 1))
            epoch = self.last_epoch(self.a)
            timer = await client.lock(self.key, advisory=True, max_hold=0.1).acquire()
            await timer.lost.wait()
            blocker.release()
            with self.assertRaisesRegex(palisade.LockLost, "maximum hold time"):
                await task
            await asyncio.to_thread(self.until_states, (0, 0), (0, 0), (0, 0))
            self.assertEqual(self.last_epoch(self.a), epoch)

        blocker = self.block(self.c)
        self.run_with(main)
