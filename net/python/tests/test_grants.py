"""A grant belongs to whoever took it."""

import asyncio
import contextlib
import contextvars
import functools
import gc
import unittest
import weakref
from concurrent.futures import Future, ThreadPoolExecutor

import palisade

from .support import HOUR, PATIENCE, Server, WithCluster, elsewhere, granting, until


def wrapped(function):
    @functools.wraps(function)
    def wrapper(*arguments):
        return function(*arguments)

    return wrapper


class SharedObjects(WithCluster, unittest.TestCase):
    def each_kind(self):
        return [self.lock(), self.client.elect(self.key + "/e"), self.client.register(self.key + "/r", "v")]

    def test_a_handle_never_shows_or_releases_the_next_grant(self):
        for shared in self.each_kind():
            with shared as entered:
                pass
            acquired = shared.acquire()
            acquired.release()
            with shared as current:
                for stale in (entered, acquired):
                    self.assertEqual((stale.valid, elsewhere(getattr, stale, "valid")), (False, False))
                    self.assertRaisesRegex(RuntimeError, "already released", stale.release)
                self.assertTrue(current.valid and elsewhere(getattr, current, "valid"))

    def test_one_object_serves_one_acquire_after_another_on_any_threads(self):
        for shared in self.each_kind():
            for take, give in [(None, None), (None, elsewhere), (elsewhere, None), (elsewhere, elsewhere)]:
                acquired = take(shared.acquire) if take else shared.acquire(blocking=False)
                self.assertEqual((acquired, str(acquired)), (True, "True"))
                self.assertTrue(shared.valid and elsewhere(getattr, shared, "valid"))
                give(shared.release) if give else shared.release()
                self.assertFalse(shared.valid or acquired.valid)
            with shared.acquire() as handle:
                self.assertTrue(handle.valid)
            with handle:
                self.assertTrue(handle.valid)
            self.assertFalse(handle.valid)

    def test_a_caller_that_failed_or_never_asked_frees_no_lock_of_another(self):
        def tidy_up():
            self.assertFalse(shared.acquire(blocking=False) or shared.valid)
            self.assertRaisesRegex(RuntimeError, "not been acquired", shared.release)

        shared = self.lock()
        with shared.acquire():
            elsewhere(tidy_up)
        with shared:
            elsewhere(tidy_up)
            self.assertRaisesRegex(RuntimeError, "another thread", elsewhere, shared.release)
            self.assertEqual(self.claims(), (1, 0))

    def test_the_helpers_of_a_block_that_was_cut_short_get_no_later_fence(self):
        def next_holder():
            with shared:
                self.assertRaises(palisade.LockLost, inherited.run, getattr, shared, "fence")
                self.assertRaisesRegex(RuntimeError, "several callers", elsewhere, getattr, shared, "fence")
                return shared.fence

        shared = self.lock()
        with contextlib.suppress(TimeoutError), shared:
            inherited = contextvars.copy_context()
            first = shared.fence
            self.assertEqual(elsewhere(getattr, shared, "fence"), first)
            raise TimeoutError
        self.assert_next(elsewhere(next_holder).epoch, first.epoch)

    def test_each_block_of_a_pool_ends_its_own_grant_on_whichever_thread(self):
        def dependency():
            with pool as place:
                yield place

        def stacked():
            with contextlib.ExitStack() as stack:
                yield stack.enter_context(pool)

        pool = self.lock(of=4)
        blocks = [dependency(), stacked(), dependency(), stacked()]
        places = [elsewhere(next, block) for block in blocks]
        self.assertEqual([each.place for each in places], [0, 1, 2, 3])
        for ended in (3, 2, 1, 0):
            elsewhere(next, blocks[ended], None)
            self.assertEqual([each.valid for each in places], [at < ended for at in range(4)])

    def test_tasks_and_their_threads_see_their_own_place(self):
        async def main(client):
            async def work():
                async with pool as place:
                    inside.append(place.place)
                    if len(inside) == 3:
                        together.set()
                    await together.wait()
                    self.assertEqual(await asyncio.to_thread(getattr, pool, "place"), place.place)

            pool, inside, together = self.lock(client, of=3), [], asyncio.Event()
            async with client:
                await asyncio.gather(work(), work(), work())
                for _ in range(2):
                    await asyncio.ensure_future(pool.acquire())
                    self.assertEqual(pool.place, 0)
                    await pool.release()
            return sorted(inside)

        self.assertEqual(asyncio.run(main(palisade.aio.Client(ttl=HOUR))), [0, 1, 2])

    def test_tasks_may_acquire_and_release_one_object_through_threads(self):
        async def work():
            await asyncio.to_thread(shared.acquire)
            epoch = shared.fence.epoch
            await asyncio.to_thread(shared.release)
            return epoch

        async def main():
            return await asyncio.gather(*(work() for _ in range(4)))

        shared = self.lock()
        self.assertEqual(len(set(asyncio.run(main()))), 4)

    def test_a_task_that_acquired_through_a_thread_gets_no_later_fence_after_a_loss(self):
        shared = self.lock()
        first = elsewhere(shared.acquire)
        self.force(first)
        self.assertRaises(palisade.LockLost, first.set_note, "v")
        elsewhere(shared.acquire)
        # This may be the second holder, while the first is still working.
        self.assertRaises(palisade.LockLost, elsewhere, shared.release)
        self.assertRaisesRegex(RuntimeError, "several callers", elsewhere, getattr, shared, "fence")
        elsewhere(shared.release)
        self.assertEqual(self.claims(), (0, 0))
        third = elsewhere(shared.acquire)
        self.assertEqual((shared.fence, third.epoch), (third.fence, self.last_epoch()))

    def test_a_finished_lock_is_not_kept_alive(self):
        with (lock := self.lock(on_lost=print)):
            pass
        gone, lock = weakref.ref(lock), None
        gc.collect()
        self.assertIsNone(gone())

    def test_a_lock_that_nobody_can_release_is_warned_of(self):
        with self.assertLogs("palisade") as logged:
            elsewhere(lambda: bool(self.lock().acquire()))
            until(lambda: self.client._core().review() or logged.output)
        self.assertIn("stays held", logged.output[0])


class Reentry(WithCluster, unittest.TestCase):
    def test_the_next_work_of_a_pooled_thread_waits(self):
        with ThreadPoolExecutor(1) as pool:
            first = pool.submit(self.lock().acquire).result(PATIENCE)
            second = pool.submit(self.lock().acquire)
            self.until_claims(1, 1)
            first.release()
            self.assertTrue(second.result(PATIENCE))
            nested = pool.submit(lambda: [self.client.elect(self.key + "/e").acquire() for _ in range(2)])
            self.assertRaisesRegex(RuntimeError, "re-entrant", nested.result, PATIENCE)

    def test_a_call_that_would_stop_the_holder_is_refused(self):
        async def blocking_call():
            self.assertRaisesRegex(RuntimeError, "re-entrant", palisade.lock(self.key, advisory=True).acquire)

        async def main():
            async with palisade.aio.lock(self.key, advisory=True):
                await blocking_call()
                await asyncio.create_task(blocking_call())

        self.addCleanup(palisade.configure)
        elsewhere(asyncio.run, main())
        with palisade.lock(self.key, advisory=True):
            self.assertRaisesRegex(RuntimeError, "re-entrant", asyncio.run, main())


class Decorators(WithCluster, unittest.TestCase):
    def test_no_body_runs_and_no_success_is_recorded_outside_the_lock(self):
        def generator(*_):
            yield self.fail()

        async def coroutine(*_):
            self.fail()

        async def async_generator(*_):
            yield self.fail()

        def returning(function):
            async def wrapper(*arguments):
                return function(*arguments)

            return wrapper

        aio = palisade.aio.Client(ttl=HOUR)
        self.addCleanup(lambda: asyncio.run(aio.aclose()))
        for body in (generator, coroutine, async_generator, contextlib.contextmanager(generator)):
            for client, hide, call in [
                (self.client, wrapped, lambda function: function()),
                (aio, lambda inner: functools.wraps(inner)(returning(inner)), lambda function: asyncio.run(function())),
            ]:
                for decorator in (self.lock(client), client.once(self.key + "/job", slot="a")):
                    self.assertRaisesRegex(TypeError, "after the key is released", call, decorator(hide(body)))
        self.assertTrue(self.client.once(self.key + "/job", slot="a").run(lambda run: None))

    def test_a_decorator_in_between_may_run_the_body(self):
        async def body():
            return (number for number in [lock.epoch])

        lock = self.lock()
        self.assertEqual(list(lock(functools.wraps(body)(lambda: asyncio.run(body())))()), [self.last_epoch()])

    def test_a_blocking_wrapper_cancels_and_refuses_a_task(self):
        async def main():
            task = asyncio.create_task(asyncio.Event().wait())
            self.assertRaisesRegex(TypeError, "palisade.aio", self.lock()(lambda: task))
            await asyncio.wait([task])

        asyncio.run(main())

    def test_a_coroutine_holds_its_lock_until_the_future_that_it_returns_is_done(self):
        async def main(client):
            async def start():
                began.set()
                return future

            began, running = asyncio.Event(), Future()
            running.set_running_or_notify_cancel()
            for future in (asyncio.Future(), Future(), running):
                began.clear()
                call = asyncio.create_task(self.lock(client)(start)())
                await began.wait()
                if future is running:
                    call.cancel()
                await client.set(self.a, "a release that is too early arrives during this write")
                self.assertEqual((call.done(), self.claims()), (False, (1, 0)))
                future.set_result(None)
                await asyncio.wait([call])
                self.assertTrue(call.cancelled() if future is running else call.result() is future)

        self.run_with(main)

    def test_a_set_succeeds_although_its_session_runs_out_during_the_release(self):
        def answer(path, body):
            if path != "/v1/release":
                return granting(path, body)
            client._core().shards.sessions[None]._renewed -= HOUR
            return None

        client = self.new_client(Server(self, answer).url)
        self.assertEqual(client.lock_all(["a", "b"], advisory=True)(lambda: "paid")(), "paid")
