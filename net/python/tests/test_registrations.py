"""A registration belongs to the client: it outlasts sessions, and its key comes back."""

import asyncio
import gc
import itertools
import logging
import os
import queue
import subprocess
import threading
import unittest
from unittest import mock

import palisade
from palisade._io import BLOCKING, run

from .support import (
    HOUR,
    PATIENCE,
    Log,
    Server,
    WithCluster,
    events,
    granting,
    in_thread,
    lapse,
    operate,
    problem,
    renew,
    response,
    sessions,
    until,
)

PUT, DELETE, RELEASE = "/v1/keys/put", "/v1/keys/delete", "/v1/release"


def until_idle(registration):
    until(lambda: registration._claim()._worker.is_idle)


class Registrations(WithCluster, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.log = Log(self, self.key)

    def item(self):
        return self.rival.get_item(self.key)

    def until_moved(self, before):
        return until(lambda: (item := self.item()) and item.session_id != before.session_id and item)

    def test_a_second_instance_replaces_the_key_and_the_first_takes_it_back_when_it_is_free(self):
        with self.new_client(ttl=3).register(self.key, "first") as first:
            with self.rival.register(self.key, "second"):
                until(lambda: self.log.lines("replaced or deleted"))
                with self.assertRaises(palisade.Refused) as raised:
                    first.update("latest")
                self.assertEqual((raised.exception.code, raised.exception.in_doubt), ("owned_by_other", True))
                self.assertEqual((first.valid, self.item().value), (True, "second"))
            until(lambda: self.rival.get(self.key) == "latest")
            until(lambda: self.log.lines("again", logging.INFO))
        self.assertEqual((len(self.log.lines()), self.item()), (1, None))

    def test_a_displaced_key_comes_back_long_before_the_next_renewal(self):
        with self.client.register(self.key, "first"):
            for _ in range(3):
                with self.rival.register(self.key, "second"):
                    self.assertEqual(self.item().value, "second")
                until(lambda: self.rival.get(self.key) == "first")

    def test_only_some_registrations_of_a_client_watch_and_a_release_ends_its_watch(self):
        def watching():
            return [it for it in self.client._core().vacancies if not it.is_closed]

        registrations = [self.client.register(f"{self.key}/{number}", "v") for number in range(20)]
        self.assertEqual(len(watching()), 16)
        for registration in registrations:
            registration.release()
        self.assertEqual(watching(), [])
        with self.client.register(self.key, "v"):
            self.assertEqual(len(watching()), 1)

    def test_a_bare_call_registers_until_the_client_closes(self):
        self.client.register(self.key, "v")
        gc.collect()
        self.assertEqual(self.item().value, "v")
        self.client.close()
        self.assertIsNone(self.item())

    def test_a_block_continues_a_bare_registration_and_a_later_block_registers_again(self):
        registration = self.client.register(self.key, "v")
        before = self.item()
        with registration.acquire():
            self.assertEqual(self.item(), before)
        self.assertIsNone(self.item())
        with registration:
            self.assertEqual(self.item().value, "v")
        self.assertIsNone(self.item())

    def test_under_asyncio_a_bare_call_registers_and_can_be_used_at_any_later_time(self):
        async def block(registration):
            async with registration:
                self.assertEqual(self.item().value, "v")

        async def update(registration):
            await registration.update("new")
            self.assertEqual(self.item().value, "new")
            await registration.release()

        async def acquire(registration):
            await (await registration).release()

        async def main(client):
            for use, moment in itertools.product((block, update, acquire, lambda it: it.release()), range(3)):
                registration = client.register(self.key, "v")
                if moment:
                    await (asyncio.sleep(0) if moment == 1 else asyncio.to_thread(until, self.item))
                await use(registration)
                self.assertIsNone(self.item())
            client.register(self.key, "x" * 20_000)
            await asyncio.to_thread(until, lambda: self.log.lines("cannot register", logging.ERROR))

        self.run_with(main)

    def test_a_deleted_key_comes_back_each_time(self):
        with self.client.register(self.key, "old") as registration:
            registration.update("new")
            for times in (1, 2):
                self.rival.delete(self.key, if_revision=self.item().modified)
                until(lambda: self.rival.get(self.key) == "new")
                until_idle(registration)
                self.assertEqual([len(self.log.lines()), len(self.log.lines("again", logging.INFO))], [times] * 2)

    def test_the_key_moves_to_a_new_session_without_a_gap_after_a_lapse(self):
        lost = []
        with self.client.register(self.key, "old", on_lost=lost.append) as registration:
            registration.update("new")
            for _ in range(2):
                before = self.item()
                lapse(self.client)
                self.assertTrue(registration.valid and not registration.lost)
                after = self.until_moved(before)
                self.assertEqual((after.value, after.created), ("new", before.created))
                until_idle(registration)
        self.assertEqual((self.item(), lost), (None, []))

    def test_a_task_keeps_running_when_the_cluster_has_ended_the_session(self):
        async def main(client):
            async with client.register(self.key, "v") as registration:
                before, (session,) = self.item(), sessions(client)
                run(self.rival._core().read(BLOCKING, "/v1/sessions/close", {"session": session.handle}))
                await asyncio.to_thread(renew, client)
                await asyncio.to_thread(self.until_moved, before)
                await registration.update("new")
                self.assertEqual(self.item().value, "new")
            self.assertIsNone(self.item())

        self.run_with(main)

    def test_an_eviction_or_a_report_of_death_is_a_loss(self):
        def report_dead(session):
            command = [os.environ.get("PALISADE_BIN", "palisade"), "report-dead", "--session", session]
            subprocess.run([*command, "--evidence", "a test"], check=True, capture_output=True, timeout=PATIENCE)

        for end, why in ((lambda session: operate("evict", session), "evicted"), (report_dead, "reported dead")):
            lost = queue.SimpleQueue()
            registration = self.client.register(self.key, "v", on_lost=lost.put).acquire()
            end(self.item().session_id)
            self.assertRaisesRegex(palisade.LockLost, why, registration.update, "new")
            self.assertEqual((lost.get(timeout=PATIENCE), registration.valid), (registration, False))
            self.assertRaisesRegex(palisade.LockLost, why, registration.release)
            until_idle(registration)
            self.assertIsNone(self.item())

    def test_an_eviction_is_a_loss_also_in_a_session_that_never_had_the_key(self):
        registration = self.client.register(self.key, "first").acquire()
        with self.rival.register(self.key, "second"):
            lapse(self.client)
            self.assertRaises(palisade.Refused, registration.update, "new")
            operate("evict", sessions(self.client)[0].handle.partition(".")[0])
            renew(self.client)
            self.assertTrue(registration.lost)

    def test_a_release_leaves_the_key_of_another_instance_alone(self):
        for is_told in (False, True):
            first = self.client.register(self.key, "first").acquire()
            with self.rival.register(self.key, "second"):
                if is_told:
                    renew(self.client)
                first.release()
                self.assertEqual(self.item().value, "second")
            until_idle(first)
            self.assertIsNone(self.item())

    def test_a_lasting_key_is_neither_replaced_nor_deleted(self):
        # With a watch, the key would be back before the lasting key is set.
        with mock.patch("palisade._vacancy.WATCHES_MAX", 0), self.client.register(self.key, "v") as registration:
            self.rival.delete(self.key, if_revision=self.item().modified)
            self.rival.set(self.key, "lasting")
            self.assertRaises(palisade.Refused, registration.update, "new")
        self.assertEqual([session.tickets for session in sessions(self.client)], [set()])
        self.assertRaises(palisade.Refused, self.client.register, self.key, "v")
        self.assertEqual(self.item().value, "lasting")

    def test_an_invalid_value_is_refused_and_forgotten(self):
        self.client.write(ephemeral={self.key: "written"})
        self.assertRaises(palisade.Refused, self.client.register, self.key, "x" * 20_000)
        until(lambda: not any(session.tickets for session in sessions(self.client)))
        self.assertEqual(self.item().value, "written")
        with self.client.register(self.key, "v") as registration:
            self.assertRaises(palisade.Refused, registration.update, "x" * 20_000)
            before = self.item()
            lapse(self.client)
            self.assertEqual(self.until_moved(before).value, "v")

    def test_one_client_registers_a_key_only_once_at_a_time(self):
        (shared := self.client.register(self.key, "second")).release()
        for _ in range(20):
            first = self.client.register(self.key, "first").acquire()
            self.assertRaisesRegex(palisade.Busy, "already registered", shared.acquire, raise_if_busy=True)
            self.assertRaisesRegex(palisade.Busy, "already registered", self.client.register, self.key, "third")
            self.assertEqual(self.item().value, "first")
            # Its deletion goes on in the background.
            first._claim().abandon()
            with shared:
                until(lambda: all(session.sweeper.is_idle for session in sessions(self.client)))
                self.assertEqual(self.item().value, "second")


class Requests(unittest.TestCase):
    """What is sent, against a proxy whose answers to puts the test chooses."""

    def setUp(self):
        self.calls, self.lost, self.log = [], [], Log(self, "'k'")
        self.on_put, self.on_watch = lambda body: response({}), events()
        self.client = palisade.Client(Server(self, self.answer).url, ttl=HOUR, patience=PATIENCE)
        self.addCleanup(self.client._core.release_and_close)

    def answer(self, path, body):
        self.calls.append((path, body))
        if path == "/v1/sessions/renew":
            return response({"lost_tickets": self.lost})
        if path == "/v1/watch":
            return self.on_watch
        return self.on_put(body) if path == PUT else granting(path, body)

    def sent(self, wanted):
        return [body for path, body in self.calls if path == wanted]

    def report(self, *puts):
        self.lost = [put["ticket"] for put in puts]
        renew(self.client)
        self.lost = []

    def until_released(self, put):
        until(lambda: put["ticket"] in [body["ticket"] for body in self.sent(RELEASE)])

    def test_only_the_first_put_replaces_and_each_registration_has_its_own_number(self):
        answers = [problem(409, "ticket_finished")]
        self.on_put = lambda body: answers.pop() if answers else response({})
        for _ in range(2):
            with self.client.register("k", "v") as registration:
                registration.update("new")
        puts = self.sent(PUT)
        self.assertEqual([put.get("replace") for put in puts], [True, True, None, True, None])
        first, *_, last = numbers = [int(put["registration"]) for put in puts]
        self.assertEqual(numbers, [first] * 3 + [last] * 2)
        self.assertTrue(first != last and 0 < first < 2**63)

    def test_a_watch_that_lags_or_fails_causes_no_put_and_no_warning(self):
        everything = Log(self, "")
        listing = events(("listing", "", {}), ("listed", "1", {}))
        for reply in (listing, problem(403, "not_allowed"), response("not found", 404)):
            self.calls.clear()
            self.on_watch = reply
            with self.client.register("k", "v") as registration:
                watch = registration._claim()._vacancy
                until(lambda it=watch: it.is_closed or self.sent("/v1/sessions/renew") or self.sent("/v1/watch")[1:])
                until_idle(registration)
            self.assertEqual((len(self.sent(PUT)), everything.lines()), (1, []))

    def test_any_refusal_fails_the_first_put(self):
        self.on_put = lambda body: problem(409, "owned_by_other")
        self.assertRaises(palisade.Refused, self.client.register, "k", "v")
        self.assertEqual(len(self.sent(PUT)), 1)

    def test_a_lost_ticket_that_is_not_current_is_only_released(self):
        with self.client.register("k", "v") as registration:
            registration.update("new")
            self.report(first := self.sent(PUT)[0])
            self.until_released(first)
            until_idle(registration)
            self.assertEqual((len(self.sent(PUT)), self.sent(DELETE), self.log.lines()), (2, [], []))

    def test_a_put_whose_loss_overtakes_its_answer_is_repeated(self):
        def overtaken(body):
            if len(self.sent(PUT)) in (1, 3):
                self.report(body)
            return response({})

        self.on_put = overtaken
        with self.client.register("k", "v") as registration:
            until(lambda: len(self.sent(PUT)) == 2)
            registration.update("new")
            until_idle(registration)
            self.assertEqual([put["value"] for put in self.sent(PUT)], ["v", "v", "new", "new"])
            self.until_released(self.sent(PUT)[2])
            self.assertEqual(self.sent(DELETE), [])

    def test_a_refused_put_waits_for_the_time_of_a_renewal_or_an_update(self):
        with self.client.register("k", "v") as registration:
            self.on_put = lambda body: problem(409, "limit_reached")
            with mock.patch.object(BLOCKING, "wait", wraps=BLOCKING.wait) as wait:
                self.report(self.sent(PUT)[0])
                claim = registration._claim()
                pause = until(lambda: [call for call in wait.call_args_list if call.args[0] is claim._wake])[0]
            self.assertAlmostEqual(pause.args[1] - claim.began_at, HOUR / 3, delta=PATIENCE)
            self.on_put = lambda body: response({})
            registration.update("new")
            self.assertEqual([put["value"] for put in self.sent(PUT)], ["v", "v", "new"])

    def test_updates_do_not_pile_up_while_the_key_is_taken(self):
        with self.client.register("k", "v") as registration:
            self.on_put = lambda body: problem(409, "owned_by_other")
            for value in "abcde":
                self.assertRaises(palisade.Refused, registration.update, value)
            self.assertLessEqual(len(registration._claim()._worker._chores), 1)

    def test_a_refused_permission_is_a_loss(self):
        with self.assertRaises(palisade.LockLost), self.client.register("k", "v") as registration:
            self.on_put = lambda body: problem(403, "not_allowed")
            lapse(self.client)
            self.assertTrue(registration.lost.wait(PATIENCE))

    def test_updates_that_fail_in_an_outage_are_put_in_order_afterwards(self):
        is_up = threading.Event()
        with self.client.register("k", "v") as registration:
            self.on_put = lambda body: is_up.wait(PATIENCE) and response({})
            with mock.patch("palisade._registration.ANSWER_TIME", 0), mock.patch("palisade._core.Core.patience", int):
                for value in "abc":
                    with self.assertRaises(palisade.Unavailable) as raised:
                        registration.update(value)
                    self.assertTrue(raised.exception.in_doubt)
                    until(lambda: len(self.sent(PUT)) > 1)
            is_up.set()
            until_idle(registration)
        self.assertEqual(list({put["ticket"]: put["value"] for put in self.sent(PUT)}.values()), ["v", "a", "c"])

    def test_a_release_cancels_the_put_in_flight_before_it_deletes_and_no_put_follows(self):
        is_up = threading.Event()
        registration = self.client.register("k", "v").acquire()
        self.on_put = lambda body: is_up.wait(PATIENCE) and problem(409, "ticket_finished")
        update = in_thread(registration.update, "new")
        ticket = until(lambda: self.sent(PUT)[1:])[0]["ticket"]
        registration.release()
        order = [(path, body.get("ticket")) for path, body in self.calls]
        self.assertLess(order.index((RELEASE, ticket)), order.index((DELETE, self.sent(DELETE)[0]["ticket"])))
        is_up.set()
        self.assertRaises(palisade.LockLost, update.result, PATIENCE)
        until_idle(registration)
        self.assertEqual(self.sent(PUT)[-1]["ticket"], ticket)

    def test_a_release_while_the_new_session_opens_deletes_in_the_old_one_and_no_put_follows(self):
        def opening(path, body):
            if path == "/v1/sessions/open" and self.sent(PUT):
                is_opening.set()
                is_up.wait(PATIENCE)
            return self.answer(path, body)

        is_opening, is_up = threading.Event(), threading.Event()
        with palisade.Client(Server(self, opening).url, ttl=HOUR) as client:
            with client.register("k", "v") as registration:
                lapse(client)
                is_opening.wait(PATIENCE)
            is_up.set()
            until_idle(registration)
            (put,), (deletion,) = self.sent(PUT), until(lambda: self.sent(DELETE))
            self.assertEqual(deletion["session"], put["session"])
