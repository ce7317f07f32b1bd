"""A candidate that campaigns again and again, and those who observe it."""

import asyncio
import queue
import threading
import unittest
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, Server, WithCluster, elsewhere, granting, in_thread, problem, until


class Lead(WithCluster, unittest.TestCase):
    def test_it_campaigns_again_after_a_loss_and_a_resignation_until_the_work_fails(self):
        def work(leadership):
            steps.append(leadership.epoch)
            if len(steps) == 1:
                self.force(leadership)
                leadership.set_note("too late")
            if len(steps) == 4:
                raise ZeroDivisionError

        steps = []
        with self.assertRaises(ZeroDivisionError):
            self.client.lead(self.key, "v", work, on_lost=lambda leadership: steps.append(-leadership.epoch))
        first, loss, second, third = steps
        self.assertTrue(-loss == first < second < third, steps)
        self.until_claims(0, 0)

    def test_the_loss_of_another_lock_is_an_error_of_the_work(self):
        def work(_):
            self.client.set(self.a, "v", if_held=f"{self.b}@1/1")

        self.assertRaises(palisade.LockLost, self.client.lead, self.key, "v", work)

    def test_another_lease_that_runs_out_is_an_outage_only_for_the_term_at_that_time(self):
        def work(leadership):
            terms.append(leadership.epoch)
            if len(terms) == 1:
                cut_off.once("job", slot="s").run(lambda run: run.lost.wait())
            if len(terms) == 2:
                with cut_off.lock_all(["a", "b"], advisory=True) as locks:
                    locks.lost.wait()
            if len(terms) == 3:
                lock.acquire().lost.wait()
            lock.set_note("too late")

        def answer(path, body):
            path = path.replace("/v1/jobs/once", "/v1/locks/acquire")
            return None if path == "/v1/sessions/renew" else granting(path, body)

        cut_off = self.new_client(Server(self, answer).url, ttl=1)
        terms, lock = [], cut_off.lock("k", advisory=True)
        with mock.patch("palisade._candidate.PAUSE", 0.01):
            self.assertRaises(palisade.LockLost, self.client.lead, self.key, "v", work)
        self.assertEqual(len(terms), 4)

    def test_a_refusal_ends_it(self):
        with self.lock(self.rival):
            self.assertRaises(palisade.Refused, self.client.lead, self.key, "v", self.fail)

    def test_a_close_ends_the_leader_and_the_candidate(self):
        def lead(client, value):
            return in_thread(
                lambda: client.lead(
                    self.key, value, lambda leadership: leadership.lost.wait(), on_leader=seen[value].put
                )
            )

        def until_seen(by, value):
            while not ((leader := seen[by].get(timeout=PATIENCE)) and leader.value == value):
                pass

        seen, third = {value: queue.Queue() for value in "abc"}, self.new_client()
        first = lead(self.client, "a")
        until_seen("a", "a")
        second, last = lead(self.new_client(), "b"), lead(third, "c")
        self.until_claims(1, 2)
        third.close()
        last.result(PATIENCE)
        self.client.close()
        first.result(PATIENCE)
        until_seen("b", "b")
        self.assertFalse(second.done())
        self.assertRaises(palisade.Closed, third.lead, self.key, "c", self.fail)

    def test_a_close_from_inside_the_work_keeps_the_leadership_until_the_work_returns(self):
        def work(leadership):
            self.client.close()
            self.assertEqual((leadership.lost.is_set(), self.claims()), (True, (1, 0)))

        async def main(client):
            await client.lead(self.key, "v", lambda _: asyncio.gather(client.aclose()))

        with mock.patch("palisade._closer.STOP_TIME", HOUR):
            elsewhere(self.client.lead, self.key, "v", work)
            self.run_with(main)
        self.until_claims(0, 0)

    def test_a_leader_that_closes_its_client_and_exits_leaves_nothing_held(self):
        source = """
            import sys, palisade
            client = palisade.Client(ttl=3600)
            client.lock(KEY + "/other", advisory=True).acquire()
            client.lead(KEY, "v", lambda _: sys.exit(client.close()))
        """
        self.output(self.script(source))
        until(lambda: self.claims() == self.claims(self.key + "/other") == (0, 0))

    def test_a_close_ends_the_waits_of_the_work(self):
        with self.lock(self.rival), mock.patch("palisade._closer.STOP_TIME", HOUR):
            leading = in_thread(self.client.lead, self.a, "v", lambda _: self.lock().acquire())
            self.until_claims(1, 1)
            elsewhere(self.client.close)
            leading.result(PATIENCE)

    def test_an_outage_that_the_work_has_wrapped_does_not_end_it(self):
        def work(leadership):
            epochs.add(leadership.epoch)
            raise KeyError(len(epochs)) from (palisade.Unavailable() if len(epochs) == 1 else None)

        epochs = set()
        with mock.patch("palisade._candidate.PAUSE", 0.01):
            self.assertRaisesRegex(KeyError, "2", self.client.lead, self.key, "v", work)

    def test_it_waits_for_a_cluster_that_has_never_answered(self):
        def answer(path, body):
            if not is_up.is_set():
                return None
            if path == "/v1/elections/campaign":
                return granting("/v1/locks/acquire", body)
            return granting(path, body)

        is_up = threading.Event()
        client = self.new_client(Server(self, answer).url, patience=0)
        with mock.patch("palisade._candidate.PAUSE", 0.01), self.assertLogs("palisade", "INFO") as logged:
            leading = in_thread(client.lead, self.key, "v", lambda _: client.close())
            until(lambda: sum("cannot campaign" in line for line in logged.output) > 1)
            is_up.set()
            leading.result(PATIENCE)
        self.assertEqual(sum(line.startswith("WARNING") for line in logged.output), 1)

    def test_a_refused_watch_ends_it_before_it_campaigns(self):
        server = Server(self, lambda *_: problem(403, "not_allowed"))
        lead = self.new_client(server.url).lead
        self.assertRaises(palisade.NotAllowed, lead, self.key, "v", self.fail, on_leader=self.fail)

    def test_a_loss_cancels_the_work_of_a_task_and_a_cancellation_resigns(self):
        async def main(client):
            async def work(leadership):
                epochs.append(leadership.epoch)
                await steps.put(len(epochs))
                if len(epochs) == 1:
                    self.force(leadership)
                try:
                    await asyncio.Event().wait()
                finally:
                    await asyncio.sleep(0)
                    await steps.put("stopped")

            async def on_leader(leader):
                await leaders.put(leader and leader.epoch)
                raise ZeroDivisionError

            epochs, steps, leaders, tasks = [], asyncio.Queue(), asyncio.Queue(), asyncio.all_tasks()
            leading = asyncio.create_task(
                client.lead(self.key, "v", work, on_lost=lambda _: steps.put("lost"), on_leader=on_leader)
            )
            self.assertEqual([await steps.get() for _ in range(4)], [1, "stopped", "lost", 2])
            self.assertLess(*epochs)
            while await leaders.get() != epochs[1]:
                pass
            leading.cancel()
            await asyncio.wait(asyncio.all_tasks() - tasks)
            self.assertEqual((leading.cancelled(), await steps.get(), steps.empty()), (True, "stopped", True))
            await asyncio.to_thread(self.until_claims, 0, 0)

        self.run_with(main, ttl=3)


class Observe(WithCluster, unittest.TestCase):
    def test_it_gives_the_present_leader_and_then_each_change_once(self):
        with self.client.observe(self.key) as leaders:
            self.assertIsNone(next(leaders))
            with self.rival.elect(self.key, "a") as leadership:
                self.assertEqual(next(leaders), self.client.leader(self.key))
                leadership.proclaim("a")
                leadership.set_note("not a change of the leader")
                leadership.proclaim("b")
                self.assertEqual(next(leaders)[:2], ("b", "rival"))
                successor = in_thread(self.client.elect(self.key, "c").acquire)
                self.until_claims(1, 1)
            # Nobody leads while the turn is only an offer.
            self.assertEqual((next(leaders) or next(leaders)).value, "c")
            successor.result(PATIENCE).release()
            self.assertIsNone(next(leaders))
        self.assertEqual(list(leaders), [])

    def test_no_leader_does_not_end_the_iteration_of_a_task(self):
        async def main(client):
            async with client.observe(self.key) as leaders:
                async for leader in leaders:
                    if leader:
                        return leader.value
                    await client.elect(self.key, "v").acquire()
            return None

        self.assertEqual(self.run_with(main), "v")
