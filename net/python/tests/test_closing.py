"""Closing a client, and exiting, while blocks are open."""

import asyncio
import contextvars
import gc
import os
import sys
import threading
import unittest
import weakref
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

    def plain(name, work):
        lock = client.lock(name, advisory=True).acquire()
        work(lock)
        lock.release()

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

    ways = (statement, stacked, acquired, plain, quarantined, future, job, leader)
    return {f"{key}/{way.__name__}": way for way in ways}


def until_closing(client):
    until(lambda: client._core().closing.is_set)


@mock.patch(STOP_TIME, HOUR)
class Grace(WithCluster, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.client = self.new_client(close_grace=HOUR)

    def test_every_block_delays_the_signal_works_as_usual_and_succeeds(self):
        def work(held):
            closes.append(in_thread(client.close))
            until_closing(client)
            with self.lock(client):
                self.assertEqual((held.valid, held.lost.is_set()), (True, False))

        for key in list(blocks(self.client, self.key))[:-1]:
            client, closes = self.new_client(close_grace=HOUR), []
            blocks(client, self.key)[key](key, work)
            closes[0].result(PATIENCE)
            self.assertEqual(self.claims(key), (0, 0))
        self.assertFalse(self.rival.once(f"{self.key}/job", slot="s").run(self.fail))

    def test_a_job_that_closes_its_client_does_not_wait_for_a_leader_and_is_done(self):
        leading = in_thread(self.client.lead, self.key, "v", lambda leader: leader.lost.wait())
        self.until_claims(1, 0)
        self.assertTrue(elsewhere(self.client.once(self.a, slot="s").run, lambda _: self.client.close()))
        leading.result(PATIENCE)
        self.assertEqual(self.claims(), (0, 0))

    def test_a_close_neither_waits_for_a_handle_of_its_own_thread_nor_frees_it(self):
        lock = self.lock().acquire()
        self.client.close()
        self.assertEqual((lock.valid, self.claims()), (True, (1, 0)))
        lock.release()
        self.client.close()
        self.assertFalse(lock.lost)
        self.assertRaises(palisade.Closed, self.client.get, self.key)

    def test_a_close_waits_for_a_handle_that_its_thread_has_passed_on(self):
        def work(lock):
            with lock:
                inside.set()
                until_closing(self.client)

        inside = threading.Event()
        working = in_thread(work, self.lock().acquire())
        self.assertTrue(inside.wait(PATIENCE))
        self.client.close()
        self.assertRaises(palisade.Closed, self.client.get, self.key)
        working.result(PATIENCE)

    def test_candidates_and_views_go_on_until_the_signal(self):
        lock, views = self.lock().acquire(), self.client.follow(self.b)
        self.client.close()
        leading = in_thread(
            self.client.lead, self.a, "v", lambda leader: leader.set(self.b, "v") and leader.lost.wait()
        )
        self.assertIn({self.b: "v"}, views)
        lock.release()
        self.assertEqual((leading.result(PATIENCE), list(views)), (None, []))

    def test_a_job_that_fails_during_the_grace_uses_an_attempt(self):
        job = self.client.once(self.key, slot="s")
        self.assertRaises(ZeroDivisionError, job.run, lambda _: self.client.close() or 1 / 0)
        self.assertRaises(palisade.GivenUp, self.rival.once(self.key, slot="s", tries=1).run, self.fail)

    def test_a_lost_handle_does_not_stay_in_memory(self):
        claim = weakref.ref(elsewhere(lambda: self.lock().acquire()._claim()))
        with Cluster.attach(os.environ["PALISADE_URL"]) as cluster:
            cluster.revoke(self.key)
        self.client._core().review()
        until(lambda: gc.collect() >= 0 and claim() is None)


@mock.patch(STOP_TIME, HOUR)
class Signal(WithCluster, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.client = self.new_client(close_grace=0)

    def test_every_block_can_still_write_but_has_failed(self):
        def work(held):
            inside.wait()
            until(lambda: not probe.valid)
            self.client.update(self.b, lambda old: (old or "") + "x")

        ways, probe = blocks(self.client, self.key), self.client.register(self.c, "v").acquire()
        inside = threading.Barrier(len(ways) + 1, timeout=PATIENCE)
        calls = [in_thread(way, key, work) for key, way in ways.items()]
        inside.wait()
        for close in [in_thread(lambda: self.client.close() or self.rival.get(self.b)) for _ in range(2)]:
            self.assertEqual(close.result(PATIENCE), "x" * len(ways))
        calls.pop().result(PATIENCE)
        for call in calls:
            self.assertRaisesRegex(palisade.LockLost, "closed", call.result, PATIENCE)
        self.assertEqual({self.claims(key) for key in ways}, {(0, 0)})
        self.assertTrue(self.rival.once(f"{self.key}/job", slot="s", tries=1).run(lambda _: None))

    def test_a_leader_is_invalid_but_can_save_a_checkpoint(self):
        def work(leader):
            self.client.close()
            self.assertEqual((leader.valid, self.client.holds(self.a), self.claims(self.a)), (False, False, (1, 0)))
            leader.set_note("saved")
            leader.set(self.b, leader.fence)

        self.client.lead(self.a, "v", work)
        self.assertEqual((self.rival.get_note(self.a), bool(self.rival.get(self.b))), ("saved", True))

    def test_a_job_that_exits_after_a_close_is_not_done(self):
        self.assertRaises(SystemExit, self.client.once(self.key, slot="s").run, lambda _: sys.exit(self.client.close()))
        self.assertTrue(self.rival.once(self.key, slot="s", tries=1).run(lambda _: None))

    def test_a_block_that_swallows_its_cancellation_has_failed(self):
        async def main(client):
            with self.assertRaises(palisade.LockLost):
                async with self.lock(client):
                    with suppress(asyncio.CancelledError):
                        await client.aclose()
                        await asyncio.Event().wait()

        self.run_with(main, close_grace=0)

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
            await client.register(self.b, "v").acquire()
            block = asyncio.create_task(client.lock(self.a, advisory=True)(work)())
            await inside.wait()
            close = asyncio.create_task(client.aclose())
            with self.assertRaisesRegex(palisade.LockLost, "closed"):
                await block
            await asyncio.to_thread(until, lambda: self.rival.get(self.b) is None)

        self.run_with(main, close_grace=0)

    def test_the_wait_of_a_block_ends_although_it_gets_no_answer(self):
        server = Server(self, lambda path, body: b"" if body.get("key") == "silent" else granting(path, body))
        client = self.new_client(server.url, close_grace=0)
        block = in_thread(self.lock(client)(client.lock("silent", advisory=True).acquire))
        until(lambda: "silent" in str(server.requests))
        elsewhere(client.close)
        self.assertRaises(palisade.Closed, block.result, PATIENCE)

    def test_a_greenlet_is_waited_for(self):
        need("gevent")
        source = """
            from gevent import monkey; monkey.patch_all()
            import contextlib, gevent, palisade
            client = palisade.Client(ttl=3600, close_grace=0)
            with contextlib.suppress(palisade.LockLost), client.lock(KEY, advisory=True) as lock:
                close = gevent.spawn(lambda: print(client.close() or "closed"))
                lock.lost.wait()
                lock.set_note("stopped")
                print(lock.valid)
            close.get()
        """
        self.assertEqual(self.output(self.script(source)), "False\nclosed\n")


@mock.patch(STOP_TIME, HOUR)
class Cancellations(WithCluster, unittest.TestCase):
    async def lose(self, key):
        cluster = Cluster.attach(os.environ["PALISADE_URL"])
        self.addCleanup(cluster.stop)
        await asyncio.to_thread(cluster.revoke, key)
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
            self.run_with(main, close_grace=0)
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
            client = self.new_client(close_grace=0)
            member = client.register(self.a, "v").acquire()
            in_thread(blocks(client, self.key)[key], key, work)
            steps.wait()
            with self.assertLogs("palisade") as logged:
                client.close()
                until(lambda key=key: key in str(logged.output))
            client.close()
            self.assertEqual((member.valid, self.rival.get(self.a), self.claims(key)), (False, "v", (1, 0)), key)
            steps.wait()
            until(lambda key=key: (self.rival.get(self.a), self.claims(key)) == (None, (0, 0)))


class Quarantine(WithCluster, unittest.TestCase):
    def test_neither_an_exit_nor_a_close_releases_it(self):
        source = """
            import palisade
            palisade._closer.STOP_TIME = 0
            closed = palisade.Client(ttl=3600, close_grace=0)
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
