"""`share` holds the places that the cluster assigns, and runs the work for each."""

import asyncio
import os
import queue
import subprocess
import threading
import unittest
from unittest import mock

import palisade

from .support import (
    HOUR,
    PATIENCE,
    Log,
    Server,
    WithCluster,
    granting,
    in_thread,
    lapse,
    operate,
    problem,
    response,
    sessions,
    until,
)

ACQUIRE, SHARE, RELEASE = "/v1/locks/acquire", "/v1/pools/share", "/v1/release"


class Work:
    """Records which places are running, and saves a note when it is told to stop."""

    def __init__(self):
        self.running, self.started = {}, []
        self.may_return = threading.Event()
        self.may_return.set()

    def __call__(self, place):
        self.running[place.place] = place
        self.started.append((place.place, place.note))
        try:
            place.lost.wait()
            self.may_return.wait(PATIENCE)
            place.set_note(place.fence)
        finally:
            del self.running[place.place]

    def until(self, count):
        until(lambda: len(self.running) == count)
        return list(self.running.values())


class Sharing(WithCluster, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.log = Log(self, self.key)
        # A member settles after a TTL.
        self.client = self.new_client(ttl=3)

    def share(self, work, of=2, client=None, **options):
        return in_thread(lambda: (client or self.client).share(self.key, of, work, advisory=True, **options))

    def test_places_move_with_their_notes_when_a_member_joins_and_leaves(self):
        first, second, other, takeovers = Work(), Work(), self.new_client(ttl=3), []
        self.share(first, 4)
        fences = {place.place: place.fence for place in first.until(4)}
        sharing = self.share(second, 4, other, fence_at=lambda fence, _: takeovers.append(fence))
        moved = {place.place: place.fence for place in second.until(2)}
        self.assertCountEqual(second.started, [(place, fences[place]) for place in moved])
        self.assertCountEqual(takeovers, moved.values())
        self.assertCountEqual([*first.running, *moved], range(4))
        other.close()
        self.assertIsNone(sharing.result(PATIENCE))
        first.until(4)
        self.assertCountEqual(first.started[4:], moved.items())
        self.assertEqual(self.log.lines(), [])

    def test_a_member_follows_a_resize_up_to_its_ceiling(self):
        self.share(work := Work(), 1, max_places=70)
        work.until(1)
        command = [os.environ.get("PALISADE_BIN", "palisade"), "pool", "resize", self.key, "72"]
        subprocess.run(command, check=True, capture_output=True, timeout=PATIENCE)
        self.assertEqual(work.until(70)[-1].pool_size, 72)
        self.assertEqual(len(self.log.lines("no member may take 2")), 1)
        self.assertEqual(len(self.log.lines()), 1)

    def test_a_member_joins_again_after_a_lapse(self):
        self.share(work := Work())
        old = work.until(2)
        lapse(self.client)
        until(lambda: len(work.started) == 4)
        self.assertEqual([place.valid for place in old + work.until(2)], [False, False, True, True])

    def test_an_eviction_ends_the_call_after_the_work(self):
        sharing = self.share(work := Work())
        work.until(2)
        operate("evict", sessions(self.client)[0].handle.partition(".")[0])
        self.assertRaisesRegex(palisade.LockLost, "evicted", sharing.result, PATIENCE)
        self.assertEqual(work.running, {})

    def test_bad_arguments_end_the_call(self):
        for options in ({"of": 0}, {"of": None}, {"max_places": 0}):
            self.assertRaises(palisade.Refused, self.share(Work(), **options).result, PATIENCE)
        self.lock(of=2).acquire().release()
        self.assertEqual(self.share(Work(), 3).exception(PATIENCE).problem["cause"], "not_admitted")
        self.assertRaises(ValueError, self.share(Work(), stop_timeout=0).result, PATIENCE)
        self.assertRaises(TypeError, self.share(asyncio.sleep).result, PATIENCE)
        self.client.close()
        self.assertRaises(palisade.Closed, self.share(Work()).result, PATIENCE)

    def test_a_cancelled_call_lets_its_tasks_save_notes_and_can_be_repeated(self):
        async def main(client):
            notes = asyncio.Queue()

            async def work(place):
                notes.put_nowait(place.note)
                try:
                    await asyncio.Event().wait()
                finally:
                    await place.set_note(f"{place.note} {place.lost.is_set()}")

            for expected in (None, "None True"):
                sharing = asyncio.create_task(client.share(self.key, 2, work, advisory=True))
                self.assertEqual([await notes.get(), await notes.get()], [expected] * 2)
                if expected:
                    await client.aclose()
                else:
                    sharing.cancel()
                await asyncio.wait([sharing])
                self.assertEqual(
                    (sharing.cancelled() or sharing.result(), self.claims()), (not expected or None, (0, 0))
                )

        self.run_with(main, ttl=3)
        self.assertEqual(self.log.lines(), [])


class Requests(unittest.TestCase):
    """What is sent, against a proxy whose shares the test chooses."""

    def setUp(self):
        self.calls, self.log, self.work = [], Log(self, "'k'"), Work()
        self.told = {"take": 2, "free": 9, "give_back": [], "of": 9, "unassigned": 0, "next_ms": 5}
        self.answers = {"join": [], "place": [], "ask": []}
        self.client = palisade.Client(Server(self, self.answer).url, ttl=HOUR, patience=PATIENCE, close_grace=HOUR)
        self.addCleanup(self.client._core.release_and_close)
        self.addCleanup(self.work.may_return.set)

    def answer(self, path, body):
        kind = {ACQUIRE: "join" if "member" in body else "place" if "of" in body else path, SHARE: "ask"}.get(
            path, path
        )
        self.calls.append((kind, body))
        if self.answers.get(kind):
            return self.answers[kind].pop()
        if kind == "place":
            ticket = body["ticket"]
            grant = {"key": f"k#{ticket}", "place": ticket, "fence": f"k#{ticket}@1/1", "epoch": "1"}
            return response({"state": "granted", "ticket": ticket, **grant})
        return response(self.told) if kind == "ask" else granting(path, body)

    def sent(self, wanted):
        return [body for kind, body in self.calls if kind == wanted]

    def released(self):
        """A close and the member's thread can both send the release of the membership."""
        return list(dict.fromkeys(body["ticket"] for body in self.sent(RELEASE)))

    def until_asked_again(self):
        count = len(self.sent("ask"))
        until(lambda: len(self.sent("ask")) > count + 2)

    def share(self, work=None, **options):
        return in_thread(lambda: self.client.share("k", 3, work or self.work, advisory=True, **options))

    def test_a_member_asks_only_for_free_places_and_never_waits(self):
        self.told["free"], self.answers["place"] = 0, [problem(409, "held")]
        self.share()
        self.until_asked_again()
        self.assertEqual(self.sent("place"), [])
        self.told["free"] = 9
        self.work.until(2)
        self.until_asked_again()
        self.assertEqual([(body["of"], body.get("wait_ms")) for body in self.sent("place")], [(9, None)] * 3)
        self.assertEqual(self.log.lines(), [])

    def test_a_stopping_place_stays_held_and_counts_until_its_work_returns(self):
        self.work.may_return.clear()
        self.share(stop_timeout=HOUR)
        place, _ = self.work.until(2)
        self.told["give_back"] = [place.place]
        self.assertTrue(place.lost.wait(PATIENCE))
        self.until_asked_again()
        self.assertEqual((len(self.sent("place")), self.released()), (2, []))
        self.work.may_return.set()
        until(lambda: len(self.sent("place")) == 3)
        self.assertEqual((self.released(), self.log.lines()), ([place.place], []))

    def test_the_stop_timeout_releases_a_place_under_its_work(self):
        self.work.may_return.clear()
        self.share(stop_timeout=0.3)
        late, other = self.work.until(2)
        self.told["give_back"] = [late.place]
        self.work.until(3)
        until(self.released)
        self.assertRaisesRegex(palisade.LockLost, "stop_timeout", late.set_note, "late")
        self.assertEqual([(body["ticket"], body["overheld"]) for body in self.sent(RELEASE)], [(late.place, True)])
        self.assertTrue(other.valid)

    def test_work_that_ends_on_its_own_frees_only_its_place_which_rests(self):
        endings = queue.SimpleQueue()

        def work(place):
            return endings.get(timeout=PATIENCE)()

        self.told["take"] = 3
        self.share(work)
        with mock.patch("palisade._member.REST", HOUR):
            for count, (ending, words) in enumerate(((int, "has returned"), (lambda: 1 / 0, "failed")), 1):
                endings.put(ending)
                (line,) = until(lambda words=words: self.log.lines(words))
                self.until_asked_again()
                self.assertIn(f"place {until(self.released)[-1]} ", line)
                self.assertEqual((len(self.released()), len(self.sent("place"))), (count, 3))
        with mock.patch("palisade._member.REST", 0):
            endings.put(int)
            until(lambda: len(self.sent("place")) == 4)
        endings.put(int)

    def test_a_close_ends_the_membership_and_signals_during_the_grace_but_frees_no_running_place(self):
        self.work.may_return.clear()
        sharing = self.share()
        places = self.work.until(2)
        with self.client.lock("other", advisory=True) as lock:
            closing = in_thread(self.client.close)
            self.assertTrue(all(place.lost.wait(PATIENCE) for place in places))
            self.assertEqual(until(self.released), [self.sent("join")[0]["ticket"]])
            self.assertTrue(lock.valid and not sharing.done())
            self.work.may_return.set()
            until(lambda: len(self.released()) == 3)
        self.assertEqual((sharing.result(PATIENCE), closing.result(PATIENCE)), (None, None))
        self.assertEqual((len(self.sent("/v1/notes/set")), self.log.lines()), (2, []))

    def test_a_released_membership_is_joined_again_with_the_smaller_size(self):
        self.share(max_places=7)
        places = self.work.until(2)
        for joins, size in ((2, 2), (3, 9)):
            self.told["of"] = size
            self.until_asked_again()
            self.answers["ask"].append(problem(409, "ticket_finished"))
            until(lambda joins=joins: len(self.sent("join")) == joins)
        self.until_asked_again()
        self.assertEqual([(body["of"], body["max_places"]) for body in self.sent("join")], [(3, 7), (2, 7), (3, 7)])
        self.assertEqual((all(place.valid for place in places), len(self.sent("place"))), (True, 2))

    def test_a_limit_is_logged_once_and_a_refused_permission_ends_the_call(self):
        self.answers["place"] = [problem(409, "limit_reached")] * 5
        sharing = self.share()
        self.work.until(2)
        self.assertEqual(len(self.log.lines()), 1)
        self.answers["place"].append(problem(403, "not_allowed"))
        self.told["take"] = 3
        self.assertRaises(palisade.NotAllowed, sharing.result, PATIENCE)
        until(lambda: len(self.released()) >= 3)
        self.assertEqual((self.work.running, len(self.sent("/v1/notes/set"))), ({}, 2))

    def test_only_a_takeover_that_cannot_succeed_ends_the_call(self):
        failures = [KeyError("not prepared"), None, OSError("down")]

        def take_over(fence, cluster):
            if failure := failures.pop():
                raise failure

        def work(place):
            raise KeyError("bad record")

        self.told["take"] = 1
        with mock.patch("palisade._member.REST", 0):
            self.assertRaisesRegex(KeyError, "not prepared", self.share(work, fence_at=take_over).result, PATIENCE)
        self.assertEqual((len(self.log.lines("failed")), len(self.released())), (2, 4))

    def test_unassigned_places_are_logged_each_time_that_they_appear(self):
        self.share()
        for count in (1, 2, 0, 3):
            self.told["unassigned"] = count
            self.until_asked_again()
        self.assertEqual([line.split()[4] for line in self.log.lines()], ["1", "3"])
