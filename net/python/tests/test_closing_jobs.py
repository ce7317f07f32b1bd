"""What a close records for 5 kinds of job beside 5 kinds of other work, which begins before or during the job.

The slot is done exactly if the job has ended before the signal, and the job has then skipped no step.
"""

import asyncio
import itertools
import threading
import time
import unittest
from concurrent.futures import wait
from contextlib import AsyncExitStack, nullcontext, suppress
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, WithCluster, in_thread, until

JOBS = ("blind", "own_signal", "follows_other", "skips_errors", "raises_errors")
WITH_LOCKS = ("skips_errors", "raises_errors")
STEPS = 3
OTHERS = ("leader", "block", "watch", "waiter", "worker")
# Keeps the endless loops cheap. No result depends on this time.
PACE = 0.1


class Scene:
    """The other work sets `ready`, and `ended` when the close has reached it."""

    def __init__(self, rival, key, grace, job, other, order):
        self.rival, self.key, self.other_key = rival, key, key + "/other"
        self.options = {"ttl": HOUR, "patience": PATIENCE, "close_grace": grace}
        self.job, self.other, self.order = job, other, order
        self.ready, self.begun, self.ended = (threading.Event() for _ in range(3))
        self.steps = 0

    def until_ready(self):
        is_waiter = self.other == "waiter"
        until(lambda: self.rival.describe(self.other_key).waiting if is_waiter else self.ready.is_set())

    def errors(self):
        return suppress(palisade.Error) if self.job == "skips_errors" else nullcontext()

    def step(self, client):
        return self.job in WITH_LOCKS and client.lock(self.key + "/step", advisory=True)

    def wants_step(self, run):
        return not (run.lost if self.job == "own_signal" else self.job == "follows_other" and self.ended.is_set())

    def result(self):
        if self.other == "waiter":
            self.rival.lock(self.other_key, advisory=True).acquire()
        self.play()
        try:
            runs_again = self.rival.once(self.key, slot="s", tries=1).run(lambda _: None)
        except palisade.GivenUp:
            return "used an attempt"
        return "complete" if self.steps == STEPS else "incomplete", "runs again" if runs_again else "done"


class WithThreads(Scene):
    def do_other(self, client):
        def until_told(held):
            self.ready.set()
            held.lost.wait()
            self.ended.set()

        if self.other == "leader":
            client.lead(self.other_key, "v", until_told)
        elif self.other == "watch":
            for _ in client.watch(self.other_key):
                self.ready.set()
        elif self.other == "worker":
            while True:
                with client.lock(self.other_key, advisory=True):
                    self.ready.set()
                    time.sleep(PACE)
        else:
            with client.lock(self.other_key, advisory=True) as lock:
                until_told(lock)

    def do_job(self, run, client):
        self.begun.set()
        until(lambda: client._core().closing.is_set)
        if not self.options["close_grace"]:
            self.ended.wait()
        for _ in range(STEPS):
            with self.errors(), self.step(client) or nullcontext():
                self.steps += self.wants_step(run)

    def play(self):
        def start_other():
            calls.append(in_thread(self.do_other, client))
            calls[-1].add_done_callback(lambda _: self.ended.set())
            self.until_ready()

        client, calls = palisade.Client(**self.options), []
        if self.order == "before":
            start_other()
        calls.append(running := in_thread(client.once(self.key, slot="s").run, self.do_job, client))
        self.begun.wait()
        if self.order == "during":
            start_other()
        calls.append(in_thread(client.close))
        wait([running])
        end_grace(client)
        for call in calls:
            assert isinstance(call.exception(), (palisade.Error, type(None))), call


class WithTasks(Scene):
    async def do_other(self, client):
        async def until_told(_=None):
            self.ready.set()
            try:
                await asyncio.Event().wait()
            finally:
                self.ended.set()

        if self.other == "leader":
            await client.lead(self.other_key, "v", until_told)
        elif self.other == "watch":
            async for _ in client.watch(self.other_key):
                self.ready.set()
        elif self.other == "worker":
            while True:
                async with client.lock(self.other_key, advisory=True):
                    self.ready.set()
                    await asyncio.sleep(PACE)
        else:
            await client.lock(self.other_key, advisory=True)(until_told)()

    async def do_job(self, run, client):
        """The job ignores its cancellation, and so behaves as a thread does."""
        self.begun.set()
        while not (client._core().closing.is_set and (self.options["close_grace"] or self.ended.is_set())):
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(PACE)
        for _ in range(STEPS):
            with self.errors():
                async with self.step(client) or AsyncExitStack():
                    self.steps += self.wants_step(run)

    def play(self):
        asyncio.run(self.play_on_loop())

    async def play_on_loop(self):
        async def start_other():
            calls.append(asyncio.create_task(self.do_other(client)))
            calls[-1].add_done_callback(lambda _: self.ended.set())
            await asyncio.to_thread(self.until_ready)

        client, calls = palisade.aio.Client(**self.options), []
        if self.order == "before":
            await start_other()
        calls.append(running := asyncio.create_task(client.once(self.key, slot="s").run(self.do_job, client)))
        await asyncio.to_thread(self.begun.wait)
        if self.order == "during":
            await start_other()
        calls.append(asyncio.create_task(client.aclose()))
        await asyncio.wait([running])
        end_grace(client)
        for outcome in await asyncio.gather(*calls, return_exceptions=True):
            assert outcome in (None, True) or isinstance(outcome, palisade.Error), outcome


def end_grace(client):
    """Other work that waits for the signal would use the whole hour."""
    client._core().closer._signal()


@mock.patch("palisade._closer.STOP_TIME", HOUR)
class Scenes(WithCluster, unittest.TestCase):
    def play(self, grace, expected):
        for kind, job in itertools.product((WithThreads, WithTasks), JOBS):
            results = {
                scene: in_thread(kind(self.rival, "/".join((self.key, kind.__name__, *scene)), grace, *scene).result)
                for scene in itertools.product([job], OTHERS, ("before", "during"))
            }
            for scene, result in results.items():
                self.assertEqual(result.result(PATIENCE), expected(job), (kind, scene))

    def test_a_job_that_ends_during_the_grace_is_complete_and_done(self):
        self.play(HOUR, lambda _: ("complete", "done"))

    def test_a_job_that_ends_after_the_signal_runs_again_without_using_an_attempt(self):
        self.play(0, lambda job: ("complete" if job == "blind" else "incomplete", "runs again"))
