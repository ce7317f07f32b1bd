"""Arguments, variables and files as people give them."""

import asyncio
import datetime
import os
import pickle
import time
import unittest
from unittest import mock

import palisade
from palisade import _slots
from palisade._settings import endpoints

from .support import Programs


class Urls(unittest.TestCase):
    def test_they_are_read_as_they_are_typed(self):
        for typed, meant in [
            (" a:1 , HTTP://B:2/ ,,a:1", "http://a:1 http://b:2"),
            ("https://a, http://a", "https://a:443 http://a:80"),
            ("[::1]:7701", "http://[::1]:7701"),
            ("https://a/palisade/", "https://a:443/palisade"),
            (["unix:/run/a b.sock", "unix:///run/p.sock/"], "unix:/run/a b.sock unix:/run/p.sock"),
        ]:
            self.assertEqual(" ".join(map(str, endpoints(typed))), meant)

    def test_what_is_none_is_refused(self):
        for typed in ["", ",", "ftp://a", "a:port", "a:0", "a:70000", "a:1 b:2", "unix:p", "a/\r\nX: y", "a?b", "::1"]:
            with self.assertRaisesRegex(ValueError, "URL"):
                palisade.Client(typed)

    def test_a_password_is_refused_and_not_shown(self):
        with self.assertRaises(ValueError) as caught:
            palisade.Client("https://me:hunter2@a")
        self.assertNotIn("hunter2", str(caught.exception))


class Arguments(unittest.TestCase):
    def test_mistakes_are_named_before_anything_is_sent(self):
        def generator():
            yield

        async def coroutine():
            pass

        client = palisade.Client("a:1")
        for words, mistake in [
            ("3600 seconds", lambda: palisade.Client(ttl=30_000)),
            ("total_seconds", lambda: client.lock("k", advisory=True, timeout=datetime.timedelta(1))),
            ("16 hexadecimal", lambda: palisade.Client(cluster_id="prod")),
            ("after `self`", lambda: client.once("k", slot="day")(lambda self: None)),
            ("unix:", lambda: palisade.Client("a:1", tied=True)),
            ("unencrypted", lambda: palisade.Client("localhost:1,127.0.0.1.example:1", token="t")),
            ("one word", lambda: palisade.Client("localhost:1", token="a\r\nX: y")),
            ("token file", lambda: palisade.Client("localhost:1", token_file="/no/such/file")),
            ("CA file", lambda: palisade.Client("https://a", authorities=__file__)),
            ("advisory", lambda: client.lock("k")),
            ("advisory", lambda: client.lock("k", resource="r", advisory=True)),
            ("timeout", lambda: client.lock("k", advisory=True, timeout=-1)),
            ("timeout", lambda: client.lock("k", advisory=True).acquire(False, 1)),
            ("not been acquired", lambda: client.lock("k", advisory=True).fence),
            ("generator", lambda: client.lock("k", advisory=True)(generator)),
            ("palisade.aio", lambda: client.lock("k", advisory=True)(coroutine)),
            ("palisade.aio", lambda: client.once("k", slot="day")(coroutine)),
            ("first argument", lambda: client.once("k", slot="day")(lambda: None)),
            ("first argument", lambda: client.once("k", slot="day").run(lambda: None)),
            ("'path'", lambda: client.once("k", slot="day").run(lambda run, path: None)),
            ("first argument", lambda: asyncio.run(palisade.aio.Client("a:1").once("k", slot="day").run(coroutine))),
            ("lock.fence", lambda: palisade.Fence(client.lock("k", advisory=True))),
            ("str or bytes", lambda: client.register("k", 80)),
            ("outside an event loop", lambda: palisade.aio.Client("a:1").register("k", "v")),
            ("must be a str", lambda: client.once("k", slot=datetime.date.today())),
            ("a key or a prefix", client.watch),
            ("1 to 8 keys", client.write),
            ("1 to 8 keys", lambda: client.write(delete=list("abcdefghi"))),
            ("8 guards", lambda: client.write(delete=["a"], if_revision=dict.fromkeys("abcdefgh", 0), if_held="k@1/1")),
            ("only once", lambda: client.write(set={"a": ""}, delete=["a"])),
            ("list of keys", lambda: client.write(delete="ab")),
            ("must be a dict", lambda: client.write(delete=["a"], if_revision=7)),
            ("item.modified", lambda: client.set("a", "", if_revision="7")),
            ("item.modified", lambda: client.set("a", "", if_revision=-1)),
            ("str or bytes", lambda: client.set("a", None)),
            ("not bool", lambda: client.set("a", "", if_held=False)),
            ("invalid fence", lambda: client.set("a", "", if_held="")),
            ("not been acquired", lambda: client.lock("k", advisory=True).set("a", "")),
            ("a dict of keys", lambda: client.lock_all(["a"])),
            ("a dict of keys", lambda: client.lock_all("ab", advisory=True)),
            ("its own resource", lambda: client.lock_all({"a": "r", "b": "r"})),
            ("1 to 64", lambda: client.lock_all([], advisory=True)),
            ("1 to 64", lambda: client.lock_all(map(str, range(65)), advisory=True)),
            ("greater than 0", lambda: client.lock("k", advisory=True, max_hold=0)),
            ("greater than 0", lambda: client.once("k", slot="day", max_hold=0)),
            ("advisory", lambda: client.locked("k")),
            ("wait", lambda: client.locked("k", advisory=True, wait=1)),
            ("shard tag", lambda: client.locked("{acme}/k", advisory=True)(lambda account: None)),
            ("palisade.aio", lambda: client.locked("k", advisory=True)(coroutine)),
            ("only inside", palisade.current_lock),
            ("palisade.aio", lambda: client.lead("k", "v", coroutine)),
        ]:
            with self.assertRaisesRegex((ValueError, TypeError, RuntimeError), words):
                mistake()


class Slots(unittest.TestCase):
    def test_a_job_needs_a_slot_or_a_schedule(self):
        for wrong in [{}, {"schedule": "@daily"}, {"slot": "day", "zone": "UTC"}, {"slot": "a", "schedule": "@daily"}]:
            with self.assertRaises(TypeError):
                palisade.once("job", **wrong)
        for name in ["2026-03-01", "7", "v1.4", "add-index", "day-1", "123456d"]:
            self.assertEqual(_slots.resolve(name), name)

    def test_a_zone_that_cannot_be_loaded_is_not_taken_for_utc(self):
        for zone in ["Europe/Berln", ":Europe", "/no/such/file"]:
            with mock.patch.dict(os.environ, TZ=zone), self.assertRaisesRegex(ValueError, "tzdata"):
                _slots.resolve("day")
        for zone in ["", "UTC", ":/etc/localtime", "<+03>-3"]:
            with mock.patch.dict(os.environ, TZ=zone, TZDIR="/no/such/directory"):
                self.assertRegex(_slots.resolve("week"), "-W")

    def test_periods_are_those_of_the_command_line(self):
        new_year, end_of_summer = 1_798_758_000, 1_792_890_000
        self.addCleanup(time.tzset)
        with mock.patch.dict(os.environ, TZ="CET-1CEST,M3.5.0,M10.5.0/3"):
            time.tzset()
            for period, at, slot in [
                ("day", new_year - 1, "2026-12-31"),
                ("day", new_year, "2027-01-01"),
                ("week", new_year, "2026-W53"),
                ("week", new_year + 3 * 86_400, "2027-W01"),
                ("hour", end_of_summer - 1, "2026-10-25T02+0200"),
                ("hour", end_of_summer, "2026-10-25T02+0100"),
            ]:
                self.assertEqual(_slots.resolve(period, at), slot)


class Fences(unittest.TestCase):
    def test_they_are_read_as_the_cluster_writes_them(self):
        for text, key in [("a@b@12/7", "a@b"), ("schl%C3%BCssel%4012/7", "schlüssel"), ("100%25@12/7", "100%25")]:
            fence = pickle.loads(pickle.dumps(palisade.Fence(text)))
            self.assertEqual((fence, fence.key, fence.epoch, fence.barrier), (text, key, 12, 7))

    def test_what_is_none_is_refused(self):
        for text in ["", "a", "a@1", "@1/1", "a@1/2", "a@0/0", "a@+1/1", f"a@{2**63}/1", "a@1/1 ", "%FF%401/1"]:
            with self.assertRaises(ValueError):
                palisade.Fence(text)


class Import(Programs, unittest.TestCase):
    def test_it_loads_nothing_heavy_reads_no_variable_and_starts_no_thread(self):
        source = """
            import sys, threading
            before = set(sys.modules)
            import palisade
            palisade.once("job", slot="day")
            heavy = {"asyncio", "ssl", "logging", "inspect", "http", "sqlite3", "pytest"} & set(sys.modules) - before
            print(heavy, threading.active_count(), palisade.aio.__name__)
        """
        self.assertEqual(self.output(self.script(source, PALISADE_URL="ftp://x")), "set() 1 palisade.aio\n")

    def test_aio_has_every_name_of_the_blocking_api(self):
        for name in {"set", *palisade.__all__}:
            with self.subTest(name):
                blocking, asynchronous = getattr(palisade, name), getattr(palisade.aio, name)
                if isinstance(blocking, type) and issubclass(blocking, (Exception, tuple)):
                    self.assertIs(asynchronous, blocking)
        self.assertNotIn("Event", palisade.aio.__all__)

    def test_both_apis_have_the_same_functions(self):
        def methods(client):
            return {name for name in dir(client) if not name.startswith("_")} - {"close", "aclose"}

        self.assertEqual(methods(palisade.Client), methods(palisade.aio.Client))
        self.assertLessEqual(methods(palisade.Client), {"set", *palisade.__all__} & {"set", *palisade.aio.__all__})
        self.assertNotIn("set", palisade.__all__ + palisade.aio.__all__)
