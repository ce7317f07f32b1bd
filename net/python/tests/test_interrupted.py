"""Work whose caller is cancelled, or whose lock is lost, at an awkward moment."""

import asyncio
import itertools
import unittest
from concurrent.futures import Future
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, WithCluster, in_thread, until


def running():
    future = Future()
    future.set_running_or_notify_cancel()
    return future


class Interrupted(WithCluster, unittest.TestCase):
    def test_a_job_that_has_succeeded_is_recorded_whenever_its_task_is_cancelled(self):
        async def main(client):
            def cancel(turns):
                return asyncio.get_running_loop().call_soon(cancel, turns - 1) if turns else call.cancel()

            async def work(_):
                # In a crowd, the result waits for a batch before it is sent.
                lanes, (shard,) = client._core().shards.lanes, client._core().shards.sessions
                lanes.of(client._io, shard).is_crowded = True
                cancel(turns)

            call = asyncio.create_task(client.once(self.key, slot=str(turns)).run(work))
            await asyncio.wait([call])

        # Without a turn, the cancellation would come before the job has returned.
        for turns in range(1, 6):
            self.run_with(main)
            self.assertFalse(self.rival.once(self.key, slot=str(turns)).run(self.fail))

    def test_no_cancellation_frees_the_key_or_spoils_the_result_of_a_running_future(self):
        async def main(client):
            future, began = running(), asyncio.Event()
            wrapper = client.once(key, slot="s") if is_job else client.lock(key, advisory=True)
            call = asyncio.create_task(wrapper(lambda *_: began.set() or future)())
            await began.wait()
            for _ in range(cancels):
                call.cancel()
                await client.set(self.a, "a release that is too early arrives during this write")
            self.assertEqual((call.done(), self.claims(key)), (cancels > 1, (1, 0)))
            future.set_result(None)
            await asyncio.wait([call])
            self.assertTrue(call.cancelled())
            await asyncio.to_thread(until, lambda: self.claims(key) == (0, 0))

        for is_job, cancels in itertools.product((False, True), (1, 2)):
            key = f"{self.key}/{is_job}/{cancels}"
            self.run_with(main)
            self.assertFalse(is_job and self.rival.once(key, slot="s").run(self.fail))

    def test_a_cancelled_caller_leaves_the_key_to_the_thread_behind_its_future(self):
        async def main(client):
            future, began = running(), asyncio.Event()
            call = asyncio.create_task(self.lock(client)(lambda: began.set() or asyncio.wrap_future(future))())
            await began.wait()
            call.cancel()
            await client.set(self.a, "a release that is too early arrives during this write")
            self.assertEqual((call.cancelled(), self.claims()), (True, (1, 0)))
            future.set_result(None)
            await asyncio.to_thread(self.until_claims, 0, 0)

        self.run_with(main)

    def test_a_pending_future_is_warned_of_once_and_a_loss_ends_the_wait_for_it(self):
        future, lock = running(), self.lock()
        self.addCleanup(future.set_result, None)
        with mock.patch("palisade._futures.WARN_AFTER", 0), self.assertLogs("palisade") as logged:
            call = in_thread(lock(lambda: future))
            until(lambda: self.key in str(logged.output))
            self.force(lock)
            self.assertRaises(palisade.LockLost, lock.set_note, "reveals the loss")
            self.assertRaises(palisade.LockLost, call.result, PATIENCE)
        self.assertEqual(sum("future" in line for line in logged.output), 1)

    def test_a_task_does_not_resume_after_a_pause_beyond_its_lease(self):
        async def main():
            loop, client = asyncio.get_running_loop(), palisade.aio.Client(ttl=HOUR)
            async with client, self.lock(client):
                (session,) = client._core().shards.sessions.values()
                loop.call_later(1, (slept := asyncio.Event()).set)
                loop.time = lambda time=loop.time: time() + HOUR
                session._renewed -= HOUR
                await slept.wait()
                self.fail("the work has resumed")

        self.assertRaises(palisade.LockLost, asyncio.run, main())
