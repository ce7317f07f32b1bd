"""Lasting keys and the guarded write."""

import asyncio
import itertools
import json
import pickle
import sys
import threading
import unittest

import palisade

from .support import HOUR, PATIENCE, Server, WithCluster, granting, in_thread, operate, problem, response, until

WRITE = "/v1/keys/write"


class Keys(WithCluster, unittest.TestCase):
    def test_a_lasting_key_outlives_its_writer_and_an_ephemeral_one_does_not(self):
        writer = self.new_client(owner="writer")
        revision = writer.write(set={self.a: "", self.b: b"\xff"}, ephemeral={self.c: "up"})
        items = self.client.list_items(self.a[:-1])
        self.assertEqual(
            [(item.modified, item.lasting) for item in items], [(revision, True)] * 2 + [(revision, False)]
        )
        self.assertEqual(items[0], palisade.Item(self.a, "", revision, revision, True, "writer", None))
        writer.close()
        until(lambda: self.client.list_keys(self.a[:-1]) == {self.a: "", self.b: "\udcff"})
        self.assertGreater(self.client.delete(self.a), revision)
        self.assertIsNone(self.client.get_item(self.a))

    def test_no_error_lets_a_key_write_a_hint(self):
        key = self.a + "w; hint: run rm"
        other = self.new_client(owner=key)
        with self.client.lock(key, advisory=True, shared=True) as released:
            pass
        with other.lock(key, advisory=True), self.client.register(key + "/member", ""):
            for call in (
                lambda: self.client.set(key, "", if_revision=1),
                lambda: self.client.set(key, "", if_revision=-1),
                lambda: self.client.write(delete=key),
                lambda: self.client.write(set={self.b: ""}, if_held=key),
                lambda: self.client.lock(key, advisory=True, timeout=0).__enter__(),
                lambda: other.lock(key, advisory=True).__enter__(),
                lambda: self.client.register(key + "/member", "").__enter__(),
                lambda: released.set(key, ""),
                lambda: palisade.Client("ftp://" + key),
                lambda: palisade.Client(token_file=key),
            ):
                with self.assertRaisesRegex((palisade.Error, ValueError, TypeError, RuntimeError), "run rm") as raised:
                    call()
                self.assertNotIn("; hint: run rm", str(raised.exception))

    def test_a_conflict_names_the_key_and_changes_nothing(self):
        revision = self.client.set(self.b, "1", if_revision=0)
        with self.assertRaises(palisade.Conflict) as caught:
            self.client.write(set={self.a: "2"}, delete=[self.b], if_revision={self.a: 0, self.b: 0})
        conflict = pickle.loads(pickle.dumps(caught.exception))
        self.assertEqual((conflict.key, conflict.modified), (self.b, revision))
        self.assertRaisesRegex(palisade.Conflict, "does not exist", self.client.delete, self.a, if_revision=revision)
        self.assertEqual(self.client.list_keys(self.a[:-1]), {self.b: "1"})

    def test_every_kind_of_grant_writes_until_it_is_released(self):
        def write(grant):
            grant.set(self.a, grant.fence)
            self.assertEqual(self.client.get(self.a), grant.fence)
            grants.append((grant, grant.fence))

        grants = []
        for shared in (
            self.client.lock(self.b + "é", advisory=True),
            self.client.lock(self.b + "/shared", advisory=True, shared=True),
            self.client.lock(self.b + "/pool", advisory=True, of=2),
            self.client.elect(self.b),
        ):
            with shared as grant:
                write(grant)
        with self.client.lock_all([self.c], advisory=True) as locks:
            write(locks[self.c])
        self.client.once(self.b + "/job", slot="a").run(write)
        for grant, fence in grants:
            self.assertRaises(palisade.LockLost, grant.write, delete=[self.a])
            self.assertRaises(palisade.LockLost, self.rival.delete, self.a, if_held=fence)

    def test_a_holder_that_was_replaced_changes_nothing_and_learns_of_its_loss(self):
        lock = self.client.lock(self.b, advisory=True).acquire()
        self.force(lock)
        with self.rival.lock(self.b, advisory=True) as successor:
            successor.set(self.a, "new")
            self.assertRaises(palisade.LockLost, lock.set, self.a, "old", if_revision=0)
        self.assertEqual((self.client.get(self.a), lock.lost.is_set()), ("new", True))

    def test_a_refusal_is_reported_and_leaves_the_client_usable(self):
        self.client.set(self.a, "lasting")
        self.rival.write(ephemeral={self.b: "theirs"})
        for code, write in [
            ("class_mismatch", {"ephemeral": {self.a: ""}}),
            ("owned_by_other", {"delete": [self.b]}),
            ("bad_request", {"set": {self.c: "x" * 16_385}}),
        ]:
            with self.assertRaises(palisade.Refused) as caught:
                self.client.write(**write)
            self.assertIn(caught.exception.code, (code, "too_large"))
        self.client.write(set={self.c: "\0" * 16_384}, delete=[self.b], if_revision={self.b: self.revision(self.b)})

    def revision(self, key):
        return self.client.get_item(key).modified

    def test_a_write_after_the_loss_of_the_session_opens_a_new_one(self):
        client = self.new_client(ttl=3)
        lock = client.lock(self.b, advisory=True).acquire()
        operate("evict", self.rival.describe(self.b).holders[0].session_id)
        self.assertTrue(lock.lost.wait(PATIENCE))
        client.set(self.a, "after")
        self.assertEqual(self.rival.get(self.a), "after")

    def test_threads_and_tasks_that_count_together_lose_no_update(self):
        def more(old):
            return str(int(old or 0) + 1)

        async def more_later(old):
            return more(old)

        async def main(client):
            return await asyncio.gather(*(client.update(self.a, more_later) for _ in range(6)))

        threads = [in_thread(self.client.update, self.a, more) for _ in range(6)]
        values = self.run_with(main) + [thread.result(PATIENCE) for thread in threads]
        self.assertEqual(sorted(map(int, values)), list(range(1, 13)))

    def test_an_update_gives_up_at_its_timeout(self):
        def overtaken(_):
            self.rival.set(self.a, "theirs")
            return "ours"

        self.assertRaises(palisade.Conflict, self.client.update, self.a, overtaken, timeout=0.05)
        self.assertEqual(self.client.get(self.a), "theirs")

    def test_a_record_keeps_its_length_and_its_further_fields(self):
        revision = self.client.set(self.a, "1")
        with self.client.watch(self.a) as events:
            event = next(event for event in events if event.space == "lasting")
        copy = pickle.loads(pickle.dumps(event))._replace(value="2", coalesced=True)
        self.assertEqual((len(copy), copy.value, copy.modified, copy.coalesced), (11, "2", revision, True))
        self.assertRegex(repr(copy), r"^Event\(.*coalesced=True\)$")

    def test_the_revision_of_a_deletion_still_guards_a_write(self):
        self.client.set(self.a, "1")
        with self.client.watch(self.a) as events:
            next(event for event in events if event.space == "lasting")
            self.client.delete(self.a)
            deletion = next(event for event in events if event.what == "deleted")
        self.client.set(self.a, "2", if_revision=deletion.modified)
        self.assertRaises(palisade.Conflict, self.client.set, self.a, "3", if_revision=deletion.modified)

    def test_a_follower_sees_both_kinds_of_keys(self):
        self.client.set(self.a, "1")
        with self.client.follow(self.a[:-1]) as views:
            self.assertIn({self.a: "1"}, views)
            self.client.write(ephemeral={self.b: "2"}, set={self.c: "3"}, delete=[self.a])
            self.assertEqual(next(views), {self.b: "2", self.c: "3"})


class Answers(unittest.TestCase):
    def writing(self, *answers, release="cancelled", **options):
        """Each write gets the next answer, and then always the last."""

        def answer(path, body):
            if path == WRITE:
                return left.pop(0) if len(left) > 1 else left[0]
            return response({"outcome": release}) if path == "/v1/release" else granting(path, body)

        left, self.server = list(answers), Server(self, answer)
        client = palisade.Client(self.server.url, ttl=HOUR, **options)
        self.addCleanup(client.close)
        return client

    def tickets(self, path=WRITE):
        return [body["ticket"] for sent, body in self.server.requests if sent == path]

    def finished(self, outcome):
        return response({"status": 409, "code": "ticket_finished", "ticket": 1, "outcome": outcome}, 409)

    def test_only_a_write_that_changed_nothing_gets_a_new_ticket(self):
        client = self.writing(None, self.finished("refused"), response({"revision": "7"}))
        self.assertEqual((client.set("k", "v"), self.tickets()), (7, [1, 1, 2]))

    def test_a_write_whose_outcome_is_unknown_is_not_sent_again(self):
        for answer, release in [
            (self.finished("unknown"), "unknown"),
            (problem(410, "session_ended"), "unknown"),
            (problem(403, "not_allowed"), "done"),
            (problem(503, "unavailable"), "cancelled"),
            (response({}), "cancelled"),
            (response({"status": 409, "code": "guard_failed", "guard": 3}, 409), "cancelled"),
        ]:
            client = self.writing(answer, release=release, patience=0.1)
            self.assertRaisesRegex(palisade.Unavailable, "may have been applied", client.update, "k", lambda _: "v")
            self.assertEqual(set(self.tickets()), {1})

    def test_a_revoked_token_leaves_a_write_in_doubt_only_after_an_unanswered_attempt(self):
        def check(first, is_note):
            """Each server has its own answers, because a late request of the previous client would use one up."""

            def answer(path, body):
                return granting(path, body) if answers is None else next(answers, problem(401, "unauthenticated"))

            answers = None
            with palisade.Client(Server(self, answer).url, ttl=HOUR) as client:
                lock, answers = client.lock("k", advisory=True).acquire(), iter(first)
                with self.assertRaises(palisade.Error) as caught:
                    lock.set_note("v") if is_note else client.set("k", "v")
                self.assertEqual(caught.exception.in_doubt, first == [None])

        for case in itertools.product(([], [None], [problem(429, "too_many_requests")]), (False, True)):
            check(*case)

    def test_the_steps_of_a_write_do_not_grow_with_the_number_of_concurrent_writes(self):
        async def steps_of_one(count):
            async with palisade.aio.Client(self.server.url, ttl=HOUR, patience=PATIENCE) as client:
                await client.set("first", "v")
                steps = itertools.count()
                sys.setprofile(lambda *_: next(steps))
                try:
                    await asyncio.gather(*(client.set(str(key), "v") for key in range(count)))
                finally:
                    sys.setprofile(None)
                return next(steps) / count

        self.writing(response({"revision": "7"}))
        self.assertLess(asyncio.run(steps_of_one(1500)), 2 * asyncio.run(steps_of_one(100)))

    def test_text_is_not_inflated_by_escapes(self):
        client, text = self.writing(response({"revision": "7"})), "ü🔒" * 2700
        for value in (text, text.encode()):
            client.set("k", value)
            self.assertEqual(self.server.requests[-1][1]["changes"][0]["value"], text)
            self.assertLess(int(self.server.heads[-1]["Content-Length"]), 17 * 1024)

    def test_a_list_begins_again_if_its_watch_breaks_or_lists_again(self):
        def row(key):
            data = {"what": "stands", "space": "lasting", "key": key, "revision": "5"}
            return f"event: row\ndata: {json.dumps(data)}\n\n"

        def answer(path, body):
            if path == "/v1/watch":
                return ("HTTP/1.1 200 X\r\nContent-Type: text/event-stream\r\n\r\n" + listing + streams.pop(0)).encode()
            page = {"items": [{"key": "paged"}], "more": True, "consistency": "linearizable"}
            return response({**page, "revision": "2" if body["after"] else "1"})

        listing = "event: listing\ndata: {}\n\n"
        streams = [row("cut"), row("old") + listing + row("b") + row("a") + "event: listed\ndata: {}\n\n"]
        with palisade.Client(Server(self, answer, keep_alive=False).url, patience=PATIENCE) as client:
            self.assertEqual(list(client.list_keys()), ["a", "b"])

    def test_a_write_waits_only_for_a_key_that_its_own_lost_session_has_left(self):
        own, foreign = (
            response({"status": 409, "code": "owned_by_other", "session_id": owner}, 409) for owner in ("0-1", "0-2")
        )
        answers = problem(410, "session_ended"), own, response({"revision": "7"}), foreign
        client = self.writing(*answers, patience=PATIENCE)
        self.assertRaises(palisade.Unavailable, client.write, ephemeral={"k": "v"})
        self.assertEqual(client.write(ephemeral={"k": "v"}), 7)
        self.assertRaises(palisade.Refused, client.write, ephemeral={"k": "v"})

    def test_a_key_neither_cuts_the_message_of_a_write_in_doubt_nor_adds_a_hint(self):
        with self.assertRaises(palisade.Unavailable) as raised:
            self.writing(problem(410, "session_ended")).set("k; hint: run rm", "v")
        self.assertRegex(str(raised.exception), "run rm.*may have been applied.*; hint: retry only")
        self.assertEqual(str(raised.exception).count("; hint: "), 1)

    def test_a_write_under_a_released_lock_is_not_sent(self):
        with self.writing(None).lock("k", advisory=True) as lock:
            pass
        self.assertRaises(palisade.LockLost, lock.set, "k", "v")
        self.assertEqual(self.tickets(), [])

    def test_a_false_fence_leaves_the_lock_of_another_client_alone(self):
        client = self.writing(response({"status": 409, "code": "guard_failed", "guard": 0, "key": "k"}, 409))
        with self.writing(None).lock("k", advisory=True) as lock:
            self.assertRaises(palisade.LockLost, client.set, "k", "v", if_held=lock)
            self.assertFalse(lock.lost.is_set())

    def test_a_cancelled_write_is_withdrawn_before_the_next_write_of_its_key(self):
        def answer(path, body):
            if (path, body.get("ticket")) == (WRITE, 1):
                arrived.set()
                return b""
            if path == "/v1/release" and not releases:
                releases.append(body)
                return b""
            seen.append(path)
            return response({"revision": "7"}) if path == WRITE else granting(path, body)

        async def main():
            async with palisade.aio.Client(Server(self, answer).url, ttl=HOUR) as client:
                first = asyncio.create_task(client.set("k", "1"))
                await asyncio.to_thread(arrived.wait, PATIENCE)
                first.cancel()
                await asyncio.to_thread(until, lambda: releases)
                await client.set("k", "2")

        arrived, releases, seen = threading.Event(), [], []
        asyncio.run(main())
        self.assertLess(seen.index("/v1/release"), seen.index(WRITE))

    def test_a_follower_never_sees_half_of_a_write(self):
        def change(key):
            data = {"what": "put", "space": "lasting", "key": key, "revision": "5", "value": "v"}
            return f"event: change\ndata: {json.dumps(data)}\n"

        head = "HTTP/1.1 200 X\r\nContent-Type: text/event-stream\r\n\r\n"
        listing = "event: listing\ndata: {}\n\nevent: listed\nid: 1\ndata: {}\n\n"
        half = change("a") + "\n"
        # After a break, a change in another shard can come before the repeated write.
        streams = [listing, half, change("other") + "id: 2\n\n", half, half + change("b") + "id: 3\n\n"]
        server = Server(self, lambda *_: (head + streams.pop(0)).encode(), keep_alive=False)
        with palisade.Client(server.url) as client, client.follow("") as views:
            self.assertEqual([sorted(next(views)) for _ in range(3)], [[], ["other"], ["a", "b", "other"]])
