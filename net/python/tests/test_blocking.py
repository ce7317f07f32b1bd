import gc
import inspect
import pickle
import queue
import sys
import threading
import unittest
from unittest import mock

import palisade
from palisade._claim import Claim

from .support import HOUR, PATIENCE, WithCluster, in_thread, operate, until


class Locks(WithCluster, unittest.TestCase):
    def test_busy_names_the_holder_and_leaves_no_waiter(self):
        with self.lock(self.rival) as held:
            for timeout in (0, 0.05):
                with self.assertRaisesRegex(palisade.Busy, "held by rival") as caught, self.lock(timeout=timeout):
                    self.fail("the block ran")
                self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).holder.epoch, held.epoch)
            self.assertFalse(self.lock().acquire(blocking=False))
            self.assertFalse(self.lock().acquire(timeout=0.05))
            self.until_claims(1, 0)

    def test_a_released_lock_has_no_fence_and_is_not_lost(self):
        with self.lock() as lock:
            self.assertEqual((lock.fence.key, lock.fence.epoch), (self.key, lock.epoch))
            self.assertTrue(0 < lock.remaining < HOUR)
        self.assertEqual((lock.valid, lock.lost.is_set(), self.claims()), (False, False, (0, 0)))
        self.assertRaisesRegex(palisade.LockLost, "was released", lambda: lock.fence)
        self.assertRaisesRegex(RuntimeError, "already released", lock.release)

    def test_it_is_not_re_entrant(self):
        with self.lock() as lock:
            for again in (lock, self.lock()):
                self.assertRaisesRegex(RuntimeError, "re-entrant", again.acquire)
            self.assertTrue(lock.valid)

    def test_threads_exclude_each_other_through_one_decorator(self):
        lock, inside = self.lock(), threading.Lock()

        @lock
        def count(step):
            self.assertTrue(inside.acquire(blocking=False))
            lock.set_note(str(int(lock.note or 0) + step))
            inside.release()

        for thread in [in_thread(lambda: [count(2) for _ in range(5)]) for _ in range(8)]:
            thread.result(PATIENCE)
        self.assertEqual(self.client.get_note(self.key), "80")

    def test_a_thread_that_has_lost_never_sees_the_fence_of_the_next(self):
        lock = self.lock(self.new_client(ttl=3))
        with self.assertRaisesRegex(palisade.LockLost, "by force"), lock:
            self.force(lock)
            following = in_thread(lock.acquire).result(PATIENCE)
            self.assertTrue(lock.lost.wait(PATIENCE))
            self.assertRaises(palisade.LockLost, lambda: lock.fence)
        self.assertEqual((lock.valid, following.valid, self.claims()), (False, True, (1, 0)))

    def test_on_lost_is_called_and_holds_up_no_renewal(self):
        client, told, go_on = self.new_client(ttl=3), queue.Queue(), threading.Event()
        self.addCleanup(go_on.set)
        lock = self.lock(client, on_lost=lambda lost: (told.put(lost), go_on.wait()))
        with client.lock(self.key + "/other", advisory=True) as other:
            lock.acquire()
            self.force(lock)
            self.assertEqual(told.get(timeout=PATIENCE), lock)
            readings = [other.remaining]
            until(lambda: readings.append(other.remaining) or readings[-1] > readings[-2])

    def test_a_loss_that_only_the_release_finds_is_raised_but_hides_no_exception(self):
        with self.assertRaises(palisade.LockLost), self.lock() as lock:
            self.force(lock)
        with self.assertRaises(KeyError), self.lock() as lock:
            self.force(lock)
            raise KeyError

    def test_validity_is_read_from_the_clock_and_does_not_come_back(self):
        lock = self.lock()
        lock.acquire()
        with mock.patch("palisade._session.now", lambda: palisade._io.now() + HOUR):
            self.assertTrue(lock.lost.is_set())
        self.assertEqual((lock.valid, self.claims()), (False, (1, 0)))

    def test_a_waiter_outlives_its_session_but_not_an_eviction(self):
        client = self.new_client(ttl=6)
        with self.lock(self.rival):
            waiter = in_thread(self.lock(client).acquire)
            # Only a client that has heard of its place in the queue can tell that an eviction has ended its wait.
            until(
                lambda: any(
                    isinstance(each, Claim) and each.key == self.key and each._queued for each in gc.get_objects()
                )
            )
            sessions = client._core().shards.sessions
            ((shard, first),) = sessions.items()
            first._renewed -= HOUR
            until(lambda: sessions[shard] is not first and sessions[shard].handle)
            second = sessions[shard].handle.partition(".")[0]
            until(lambda: [each.session_id for each in self.rival.describe(self.key).waiters] == [second])
            operate("evict", second)
            self.assertRaisesRegex(palisade.LockLost, "evicted", waiter.result, PATIENCE)

    def test_close_ends_locks_waits_and_watches(self):
        self.client = self.new_client(close_grace=0)
        lock, views = self.lock(), self.client.follow(self.key)
        lock.acquire()
        self.assertEqual(next(views), {})
        waiter, follower = in_thread(self.lock().acquire), in_thread(list, views)
        self.until_claims(1, 1)
        self.client.close()
        self.assertRaises(palisade.Closed, waiter.result, PATIENCE)
        self.assertEqual((follower.result(PATIENCE), lock.lost.is_set()), ([], True))
        self.assertRaisesRegex(palisade.LockLost, "closed", lock.release)
        self.until_claims(0, 0)

    def test_dropped_locks_cost_the_thread_that_renews_one_chore_however_many_they_are(self):
        for number in range(5):
            self.client.lock(f"{self.key}/{number}", advisory=True).acquire()
        gc.collect()
        with mock.patch.object(self.client._core().callbacks, "add") as add:
            self.client._core().review()
        self.assertEqual(add.call_count, 1)

    def test_a_client_that_is_dropped_leaves_no_thread(self):
        before = set(threading.enumerate())
        with self.lock(palisade.Client(ttl=HOUR)):
            (keeper,) = (thread for thread in set(threading.enumerate()) - before if "keeper" in thread.name)
        gc.collect()
        keeper.join(PATIENCE)
        self.assertFalse(keeper.is_alive())


class Jobs(WithCluster, unittest.TestCase):
    def test_a_slot_runs_once_and_is_named_at_each_call(self):
        slots = iter(["a", "a", "b"])

        @self.client.once(self.key, slot=lambda: next(slots))
        def job(run, suffix):
            return run.slot + suffix

        self.assertEqual((job.__name__, str(inspect.signature(job))), ("job", "(suffix)"))
        self.assertEqual([job("1"), job("2"), job(suffix="3")], ["a1", None, "b3"])

    def test_a_method_gets_the_run_after_self_and_wrong_arguments_use_no_try(self):
        class Backup:
            @self.client.once(self.key, slot="a", tries=1)
            def handle(self, run, path):
                return self, run.slot, path

        backup = Backup()
        self.assertEqual(str(inspect.signature(backup.handle)), "(path)")
        self.assertRaises(TypeError, backup.handle)
        self.assertEqual(backup.handle("p"), (backup, "a", "p"))

    @unittest.skipIf(sys.version_info < (3, 14), "annotations are evaluated when a function is defined")
    def test_a_decorated_function_may_name_types_that_are_not_defined(self):
        source = """
            import asyncio, inspect, palisade, typing
            if typing.TYPE_CHECKING:
                from decimal import Decimal

            class Account:
                @palisade.locked(KEY + "/{amount}", advisory=True)
                def pay(self, amount: Decimal) -> Account:
                    return palisade.current_lock().key.removeprefix(KEY)

                @palisade.once(KEY, slot="a")
                def bill(self, run: palisade.Run, amount: Decimal) -> Account:
                    return run.slot

                @palisade.aio.once(KEY, slot="b")
                async def close(self, run: palisade.aio.Run, heir: Account):
                    return run.slot

            account = Account()
            print(account.pay(1), account.bill(2), asyncio.run(account.close(account)))
            print(*inspect.signature(account.bill).parameters, typing.get_type_hints(Account.close)["heir"] is Account)
        """
        self.assertEqual(self.output(self.script(source)), "/1 a b\namount True\n")

    def test_an_exception_is_a_failed_try_but_ctrl_c_is_none(self):
        def fail(run, error):
            run.set_note(f"{run.note or ''}x")
            raise error

        job = self.client.once(self.key, slot="a", tries=2)
        for error, status in [(KeyError(), 1), (KeyboardInterrupt(), 130), (SystemExit(7), 7)]:
            self.assertRaises(type(error), job.run, fail, error)
            self.assertEqual(self.client.runs(self.key)[0][:3], ("a", "failed", status))
        with self.assertRaises(palisade.GivenUp) as caught:
            job.run(self.fail)
        self.assertEqual((caught.exception.last.tries, self.client.get_note(self.key)), (2, "xxx"))
        again = self.client.once(self.key, slot="a", tries=3)
        self.assertTrue(again.run(lambda _: None))
        self.assertFalse(again.run(self.fail))

    def test_a_success_that_is_not_on_record_is_reported(self):
        with self.assertRaises(palisade.NotRecorded) as caught:
            self.client.once(self.key, slot="a").run(lambda run: self.force(run) or 42)
        self.assertEqual((caught.exception.result, self.client.runs(self.key)[0].state), (42, "lost"))

    def test_a_host_waits_for_the_one_that_runs(self):
        def first(run):
            waiters.append(in_thread(self.rival.once(self.key, slot="a").run, self.fail))
            self.until_claims(1, 1)

        waiters = []
        self.assertTrue(self.client.once(self.key, slot="a").run(first))
        self.assertFalse(waiters[0].result(PATIENCE))


class Keys(WithCluster, unittest.TestCase):
    def test_values_come_back_as_they_were_given_at_each_consistency(self):
        with self.client.register(self.key, b"\xff\0") as registration:
            registration.update(self.client.get(self.key) + "ü")
            self.assertEqual(self.client.get(self.key).encode(errors="surrogateescape"), b"\xff\0\xc3\xbc")
            registration.update("")
            for consistency in ("linearizable", "lease", "stale"):
                until(lambda c=consistency: self.client.list_keys(self.key, consistency=c) == {self.key: ""})
            self.assertEqual(self.client.describe(self.key, consistency="stale").consistency, "stale")
        self.assertIsNone(self.client.get(self.key))

    def test_a_watch_goes_on_behind_a_cursor(self):
        with self.client.watch(self.key) as watch:
            cursor = next(event.cursor for event in watch if event.kind == "listed")
        with self.client.elect(self.key, "one") as leader:
            leader.proclaim("two")
        with self.client.watch(self.key, cursor=cursor) as watch:
            seen = [next(watch) for _ in range(3)]
        self.assertEqual([event.what for event in seen], ["elected", "proclaimed", "released"])
        self.assertEqual((seen[1].value, seen[1].epoch), ("two", leader.epoch))
