"""Closing a client, and exiting, while blocks are open."""

import asyncio
import contextvars
import os
import sys
import threading
import unittest
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from unittest import mock

import palisade
from palisade.testing import Cluster

from .support import HOUR, PATIENCE, Server, WithCluster, elsewhere, granting, in_thread, need, until

STOP_TIME = "palisade._closer.STOP_TIME"


def blocks(client, key):
    """Each way to run `work(handle)` in a block, by its key."""

    def statement(name, work):
        with client.lock(name, advisory=True) as lock:
            work(lock)

    def stacked(name, work):
        with ExitStack() as stack:
            work(stack.enter_context(client.lock_all([name], advisory=True)))

    def acquired(name, work):
        with client.lock(name, advisory=True).acquire() as lock:
            work(lock)

    def quarantined(name, work):
        lock = client.lock(name, advisory=True, quarantine=True).acquire()
        work(lock)
        lock.release()

    def future(name, work):
        client.locked(name, advisory=True)(lambda: in_thread(work, palisade.current_lock()))().result()

    def job(name, work):
        client.once(name, slot="s").run(work)

    def leader(name, work):
        client.lead(name, "v", work)

    return {f"{key}/{way.__name__}": way for way in (statement, stacked, acquired, quarantined, future, job, leader)}


@mock.patch(STOP_TIME, HOUR)
class Waiting(WithCluster, unittest.TestCase):
    def test_every_block_can_still_write_and_succeeds(self):
        def work(held):
            inside.wait()
            elsewhere(plain.lost.wait)
            self.client.update(self.b, lambda old: (old or "") + "x")
            self.assertEqual((held.valid, plain.valid), (not held.key.endswith("leader"), True))

        ways, plain = blocks(self.client, self.key), self.lock().acquire()
        inside = threading.Barrier(len(ways) + 1, timeout=PATIENCE)
        calls = [in_thread(way, key, work) for key, way in ways.items()]
        inside.wait()
        for close in [in_thread(lambda: self.client.close() or self.rival.get(self.b)) for _ in range(2)]:
            self.assertEqual(close.result(PATIENCE), "x" * len(ways))
        for call in calls:
            call.result(PATIENCE)
        self.assertFalse(self.rival.once(f"{self.key}/job", slot="s").run(self.fail))
        self.until_claims(0, 0)

    def test_work_that_has_seen_the_signal_and_returns_is_not_a_success(self):
        def work(held):
            inside.wait()
            look(held)

        def of_the_block(held):
            elsewhere(held.lost.wait)

        def of_another_lock(_):
            until(plain.lost.is_set)

        def of_a_watch(_):
            list(watches.pop())

        for look in (of_the_block, of_another_lock, of_a_watch):
            client = self.new_client()
            ways, plain = blocks(client, self.key), self.lock(client).acquire()
            del ways[f"{self.key}/leader"]
            watches = [client.watch(self.a) for _ in ways]
            if look is not of_the_block:
                del ways[f"{self.key}/future"]
            inside = threading.Barrier(len(ways) + 1, timeout=PATIENCE)
            calls = [in_thread(way, key, work) for key, way in ways.items()]
            inside.wait()
            elsewhere(client.close)
            for call in calls:
                self.assertRaisesRegex(palisade.LockLost, "closed", call.result, PATIENCE)
        self.assertTrue(self.rival.once(f"{self.key}/job", slot="s").run(lambda _: None))

    def test_a_leadership_is_invalid_but_held_and_a_job_that_stops_for_it_is_not_done(self):
        def job(_, leadership):
            self.client.close()
            self.assertRaisesRegex(palisade.LockLost, "closed", lambda: leadership.fence)
            self.assertEqual((leadership.valid, self.claims()), (False, (1, 0)))

        self.client.lead(self.key, "v", lambda leadership: self.client.once(self.a, slot="s").run(job, leadership))
        self.until_claims(0, 0)
        self.assertTrue(self.rival.once(self.a, slot="s").run(lambda _: None))

    def test_a_job_that_exits_after_a_close_is_not_done(self):
        self.assertRaises(SystemExit, self.client.once(self.key, slot="s").run, lambda _: sys.exit(self.client.close()))
        self.assertTrue(self.rival.once(self.key, slot="s", tries=1).run(lambda _: None))

    def test_a_callback_or_a_swallowed_cancellation_counts_as_seeing_the_signal(self):
        async def main(client):
            with self.assertRaises(palisade.LockLost):
                async with self.lock(client):
                    with suppress(asyncio.CancelledError):
                        await client.aclose()
                        await asyncio.Event().wait()

        self.run_with(main)
        self.assertRaises(palisade.LockLost, self.lock(on_lost=bool)(self.client.close))

    def test_a_close_from_a_context_that_the_work_has_passed_on_waits_like_any_other(self):
        def work(leadership):
            context.set_result(contextvars.copy_context())
            leadership.lost.wait()
            self.client.set(self.a, "stopped")

        context = Future()
        in_thread(self.client.lead, self.key, "v", work)
        elsewhere(context.result(PATIENCE).run, self.client.close)
        self.assertEqual((self.claims(), self.rival.get(self.a)), ((0, 0), "stopped"))

    def test_a_cancelled_close_still_ends_the_session(self):
        async def main(client):
            async def work():
                inside.set()
                try:
                    await asyncio.Event().wait()
                finally:
                    close.cancel()

            inside = asyncio.Event()
            await self.lock(client).acquire()
            block = asyncio.create_task(client.lock(self.a, advisory=True)(work)())
            await inside.wait()
            close = asyncio.create_task(client.aclose())
            with self.assertRaisesRegex(palisade.LockLost, "closed"):
                await block
            await asyncio.to_thread(self.until_claims, 0, 0)

        self.run_with(main)

    def test_the_wait_of_a_block_ends_although_it_gets_no_answer(self):
        server = Server(self, lambda path, body: b"" if body.get("key") == "silent" else granting(path, body))
        client = self.new_client(server.url)
        block = in_thread(self.lock(client)(client.lock("silent", advisory=True).acquire))
        until(lambda: "silent" in str(server.requests))
        elsewhere(client.close)
        self.assertRaises(palisade.Closed, block.result, PATIENCE)

    def test_a_greenlet_is_waited_for(self):
        need("gevent")
        source = """
            from gevent import monkey; monkey.patch_all()
            import contextlib, gevent, palisade
            client = palisade.Client(ttl=3600)
            with contextlib.suppress(palisade.LockLost), client.lock(KEY, advisory=True) as lock:
                close = gevent.spawn(lambda: print(client.close() or "closed"))
                lock.lost.wait()
                lock.set_note("stopped")
                print(lock.valid)
            close.get()
        """
        self.assertEqual(self.output(self.script(source)), "True\nclosed\n")


@mock.patch(STOP_TIME, HOUR)
class Jobs(WithCluster, unittest.TestCase):
    def job(self, work, name="job", client=None):
        return (client or self.client).once(f"{self.key}/{name}", slot="s").run(work)

    def test_a_job_that_closes_its_client_can_wait_for_locks_until_it_ends(self):
        def work(_):
            self.client.close()
            in_thread(lambda: self.until_claims(1, 1) or held.release())
            with self.client.lock_all([self.key, self.b], advisory=True, quarantine=True) as locks:
                self.client.close()
                self.assertFalse(locks.lost)
            handles.append(self.lock().acquire())

        held, handles = self.lock(self.rival).acquire(), []
        with self.client.lock(self.a, advisory=True):
            self.assertTrue(self.job(work))
            self.assertTrue(elsewhere(handles[0].lost.is_set))
            self.assertRaises(palisade.Closed, self.client.lock(self.b, advisory=True).acquire)

    def test_a_failure_that_the_job_ignores_makes_it_run_again(self):
        @mock.patch("palisade._closer.WIND_UP_TIME", HOUR)
        def wait():
            waiter = in_thread(self.lock(client).acquire)
            self.until_claims(1, 1)
            client.close()
            waiter.exception(PATIENCE)

        def watch():
            client.close()
            elsewhere(list, client.watch(self.a))

        def inner_job():
            client.close()
            self.assertRaises(palisade.Closed, self.job, self.fail, "inner", client)

        def inner_block():
            self.assertRaises(palisade.LockLost, client.lock(self.a, advisory=True, on_lost=bool)(client.close))

        self.lock(self.rival).acquire()
        for step in (wait, watch, inner_job, inner_block):
            client = self.new_client()
            self.assertRaises(palisade.NotRecorded, self.job, lambda _, step=step: step(), client=client)

    @mock.patch("palisade._closer.WIND_UP_TIME", HOUR)
    def test_a_job_call_from_a_pool_fails_in_time_for_the_outer_job_to_stop(self):
        def work(_):
            self.client.close()
            inner = in_thread(contextvars.Context().run, self.job, self.fail, "inner")
            self.assertRaises(palisade.Closed, inner.result, PATIENCE)

        self.assertRaises(palisade.NotRecorded, self.job, work)

    def test_the_callback_of_an_enclosing_block_may_have_stopped_the_job(self):
        with self.assertRaises(palisade.NotRecorded), self.lock(on_lost=bool):
            self.job(lambda _: self.client.close())

    def test_other_workers_neither_spoil_a_job_nor_block_its_close(self):
        def work(_):
            calls.append(in_thread(self.client.lock(self.a, advisory=True)(self.job), self.fail))
            until(lambda: self.claims(f"{self.key}/job") == (1, 1))
            self.client.close()
            until(lambda: self.claims(f"{self.key}/job") == (1, 0))
            self.assertFalse(calls[0].done() or calls[1].done())

        self.lock(self.rival).acquire()
        calls = [in_thread(self.lock().acquire)]
        self.until_claims(1, 1)
        self.assertTrue(elsewhere(self.job, work))
        for call in calls:
            self.assertRaises(palisade.Closed, call.result, PATIENCE)

    def test_an_elected_leader_can_write_during_a_close(self):
        with self.assertRaises(palisade.LockLost), self.client.elect(self.a) as leader:
            self.client.close()
            self.assertFalse(leader.valid)
            leader.set_note("saved")
            self.client.write(set={self.b: leader.fence}, if_held=leader)
        self.assertTrue(self.rival.get(self.b))

    def test_printing_a_leadership_does_not_count_as_seeing_the_signal(self):
        with self.assertRaises(palisade.LockLost), self.client.elect(self.key) as leader:
            self.job(lambda _: self.client.close() or repr(leader))
            self.assertFalse(leader.valid)
        self.assertFalse(self.job(self.fail, client=self.rival))


@mock.patch(STOP_TIME, HOUR)
class Cancellations(WithCluster, unittest.TestCase):
    async def lose(self, key):
        await asyncio.to_thread(Cluster.attach(os.environ["PALISADE_URL"]).revoke, key)
        await asyncio.Event().wait()

    def test_a_close_frees_all_keys_except_that_of_the_cancelled_block(self):
        async def main(client):
            await client.lock(self.b, advisory=True).acquire()
            await client.register(self.c, "v").acquire()
            with self.assertRaises(palisade.LockLost):
                async with client.lock_all([self.a], advisory=True, quarantine=True):
                    await client.aclose()
                    await asyncio.Event().wait()

        with self.assertLogs("palisade") as logged:
            self.run_with(main)
        self.assertIn(self.a, str(logged.output))
        self.assertEqual((self.claims(self.a), self.claims(self.b), self.rival.get(self.c)), ((1, 0), (0, 0), None))

    def test_the_loss_of_another_lock_keeps_a_quarantine(self):
        async def outer(plain, guarded):
            async with plain, guarded:
                await self.lose(plain.key)

        async def inner(plain, guarded):
            async with guarded:
                await asyncio.gather(plain(self.lose)(plain.key))

        async def parent(plain, guarded):
            async with plain:
                child = asyncio.create_task(guarded(self.lose)(plain.key))
                try:
                    await asyncio.Event().wait()
                finally:
                    child.cancel()
                    await asyncio.wait([child])

        async def blocking(plain, guarded):
            async with plain:
                with self.client.lock(guarded.key, advisory=True, quarantine=True):
                    await self.lose(plain.key)

        async def main(client):
            for key, way in ways.items():
                with self.assertRaises(palisade.LockLost):
                    await way(self.lock(client), client.lock(key, advisory=True, quarantine=True))

        ways = {f"{self.key}/{way.__name__}": way for way in (outer, inner, parent, blocking)}
        self.run_with(main)
        self.assertEqual([self.claims(key) for key in ways], [(1, 0)] * len(ways))

    def test_work_that_ends_by_itself_or_by_the_application_releases(self):
        async def main(client):
            with suppress(asyncio.CancelledError):
                async with client.lock(self.a, advisory=True, quarantine=True):
                    with suppress(palisade.LockLost):
                        await self.lock(client)(self.lose)(self.key)
                    raise asyncio.CancelledError
            try:
                await self.lock(client)(self.lose)(self.key)
            except palisade.LockLost:
                with suppress(KeyError):
                    async with client.lock(self.b, advisory=True, quarantine=True):
                        raise KeyError from None

        self.run_with(main)
        self.assertEqual([self.claims(self.a), self.claims(self.b)], [(0, 0)] * 2)


@mock.patch(STOP_TIME, 0)
class GivingUp(WithCluster, unittest.TestCase):
    def test_nothing_is_released_until_the_last_block_of_any_kind_has_ended(self):
        def work(_):
            steps.wait()
            steps.wait()

        steps = threading.Barrier(2, timeout=PATIENCE)
        for key in blocks(self.client, self.key):
            client = self.new_client()
            plain = self.lock(client).acquire()
            in_thread(blocks(client, self.key)[key], key, work)
            steps.wait()
            with self.assertLogs("palisade") as logged:
                client.close()
                until(lambda key=key: key in str(logged.output))
            client.close()
            self.assertEqual((plain.valid, self.claims(), self.claims(key)), (False, (1, 0), (1, 0)), key)
            steps.wait()
            until(lambda key=key: self.claims() == self.claims(key) == (0, 0))


class Quarantine(WithCluster, unittest.TestCase):
    def test_neither_an_exit_nor_a_close_releases_it(self):
        source = """
            import palisade
            palisade._closer.STOP_TIME = 0
            closed = palisade.Client(ttl=3600)
            closed.lock_all([KEY + "/closed"], advisory=True, quarantine=True).acquire()
            closed.close()
            palisade.configure(ttl=3600)
            palisade.lock_all([KEY], advisory=True, quarantine=True).acquire()
            palisade.lock(KEY + "/plain", advisory=True).acquire()
        """
        self.output(self.script(source), warnings="the work under .* has not stopped.*")
        until(lambda: self.claims(self.key + "/plain") == (0, 0))
        self.assertEqual([self.claims(), self.claims(self.key + "/closed")], [(1, 0)] * 2)

    @mock.patch(STOP_TIME, 0)
    def test_a_revoked_handle_does_not_keep_other_keys_held(self):
        with Cluster.attach(os.environ["PALISADE_URL"]) as cluster:
            client = cluster.client(ttl=HOUR)
            held = self.lock(client, quarantine=True).acquire()
            client.lock(self.a, advisory=True).acquire()
            cluster.revoke(held.key)
        self.assertEqual(self.claims(self.a), (0, 0))

    def test_it_is_rejected_where_it_would_not_hold(self):
        self.assertRaisesRegex(ValueError, "max_hold", self.lock, quarantine=True, max_hold=1)
        with self.lock():
            self.assertRaisesRegex(RuntimeError, "quarantine", self.lock(quarantine=True, reentrant=True).acquire)
