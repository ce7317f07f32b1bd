"""`follow` and `observe` show the present state."""

import asyncio
import threading
import unittest

import palisade

from .support import PATIENCE, Server, WithCluster, events, in_thread, problem, put, until


def state(views):
    """What the view's thread has read."""
    return views._source._mirror.state


def readers():
    return {thread for thread in threading.enumerate() if thread.name == "palisade-view"}


class Views(WithCluster, unittest.TestCase):
    def test_a_slow_reader_gets_the_newest_keys(self):
        with self.client.follow(self.a) as views:
            self.assertEqual(next(views), {})
            for number in range(20):
                self.rival.set(self.a, str(number))
            until(lambda: state(views) == {self.a: "19"})
            next(views).clear()
            self.rival.set(self.a + "2", "new")
            self.assertEqual(next(views), {self.a: "19", self.a + "2": "new"})

    def test_a_blocked_event_loop_gets_the_newest_leader(self):
        async def main(client):
            async with client.observe(self.key) as leaders:
                self.assertIsNone(await leaders.__anext__())
                for value in "abc":
                    self.rival.elect(self.key, value).acquire().release()
                with self.rival.elect(self.key, "last"):
                    until(lambda: "last" in str(state(leaders)))
                    self.assertEqual((await leaders.__anext__()).value, "last")
                    waiting = asyncio.ensure_future(leaders.__anext__())
                    await asyncio.sleep(0)
                    waiting.cancel()
                self.assertIsNone(await leaders.__anext__())

        self.run_with(main)

    def test_a_view_that_is_dropped_or_closed_leaves_no_thread_or_connection(self):
        for end in (list.clear, lambda kept: kept[0].close(), lambda _: self.client.close()):
            before, kept = readers(), [self.client.follow(self.key)]
            next(kept[0])
            (thread,), stream = readers() - before, kept[0]._source._mirror.stream
            end(kept)
            thread.join(PATIENCE)
            self.assertEqual((thread.is_alive(), stream._link), (False, None))

    def test_a_forked_child_reads_on_and_an_open_view_keeps_no_process_alive(self):
        source = """
            import os, warnings, palisade
            warnings.simplefilter("ignore")
            views = palisade.follow(KEY)
            next(views)
            if child := os.fork():
                os.waitpid(child, 0)
            else:
                palisade.set(KEY, "v")
            print(next(views) == {KEY: "v"})
        """
        self.assertEqual(self.output(self.script(source)), "True\nTrue\n")

    def test_a_refusal_reaches_the_reader_after_the_last_state_and_the_next_read_resumes(self):
        answers = [
            events(("listing", "", {}), ("listed", "1", {})),
            problem(403, "not_allowed"),
            events(("change", "2", put("a", 2))),
        ]
        server = Server(self, lambda *_: answers.pop(0) if answers else None, keep_alive=False)
        with self.new_client(server.url).follow("") as views:
            self.assertEqual(next(views), {})
            self.assertRaises(palisade.NotAllowed, next, views)
            self.assertEqual(in_thread(next, views).result(PATIENCE), {"a": "v"})

    def relisted(self, view, before, after):
        """The first two states of a view that is listed again. One listing in between is cut off."""

        def listing(rows, *end):
            return events(("listing", "", {}), *(("row", "", row) for row in rows), *end)

        streams = [listing(before, ("listed", "1", {}))]
        server = Server(self, lambda *_: streams.pop(0) if len(streams) > 1 else streams[0], keep_alive=False)
        with view(self.new_client(server.url), "k") as views:
            first = next(views)
            streams[:] = [listing([before[0] | {"value": "cut"}]), listing(after, ("listed", "2", {}))]
            return first, in_thread(next, views).result(PATIENCE)

    def test_a_new_listing_replaces_all_keys(self):
        for keys in (["k2", "k3"], []):
            with self.subTest(keys):
                before, after = ([put(key, 1) | {"what": "stands"} for key in each] for each in (["k1", "k2"], keys))
                states = self.relisted(palisade.Client.follow, before, after)
                self.assertEqual(states, ({"k1": "v", "k2": "v"}, dict.fromkeys(keys, "v")))

    def test_a_new_listing_replaces_the_leader(self):
        old = put("k", 1) | {"what": "leads", "space": "lock", "value": "old", "epoch": "1"}
        for after, value in (([old | {"value": "new", "epoch": "2"}], "new"), ([], None)):
            with self.subTest(value):
                leaders = self.relisted(palisade.Client.observe, [old], after)
                self.assertEqual([leader and leader.value for leader in leaders], ["old", value])
