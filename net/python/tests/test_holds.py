"""The maximum hold time, re-entrance, and the decorator `locked`."""

import asyncio
import contextvars
import gc
import queue
import sys
import threading
import unittest
import weakref
from types import SimpleNamespace
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, Server, WithCluster, elsewhere, granting, in_thread, until


class LongestHold(WithCluster, unittest.TestCase):
    def test_a_hung_holder_is_told_and_replaced_and_keeps_its_other_locks(self):
        told = queue.Queue()
        other = self.client.lock(self.a, advisory=True, max_hold=HOUR).acquire()
        for kind in (self.lock, lambda **options: self.client.elect(self.b, **options)):
            hung = kind(max_hold=0.05, on_lost=told.put).acquire()
            self.assertLessEqual(hung.remaining, 0.05)
            until(lambda hung=hung: not self.rival.is_locked(hung.key))
            self.assertIs(told.get(timeout=PATIENCE), hung)
            self.assertRaisesRegex(palisade.LockLost, "maximum hold time", hung.release)
        self.assertTrue(other.valid and self.rival.is_locked(self.a))

    def test_the_holder_is_told_before_the_release_is_sent(self):
        def answer(path, body):
            if path == "/v1/release":
                seen.put(held.result(PATIENCE)._claim().signal.is_set)
            return granting(path, body)

        seen = queue.Queue()
        held = in_thread(self.lock(self.new_client(Server(self, answer).url), max_hold=0.05).acquire)
        self.assertTrue(seen.get(timeout=PATIENCE))

    def test_the_watchers_of_a_longest_hold_and_of_a_lease_survive_a_full_memory(self):
        for client, runs_out in [(self.client, True), (self.new_client(ttl=6), False)]:
            told = mock.Mock(side_effect=[MemoryError, MemoryError, None])
            other = client.lock(f"{self.a}{runs_out}", advisory=True).acquire()
            lock = client.lock(self.b, advisory=True).acquire()
            lock._claim().listen(told)
            with mock.patch("palisade._runtime.log", side_effect=MemoryError):
                if runs_out:
                    client._core().max_holds.add(lock._claim().ticket, 0)
                else:
                    self.force(lock)
                until(lambda told=told: told.call_count == 3 and not self.rival.is_locked(self.b))
            self.assertTrue(other.valid)

    def test_a_lock_that_is_left_to_run_out_is_forgotten_unless_a_block_is_open(self):
        lock = self.lock(max_hold=0.01, reentrant=True)
        for _ in range(2):
            before = self.last_epoch()
            self.assert_next(lock.acquire().epoch, before)
            self.assertTrue(lock.lost.wait(PATIENCE))
        self.client._core().review()
        self.assertEqual(self.client._core().claims, {})
        with self.assertRaises(palisade.LockLost), lock:
            lock.lost.wait(PATIENCE)
            self.assertRaises(palisade.LockLost, lock.acquire)

    def test_many_locks_share_a_thread_that_ends_with_them(self):
        def threads():
            return sum(thread.name == "palisade-max-hold" for thread in threading.enumerate())

        locks = [self.client.lock(f"{self.a}{n}", advisory=True, max_hold=HOUR).acquire() for n in range(10)]
        until(lambda: threads() == 1)
        for lock in locks:
            lock.release()
        until(lambda: threads() == 0)
        self.assertFalse(any(lock.lost for lock in locks))

    def test_a_forked_child_has_limits_of_its_own_and_leaves_those_of_its_parent(self):
        source = """
            import os, warnings, palisade
            warnings.simplefilter("ignore")
            client = palisade.Client(ttl=3600)
            with client.lock(KEY, advisory=True, max_hold=3600, reentrant=True) as lock:
                if os.fork() == 0:
                    again = client.lock(KEY, advisory=True, reentrant=True).acquire(blocking=False)
                    own = client.lock(KEY + "/child", advisory=True, max_hold=0.05).acquire()
                    while client.is_locked(own.key):
                        pass
                    print(lock.valid, client.holds(KEY), again, own.lost.is_set())
                    os._exit(0)
                os.wait()
                print(lock.valid, client.is_locked(KEY))
        """
        self.assertEqual(
            self.output(self.script(source), "(.* maximum hold time .*)?"), "False False False True\nTrue True\n"
        )


class Reentrance(WithCluster, unittest.TestCase):
    def again(self, client=None, **options):
        return self.lock(client, reentrant=True, **options)

    def test_the_holder_gets_its_grant_again_until_the_outermost_hold_ends(self):
        with self.lock() as outer:
            with (
                self.again() as middle,
                middle as inner,
                self.client.lock_all([self.key], advisory=True, reentrant=True),
            ):
                self.assertEqual((middle.fence, inner.fence), (outer.fence, outer.fence))
            self.assertEqual((inner.valid, middle.valid, outer.valid, self.claims()), (False, False, True, (1, 0)))
            self.assertRaisesRegex(RuntimeError, "re-entrant", self.lock().acquire)
        self.assertEqual(self.claims(), (0, 0))

    def test_one_object_counts_as_an_rlock_does(self):
        lock = self.again()
        for _ in range(3):
            lock.acquire()
        self.assertEqual(elsewhere(getattr, lock, "fence"), lock.fence)
        for _ in range(3):
            self.assertTrue(lock.valid and self.client.holds(self.key) and self.client.is_locked(self.key))
            lock.release()
        self.assertFalse(lock.valid or self.client.holds(self.key) or self.client.is_locked(self.key))
        self.assertRaisesRegex(RuntimeError, "already released", lock.release)

    def test_holds_that_end_in_another_order_keep_the_key_until_the_last(self):
        first, second = self.again().acquire(), self.again().acquire()
        waiter = in_thread(self.again().acquire)
        first.release()
        with self.again() as third:
            self.assertEqual((third.epoch, second.valid, waiter.done()), (first.epoch, True, False))
        second.release()
        self.assert_next(waiter.result(PATIENCE).epoch, first.epoch)

    def test_holds_that_end_on_several_threads_release_the_key(self):
        for _ in range(5):
            for release in [in_thread(hold.release) for hold in [self.again().acquire() for _ in range(4)]]:
                release.result(PATIENCE)
            self.until_claims(0, 0)

    def test_other_threads_and_tasks_are_other_callers(self):
        async def stranger(client):
            return client.holds(self.key), await self.again(client).acquire(blocking=False)

        async def main(client):
            async with self.again(client) as outer, self.again(client) as inner:
                self.assertEqual((inner.fence, client.holds(self.key)), (outer.fence, True))
                self.assertEqual(await asyncio.create_task(stranger(client)), (False, False))

        self.run_with(main)
        with self.again():
            self.assertFalse(elsewhere(self.client.holds, self.key) or elsewhere(self.again().acquire, False))

    def test_a_place_of_a_pool_is_held(self):
        with self.lock(of=2):
            self.assertTrue(self.client.holds(self.key) and self.client.is_locked(self.key))
            self.assertFalse(elsewhere(self.client.holds, self.key))

    def test_a_pool_keeps_nothing_of_levels_that_have_ended(self):
        first, second, inner = self.lock(of=2).acquire(), self.lock(of=2).acquire(), self.again(of=2).acquire()
        self.assertEqual(inner.place, second.place)
        for level in (second, first, inner):
            self.assertTrue(self.client.holds(self.key))
            level.release()
        self.assertEqual((self.claims(), self.client._core().claims), ((0, 0), {}))
        self.assertNotIn(self.key, [key for *_, key in inner._claim().caller.places])

    @unittest.skipIf(sys.version_info < (3, 11), "tasks cannot share a context")
    def test_a_task_that_shares_the_context_of_the_holder_does_not_reenter(self):
        async def hold(client):
            async with self.again(client):
                await asyncio.create_task(self.again(client).acquire(), context=context)

        async def main(client):
            await asyncio.create_task(hold(client), context=context)

        context = contextvars.Context()
        self.assertRaisesRegex(RuntimeError, "already holds", self.run_with, main)

    def test_only_a_grant_that_covers_the_call_is_reentered(self):
        with self.again(shared=True), self.again(shared=True):
            self.assertRaisesRegex(RuntimeError, "exclusively", self.again().acquire)
        with self.again(), self.again(shared=True):
            self.assertRaisesRegex(
                RuntimeError, "resource", self.client.lock(self.key, resource="r", reentrant=True).acquire
            )
        with self.client.elect(self.a):
            self.assertRaisesRegex(
                RuntimeError, "not a lock", self.client.lock(self.a, advisory=True, reentrant=True).acquire
            )
        self.assertEqual(self.claims(), (0, 0))

    def test_a_loss_reaches_the_open_holds_and_no_new_grant_hides_it(self):
        told = queue.Queue()
        client = self.new_client(ttl=3)
        lock = self.again(client, on_lost=told.put)
        outer = lock.acquire()
        with lock as ended:
            pass
        inner = lock.acquire()
        self.force(inner)
        self.assertCountEqual([id(told.get(timeout=PATIENCE)) for _ in range(2)], [id(outer), id(inner)])
        client._core().review()
        self.assertEqual((bool(ended.lost), client.holds(self.key)), (False, False))
        for step in (lock.acquire, lock.release, lock.acquire, lock.release):
            self.assertRaisesRegex(palisade.LockLost, "by force", step)
        with lock:
            self.assert_next(lock.epoch, inner.epoch)

    def test_a_loss_cancels_a_task_once_through_all_levels(self):
        async def main(client):
            with self.assertRaisesRegex(palisade.LockLost, "by force"):
                async with self.again(client, max_hold=HOUR), self.again(client, max_hold=0.001) as inner:
                    self.force(inner)
                    await asyncio.Event().wait()
            async with self.again(client) as lock:
                self.assert_next(lock.epoch, inner.epoch)

        self.run_with(main, ttl=3)

    def test_an_inner_hold_that_has_ended_is_not_kept_alive(self):
        with self.again():
            with (inner := self.again(on_lost=print)):
                pass
            gone, inner = weakref.ref(inner), None
            gc.collect()
            self.assertIsNone(gone())


class Decorator(WithCluster, unittest.TestCase):
    def test_the_key_and_the_resource_come_from_the_arguments(self):
        def which(account, part="x"):
            lock = palisade.current_lock()
            return lock.key, self.rival.describe(lock.key).resource

        account = SimpleNamespace(id=self.key)
        by_format = self.client.locked("{{{account.id}}}/{part}", resource="db://{account.id}/{part}")(which)
        self.assertEqual(by_format(account), (f"{{{self.key}}}/x", f"db://{self.key}/x"))
        self.assertEqual(by_format(part="y", account=account)[0], f"{{{self.key}}}/y")
        self.assertEqual(
            self.client.locked(lambda account: account.id, advisory=True)(which)(account), (self.key, None)
        )
        self.assertRaises(RuntimeError, palisade.current_lock)

    def test_a_job_fills_in_its_arguments_and_leaves_other_braces_alone(self):
        def which(run, tenant, part="x", **others):
            return run.key

        tenant = SimpleNamespace(id=7)
        for number, (key, filled) in enumerate(
            [
                ("{tenant.id}/{part}/{extra:>{width}}", "7/x/ e"),
                ("{billing}/{tenant.id}", "{billing}/7"),
                ("{{{tenant.id}}}/{{part}}", "{7}/{part}"),
                ("{shop-{part}}/a}", "{shop-x}/a}"),
                *((literal, literal) for literal in ("{billing}/a", "{{billing}}", "{run}{}{0}{parts}", "a}{")),
            ]
        ):
            job = self.client.once(f"{self.key}/{key}", slot=str(number))
            self.assertEqual(job(which)(tenant, extra="e", width=2), f"{self.key}/{filled}")
        self.assertRaisesRegex(TypeError, "between processes", self.client.once("{tenant}", slot="s")(which), object())

    def test_a_job_with_braces_in_its_key_runs_a_function_that_has_no_signature(self):
        self.assertTrue(self.client.once(self.a, slot="s").run(type))

    def test_a_job_runs_once_for_each_tenant_however_it_is_called(self):
        async def note_async(run, tenant):
            ran.append(tenant)

        def note(run, tenant):
            ran.append(tenant)

        def method(self, run, tenant):
            ran.append(tenant)

        key = self.key + "/{tenant}"
        ways = [
            lambda slot, tenant: self.client.once(key, slot=slot)(note)(tenant=tenant),
            lambda slot, tenant: self.client.once(key, slot=slot)(method)(None, tenant),
            lambda slot, tenant: self.client.once(key, slot=slot).run(note, tenant),
            lambda slot, tenant: self.client.once(lambda tenant: self.key + tenant, slot=slot)(note)(tenant),
            lambda slot, tenant: self.run_with(lambda client: client.once(key, slot=slot)(note_async)(tenant)),
            lambda slot, tenant: self.run_with(lambda client: client.once(key, slot=slot).run(note_async, tenant)),
        ]
        for slot, way in enumerate(ways):
            ran = []
            for tenant in "aba":
                way(str(slot), tenant)
            self.assertEqual(ran, ["a", "b"], slot)

    def test_the_cluster_refuses_a_slot_that_was_meant_to_change(self):
        for slot in ("", "daily", "$(date)"):
            with self.assertRaises(palisade.Refused) as raised:
                self.client.once(self.key, slot=slot).run(self.fail)
            self.assertEqual(raised.exception.problem["field"], "slot")

    def test_a_takeover_that_returns_unfinished_work_is_awaited_or_refused(self):
        def generator(fence, cluster):
            yield

        def failing(fence, cluster):
            return in_thread(lambda: in_thread(lambda: 1 / 0))

        for function, error in ((generator, TypeError), (failing, ZeroDivisionError)):
            self.assertRaises(error, self.lock(fence_at=function).acquire)
            self.assertRaises(
                error, self.run_with, lambda client, it=function: self.lock(client, fence_at=it).acquire()
            )

    def test_a_key_that_differs_between_processes_is_refused(self):
        def call(key, value, resource="r"):
            return self.client.locked(key, resource=resource)(lambda value: palisade.current_lock().key)(value)

        for value in (object(), [object()], SimpleNamespace(owner=object()), call, iter([]), weakref.ref(self)):
            for key in ("k/{value}", "k/{value!r}", lambda value: f"k/{value}"):
                self.assertRaisesRegex(TypeError, "differs between processes", call, key, value)
        self.assertRaisesRegex(TypeError, "differs between processes", call, "k", object(), "r/{value}")
        self.assertRaisesRegex(TypeError, "differs between processes", call, "k/{value}", {"a", "b"})
        for value in ("<text at 0x1f>", 7, (1, "a"), None):
            self.assertEqual(call(self.key + "{value}", value, self.key + "{value}"), f"{self.key}{value}")

    def test_only_a_call_whose_own_key_is_busy_is_skipped(self):
        @self.client.locked("{key}", advisory=True, skip_if_busy=True)
        def nested(key):
            with self.lock(timeout=0):
                return "ran"

        with self.lock(self.rival):
            self.assertIsNone(nested(self.key))
            self.assertRaises(palisade.Busy, nested, self.a)
            self.assertRaises(palisade.Busy, self.client.locked("{key}", advisory=True, timeout=0)(nested), self.key)
        self.assertEqual(nested(self.a), "ran")

    def test_a_recursive_coroutine_has_one_grant_and_its_rival_is_skipped(self):
        async def main(client):
            @client.locked("{key}", advisory=True, reentrant=True, skip_if_busy=True)
            async def descend(key, depth):
                below = await descend(key, depth - 1) if depth else [await asyncio.create_task(descend(key, 0))]
                return [*below, palisade.aio.current_lock().epoch]

            return await descend(self.key, 2)

        self.assertEqual(self.run_with(main), [None, *[self.last_epoch()] * 3])
