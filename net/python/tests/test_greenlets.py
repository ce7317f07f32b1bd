"""Programs that gevent or eventlet has patched."""

import textwrap
import unittest

from .support import WithCluster, need, operate

PATCHES = {
    "gevent": "from gevent import monkey, spawn; monkey.patch_all(); result = lambda greenlet: greenlet.get()",
    # From Python 3.14, the patch complains of a lock in the standard library, even in an empty program.
    "eventlet": "import contextlib, io; from eventlet import monkey_patch, spawn\n"
    "with contextlib.redirect_stderr(io.StringIO()): monkey_patch()\n"
    "result = lambda greenlet: greenlet.wait()",
}


class Greenlets(WithCluster):
    def patched(self, source):
        need(self.library)
        quiet = "import warnings; warnings.simplefilter('ignore')"
        return self.script("\n".join([quiet, PATCHES[self.library], textwrap.dedent(source)]))

    def test_greenlets_take_turns_and_the_exit_releases(self):
        source = """
            import time, palisade
            lock = palisade.Client(ttl=3600).lock(KEY, advisory=True)

            def work():
                with lock as mine:
                    time.sleep(0)
                    return lock.fence == mine.fence and mine.epoch

            print(len(set(map(result, [spawn(work) for _ in range(5)])) - {False}), lock.acquire())
        """
        self.assertEqual(self.output(self.patched(source)), "5 True\n")
        self.until_claims(0, 0)

    def test_a_crowd_waits_together_and_outlasts_the_timeouts_of_some(self):
        source = f"""
            import time, palisade
            from {self.library} import Timeout
            client, rival = palisade.Client(ttl=3600), palisade.Client(ttl=3600)
            keys = [f"{{KEY}}/{{number}}" for number in range(20)]
            held = [rival.lock(key, advisory=True).acquire() for key in keys]

            def work(key, seconds):
                try:
                    with Timeout(seconds), client.lock(key, advisory=True) as lock:
                        return lock.valid
                except Timeout:
                    return False

            hasty = [spawn(work, key, number / 1000) for number, key in enumerate(keys)]
            patient = [spawn(work, key, None) for key in keys * 3]
            print(any(map(result, hasty)))
            for lock in held:
                lock.release()
            print(all(map(result, patient)))
        """
        self.assertEqual(self.output(self.patched(source)), "False\nTrue\n")

    def test_a_greenlet_that_never_yields_keeps_its_lock_and_hears_of_a_loss(self):
        source = """
            import ctypes, threading, palisade
            told = threading.Event()
            lock = palisade.Client(ttl=6).lock(KEY, advisory=True, on_lost=lambda _: told.set()).acquire()
            before = lock.remaining
            while before >= (before := lock.remaining) > 0:
                ctypes.CDLL(None).usleep(10_000)
            print(lock.valid)
            print(told.wait(), lock.lost.wait())
        """
        program = self.patched(source)
        self.assertEqual(program.stdout.readline(), "True\n")
        operate("force-release", self.key, "--epoch", self.last_epoch())
        self.assertEqual(self.output(program, "lost .*: .*"), "True True\n")

    def test_the_longest_hold_ends_the_lock_of_a_greenlet_that_never_yields(self):
        source = """
            import ctypes, threading, palisade
            told = threading.Event()
            client = palisade.Client(ttl=3600)
            lock = client.lock(KEY, advisory=True, max_hold=0.1, on_lost=lambda _: told.set()).acquire()
            print("taken")
            ctypes.CDLL(None).getchar()
            print(lock.valid, told.wait())
        """
        program = self.patched(source)
        self.assertEqual(program.stdout.readline(), "taken\n")
        self.until_claims(0, 0)
        self.assertEqual(self.output(program, ".* maximum hold time .*"), "False True\n")

    def test_a_view_is_read_while_other_greenlets_run(self):
        source = """
            import palisade
            views = palisade.follow(KEY)
            print(next(views))
            reader = spawn(next, views)
            palisade.set(KEY, "v")
            print(result(reader) == {KEY: "v"})
        """
        self.assertEqual(self.output(self.patched(source)), "{}\nTrue\n")

    def test_each_greenlet_reenters_only_its_own_locks(self):
        source = """
            import time, palisade
            client = palisade.Client(ttl=3600)
            both = client.lock_all([KEY, KEY + "/b"], advisory=True)

            def work():
                with both as outer, client.lock(KEY, advisory=True, reentrant=True) as inner:
                    time.sleep(0)
                    return outer.fences[KEY] == inner.fence and inner.epoch

            print(len(set(map(result, [spawn(work) for _ in range(3)])) - {False}))
        """
        self.assertEqual(self.output(self.patched(source)), "3\n")


class Gevent(Greenlets, unittest.TestCase):
    library = "gevent"


class Eventlet(Greenlets, unittest.TestCase):
    library = "eventlet"
