"""What a close records for 5 kinds of job beside 5 kinds of other work, which begins before or during the job.

A record is right if the slot is done exactly if all steps ran, and no attempt was used.
"""

import asyncio
import itertools
import threading
import time
import unittest
from concurrent.futures import wait
from contextlib import suppress
from unittest import mock

import palisade
from palisade._runtime import spawn

from .support import HOUR, PATIENCE, WithCluster, elsewhere, in_thread, until

JOBS = ("blind", "own_signal", "follows_other", "skips_errors", "long")
STOPPED_FIRST = ("leader", "block", "watch")
OTHERS = (*STOPPED_FIRST, "waiter", "worker")
# Keeps the endless loops cheap. No result depends on this time.
PACE = 0.1


def winding_up_after(seconds):
    return mock.patch("palisade._closer.WIND_UP_TIME", HOUR - seconds)


class Scene:
    """The other work runs on `service`, sets `ready`, and ends when the close reaches it."""

    def __init__(self, rival, key):
        self.rival, self.key, self.other_key = rival, key, key + "/other"
        self.ready, self.begun, self.reached, self.ended = (threading.Event() for _ in range(4))
        self.is_complete = False

    def until_ready(self, other):
        until(lambda: self.rival.describe(self.other_key).waiting if other == "waiter" else self.ready.is_set())

    def result(self, job, other, order, is_shared):
        if other == "waiter":
            self.rival.lock(self.other_key, advisory=True).acquire()
        self.play(job, other, order, is_shared)
        try:
            runs_again = self.rival.once(self.key, slot="s", tries=1).run(lambda _: None)
        except palisade.GivenUp:
            return "used an attempt"
        return "right" if runs_again != self.is_complete else "runs twice" if runs_again else "falsely done"


class WithThreads(Scene):
    def do_other(self, other, service):
        def until_told(held):
            self.ready.set()
            held.lost.wait()

        if other == "leader":
            # The call itself returns only when the close has ended.
            service.lead(self.other_key, "v", lambda leader: until_told(leader) or self.ended.set())
        elif other == "watch":
            for _ in service.watch(self.other_key):
                self.ready.set()
        elif other == "worker":
            while True:
                with service.lock(self.other_key, advisory=True):
                    self.ready.set()
                    time.sleep(PACE)
        else:
            with service.lock(self.other_key, advisory=True) as lock:
                until_told(lock)

    def do_job(self, run, job, client):
        self.begun.set()
        self.reached.wait()
        step = client.lock(self.key + "/step", advisory=True)(time.sleep)
        while job == "long":
            step(PACE)
        with suppress(palisade.Error):
            if job == "skips_errors":
                step(0)
            self.is_complete = not (run.lost if job == "own_signal" else job == "follows_other" and self.ended.is_set())

    def play(self, job, other, order, is_shared):
        def start_other():
            self.other = in_thread(self.do_other, other, client if is_shared else service)
            self.other.add_done_callback(lambda _: self.ended.set())
            self.until_ready(other)

        with palisade.Client(ttl=HOUR, patience=PATIENCE) as service:
            client = palisade.Client(ttl=HOUR, patience=PATIENCE)
            probe = client.lock(self.key + "/probe", advisory=True).acquire()
            if order == "before":
                start_other()
            running = in_thread(client.once(self.key, slot="s").run, self.do_job, job, client)
            self.begun.wait()
            if order == "during":
                start_other()
            closed = in_thread(client.close)
            probe.lost.wait()
            client.get(self.key)
            if is_shared and other in STOPPED_FIRST:
                self.ended.wait()
            self.reached.set()
            wait([running, closed])
        wait([self.other])


class WithTasks(Scene):
    async def do_other(self, other, service):
        async def until_told(_=None):
            self.ready.set()
            await asyncio.Event().wait()

        if other == "leader":
            await service.lead(self.other_key, "v", until_told)
        elif other == "watch":
            async for _ in service.watch(self.other_key):
                self.ready.set()
        elif other == "worker":
            while True:
                async with service.lock(self.other_key, advisory=True):
                    self.ready.set()
                    await asyncio.sleep(PACE)
        else:
            await service.lock(self.other_key, advisory=True)(until_told)()

    async def do_job(self, run, job, client):
        """The close cancels the job between two steps, or inside one. Only a long job goes on after that."""
        step = client.lock(self.key + "/step", advisory=True)(asyncio.sleep)
        self.begun.set()
        if job == "long":
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            while True:
                await step(PACE)
        elif job == "skips_errors":
            with suppress(palisade.Error):
                await step(HOUR)
        elif job == "own_signal":
            await run.lost.wait()
        elif job == "follows_other":
            await asyncio.wait([await self.other])
        else:
            await asyncio.Event().wait()

    def play(self, *scene):
        asyncio.run(self.play_on_loop(*scene))

    async def play_on_loop(self, job, other, order, is_shared):
        async def start_other():
            self.other.set_result(asyncio.create_task(self.do_other(other, client if is_shared else service)))
            await asyncio.to_thread(self.until_ready, other)

        self.other = asyncio.Future()
        service, client = (palisade.aio.Client(ttl=HOUR, patience=PATIENCE) for _ in range(2))
        async with service, client:
            if order == "before":
                await start_other()
            running = asyncio.create_task(client.once(self.key, slot="s").run(self.do_job, job, client))
            await asyncio.to_thread(self.begun.wait)
            if order == "during":
                await start_other()
        for outcome in await asyncio.gather(running, await self.other, return_exceptions=True):
            assert outcome is None or isinstance(outcome, palisade.Error), outcome


def wrong_guess(job, other, order):
    """A shared client has to guess whether the work that it stops first is a part of the job."""
    wrong = {"blind": "runs twice", "skips_errors": "runs twice"}
    if order == "before" or other == "leader":
        wrong = {"follows_other": "falsely done"}
    return wrong.get(job) if other in STOPPED_FIRST else None


@mock.patch("palisade._closer.STOP_TIME", HOUR)
class Scenes(WithCluster, unittest.TestCase):
    def play(self, kind, is_shared, tolerated=lambda *_: None):
        for job in JOBS:
            with winding_up_after(2 * PACE if job == "long" else HOUR):
                results = {
                    scene: in_thread(kind(self.rival, "/".join((self.key, *scene))).result, *scene, is_shared)
                    for scene in itertools.product([job], OTHERS, ("before", "during"))
                }
                for scene, result in results.items():
                    self.assertIn(result.result(PATIENCE), ("right", tolerated(*scene)), scene)

    def test_a_shared_client_errs_only_about_the_threads_that_it_stops_first(self):
        self.play(WithThreads, is_shared=True, tolerated=wrong_guess)

    def test_a_client_for_jobs_records_every_thread_correctly(self):
        self.play(WithThreads, is_shared=False)

    def test_a_shared_client_records_every_task_correctly(self):
        self.play(WithTasks, is_shared=True)

    def test_a_client_for_jobs_records_every_task_correctly(self):
        self.play(WithTasks, is_shared=False)


@mock.patch("palisade._closer.STOP_TIME", HOUR)
class Waits(WithCluster, unittest.TestCase):
    def each_wait(self):
        """Yields a new client, the rival's hold, and a function that waits for its key and returns `lost`."""

        def enter(lock):
            with lock as held:
                return bool(held.lost)

        def plain(**options):
            return enter(client.lock(self.b, advisory=True, **options))

        def of_a_set():
            return enter(client.lock_all([self.a, self.b], advisory=True))

        def nested():
            return client.lock(self.a, advisory=True)(plain)()

        def reentering():
            with client.lock(self.a, advisory=True), client.lock_all([self.a, self.b], advisory=True, reentrant=True):
                return False

        def in_the_local_queue():
            return any(call.result(PATIENCE) for call in [in_thread(plain) for _ in range(4)])

        for way in (plain, of_a_set, nested, reentering, in_the_local_queue, lambda: plain(shared=True)):
            client = self.new_client()
            yield client, self.rival.lock(self.b, advisory=True).acquire(), way
            client.close()

    def close_beside(self, client, way):
        waiter = in_thread(way)
        until(lambda: self.claims(self.b)[1])
        client.close()
        return waiter

    def test_a_wait_goes_on_during_a_job_and_its_work_is_not_told_to_stop(self):
        def work(_, client, held, way):
            waiter = self.close_beside(client, way)
            held.release()
            self.assertFalse(waiter.result(PATIENCE))

        for slot, scene in enumerate(self.each_wait()):
            self.assertTrue(elsewhere(scene[0].once(self.key, slot=str(slot)).run, work, *scene))

    @winding_up_after(0)
    def test_a_wait_fails_in_time_for_the_job_to_stop_without_using_an_attempt(self):
        def work(_, client, way):
            self.assertRaises(palisade.Closed, self.close_beside(client, way).result, PATIENCE)

        for client, held, way in self.each_wait():
            self.assertRaises(palisade.NotRecorded, elsewhere, client.once(self.key, slot="s").run, work, client, way)
            held.release()

    def test_a_candidate_that_stops_before_the_close_has_its_thread_does_not_repeat_a_job(self):
        def spawn_late(*arguments):
            wait([leading], 5 * PACE)
            return spawn(*arguments)

        def work(_):
            nonlocal leading
            leading = in_thread(self.client.lead, self.a, "v", lambda leader: leads.set() or leader.lost.wait())
            leads.wait()
            with mock.patch("palisade._closer.spawn", spawn_late):
                self.client.close()
            # Both waits only give a faulty candidate time to return. A correct one returns after the job.
            wait([leading], 5 * PACE)

        leading, leads = None, threading.Event()
        self.assertTrue(self.client.once(self.key, slot="s").run(work))
        leading.result(PATIENCE)

    def test_a_campaign_ends_while_the_wait_for_a_pool_goes_on(self):
        def work(_):
            self.client.close()
            self.assertRaises(palisade.Closed, campaign.result, PATIENCE)
            place.release()
            self.assertTrue(waiter.result(PATIENCE).valid)

        self.rival.elect(self.a).acquire()
        place = self.rival.lock(self.b, advisory=True, of=1).acquire()
        campaign = in_thread(self.client.elect(self.a).acquire)
        waiter = in_thread(self.client.lock(self.b, advisory=True, of=1).acquire)
        until(lambda: self.claims(self.a)[1] and self.claims(self.b)[1])
        self.assertTrue(self.client.once(self.key, slot="s").run(work))
