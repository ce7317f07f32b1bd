"""Ctrl-C, fork and exit."""

import inspect
import itertools
import os
import signal
import sys
import tempfile
import threading
import unittest
import warnings
from unittest import mock

import palisade
from palisade._io import BLOCKING

from .support import HOUR, PATIENCE, ROOT, Server, WithCluster, granting, in_thread, response, until


class CtrlC(WithCluster, unittest.TestCase):
    def test_it_ends_a_wait_and_withdraws_it(self):
        source = """
            import palisade, signal
            signal.signal(signal.SIGINT, signal.default_int_handler)
            client = palisade.Client(ttl=3600)
            try:
                client.lock(KEY, advisory=True).acquire()
            except KeyboardInterrupt:
                input()
                print(client.describe(KEY).holders[0].owner)
        """
        with self.lock(self.rival):
            program = self.script(source)
            self.until_claims(1, 1)
            program.send_signal(signal.SIGINT)
            self.until_claims(1, 0)
            program.stdin.write("\n")
            self.assertEqual(self.output(program), "rival\n")

    def test_the_timeout_of_an_alarm_ends_a_wait(self):
        def late(*_):
            raise TimeoutError("the alarm")

        def ring():
            self.until_claims(1, 1)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, late))
        with self.lock(self.rival):
            in_thread(ring)
            self.assertRaisesRegex(TimeoutError, "the alarm", self.lock().acquire)
            self.until_claims(1, 0)

    def interrupted(self, at, work, kind):
        """Raises an exception where Python may: as a function begins, and after one of C. Says whether it did."""
        steps = itertools.count()
        package = str(ROOT / "palisade")

        def profile(frame, event, _):
            # `__del__` passes no exception on, and neither does a generator that is closed as garbage.
            is_guarded = frame.f_code.co_name != "close" and not frame.f_code.co_flags & inspect.CO_GENERATOR
            is_ours = frame.f_code.co_filename.startswith(package)
            if event in ("call", "c_return") and is_ours and is_guarded and next(steps) == at:
                raise kind

        with warnings.catch_warnings():
            # About a coroutine or a socket that was made at that very moment.
            warnings.simplefilter("ignore")
            try:
                sys.setprofile(profile)
                work()
            except kind:
                return True
            finally:
                sys.setprofile(None)
        self.assertLessEqual(next(steps), at, "the interrupt was swallowed")
        return False

    def test_at_any_point_of_a_cycle_it_leaves_no_ticket_and_no_half_read_answer(self):
        def cycle():
            with self.lock():
                pass

        cycle()
        (session,) = self.client._core().shards.sessions.values()
        for at in itertools.count():
            # The handler of an alarm may raise what a socket does.
            if not self.interrupted(at, cycle, (KeyboardInterrupt, TimeoutError)[at % 2]):
                break
            until(lambda: not session.tickets)
            self.assertEqual(self.client.describe(self.key)[3:6], (0, (), 0), at)
        self.assertGreater(at, 100)

    def test_at_any_point_of_several_keys_a_reentry_or_a_write_it_leaves_nothing_and_ends_no_outer_hold(self):
        def cycle():
            with client.lock_all(["held", "new"], advisory=True, reentrant=True, max_hold=HOUR) as locks:
                locks["new"].set("k", "v")

        def answer(path, body):
            return response({"revision": "1"}) if path == "/v1/keys/write" else granting(path, body)

        client = self.new_client(Server(self, answer).url)
        with client.lock("held", advisory=True) as outer:
            (session,) = client._core().shards.sessions.values()
            before = session.tickets.copy()
            for at in itertools.count(step=3):
                if not self.interrupted(at, cycle, KeyboardInterrupt):
                    break
                until(lambda: session.tickets == before)
                self.assertEqual((outer.valid, client.holds("held"), client.holds("new")), (True, True, False), at)
        self.assertGreater(at, 300)
        self.assertEqual(session.tickets, set())

    def test_at_any_point_of_a_queue_a_batch_or_a_shared_wait_it_leaves_nothing_and_stops_nobody_else(self):
        def cycle():
            # Its calls are gathered, as in a crowd.
            lane.is_crowded = True
            with self.lock():
                pass

        def rival():
            with self.lock():
                inside.set()
                until(lambda: is_over or session.waits._waiters)

        self.lock().acquire().release()
        core = self.client._core()
        (session,) = core.shards.sessions.values()
        lane, is_over = session.lanes.of(BLOCKING, session.shard), False
        with mock.patch("palisade._claim.POLLS", 0):
            for at in itertools.count(step=3):
                inside, is_over = threading.Event(), False
                other = in_thread(rival)
                self.assertTrue(inside.wait(PATIENCE))
                was_interrupted, is_over = self.interrupted(at, cycle, (KeyboardInterrupt, TimeoutError)[at % 2]), True
                other.result(PATIENCE)
                until(lambda: not session.tickets and lane.is_idle)
                self.assertEqual((core.queues._lines, self.claims()), ({}, (0, 0)), at)
                if not was_interrupted:
                    break
        self.assertGreater(at, 100)


class Fork(WithCluster, unittest.TestCase):
    def script(self, source, **variables):
        return super().script(source, PYTHONWARNINGS="ignore:This process:DeprecationWarning", **variables)

    def test_a_child_has_no_part_in_its_parents_lock_and_can_take_its_own(self):
        source = """
            import os, sys, palisade
            try:
                with palisade.lock(KEY, advisory=True) as lock:
                    if child := os.fork():
                        os.waitpid(child, 0)
                        print(lock.valid, palisade.describe(KEY).holding)
                    else:
                        print(lock.valid, lock.lost.wait(), palisade.lock(KEY, advisory=True).acquire(False))
            except palisade.LockLost as error:
                print("forked" in str(error))
                with palisade.lock(KEY + "/child", advisory=True):
                    print(palisade.describe(KEY + "/child").holders[0].owner.endswith(f":{os.getpid()}"))
        """
        self.assertEqual(self.output(self.script(source)), "False True False\nTrue\nTrue\nTrue 1\n")

    def test_a_child_waits_for_no_thread_of_its_parent(self):
        source = """
            import multiprocessing, threading, palisade
            client, inside, done = palisade.Client(), threading.Event(), threading.Event()

            def stay_inside():
                with client._core().mutex:
                    inside.set()
                    done.wait()

            def work(number):
                with client.lock(KEY, advisory=True) as lock:
                    return lock.fence

            work(0)
            threading.Thread(target=stay_inside).start()
            inside.wait()
            with multiprocessing.get_context("fork").Pool(3) as pool:
                print(len({fence.epoch for fence in pool.map(work, range(12))}))
            done.set()
        """
        self.assertEqual(self.output(self.script(source)), "12\n")

    def test_a_child_leaves_its_parents_block_whatever_other_threads_were_doing(self):
        source = """
            import contextlib, os, threading, palisade
            client, inside, done = palisade.Client(), threading.Event(), threading.Event()

            def stay_inside():
                with client._core().queues._mutex:
                    inside.set()
                    done.wait()

            with contextlib.suppress(palisade.LockLost), client.lock(KEY, advisory=True):
                threading.Thread(target=stay_inside).start()
                inside.wait()
                if child := os.fork():
                    print(os.waitpid(child, 0)[1])
                    done.set()
        """
        self.assertEqual(self.output(self.script(source)), "0\n")

    def test_a_child_of_multiprocessing_releases_when_its_threads_are_done(self):
        source = """
            import multiprocessing, threading, palisade

            def child():
                lock = palisade.Client(ttl=3600).lock(KEY, advisory=True).acquire()
                threading.Thread(target=lambda: (threading.main_thread().join(), print(lock.valid))).start()

            multiprocessing.get_context("fork").Process(target=child).start()
        """
        self.assertEqual(self.output(self.script(source)), "True\n")
        self.until_claims(0, 0)

    def test_a_child_of_the_fork_server_releases_at_its_exit(self):
        source = """
            import multiprocessing

            work = f"import palisade; print(palisade.Client(ttl=3600).lock({KEY!r}, advisory=True).acquire())"
            multiprocessing.get_context("forkserver").Process(target=exec, args=(work, {})).start()
        """
        self.assertEqual(self.output(self.script(source)), "True\n")
        self.until_claims(0, 0)

    def test_a_child_keeps_no_tie_alive(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        url = f"unix:{folder.name}/socket"
        self.start("-c", "import os, sys; os.execvp(sys.argv[1], sys.argv[1:])", self.binary, "proxy", "--listen", url)
        source = """
            import os, sys, palisade
            palisade.Client(ttl=3600, tied=True, patience=60).lock(KEY, advisory=True).acquire()
            if not os.fork():
                print("forked")
            sys.stdin.read()
        """
        program = self.script(source, PALISADE_URL=url)
        self.assertEqual((program.stdout.readline(), self.claims()), ("forked\n", (1, 0)))
        program.kill()
        self.until_claims(0, 0)

    binary = os.environ.get("PALISADE_BIN", "palisade")


class Exit(WithCluster, unittest.TestCase):
    def test_locks_last_until_threads_and_handlers_are_done(self):
        source = """
            import atexit, threading

            def report(who):
                print(who, lock.valid, client.describe(KEY).holding)

            atexit.register(report, "early")
            import palisade
            client = palisade.Client(ttl=3600)
            lock = client.lock(KEY, advisory=True, on_lost=print)
            lock.acquire()
            atexit.register(report, "late")
            threading.Thread(target=lambda: (threading.main_thread().join(), report("thread"))).start()
        """
        self.assertEqual(self.output(self.script(source)), "thread True 1\nlate True 1\nearly True 1\n")
        self.until_claims(0, 0)

    def test_a_handler_can_take_the_first_lock(self):
        source = """
            import atexit, palisade
            atexit.register(lambda: print(palisade.Client(ttl=3600).lock(KEY, advisory=True).acquire()))
        """
        self.assertEqual(self.output(self.script(source)), "True\n")
        self.until_claims(0, 0)

    def test_all_locks_are_left_to_the_ttl_while_a_daemon_thread_is_in_a_block(self):
        source = """
            import threading, palisade
            client, inside = palisade.Client(ttl=3600), threading.Event()

            def work():
                with client.lock(KEY, advisory=True), client.register(KEY, "v"):
                    inside.set()
                    threading.Event().wait()

            client.lock(KEY + "/main", advisory=True).acquire()
            threading.Thread(target=work, daemon=True).start()
            inside.wait()
            threading.Thread(target=work, daemon=True).start()
            while not client.describe(KEY).waiting:
                pass
        """
        self.output(self.script(source))
        self.assertEqual((self.claims(), self.claims(self.key + "/main")), ((1, 0), (1, 0)))
        self.assertIsNone(self.client.get(self.key))

    def test_a_call_that_keeps_the_gil_beyond_the_ttl_loses_the_lock_and_knows(self):
        source = """
            import ctypes, palisade
            lock = palisade.Client(ttl=2).lock(KEY, advisory=True)
            print(lock.acquire())
            ctypes.PyDLL(None).getchar()
            print(lock.valid)
        """
        program = self.script(source)
        self.assertEqual(program.stdout.readline(), "True\n")
        with self.lock(palisade.Client(ttl=HOUR)):
            self.assertEqual(self.output(program, "lost .*: .*|"), "False\n")
