"""The cluster for users' own tests."""

import asyncio
import os
import re
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import palisade
from palisade.testing import Cluster

from .support import HOUR, PATIENCE, ROOT, Server, WithCluster, elsewhere, granting, in_thread, need, until


class Attached(WithCluster, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster.attach(os.environ["PALISADE_URL"])
        self.addCleanup(self.cluster.stop)

    def test_it_closes_its_clients_and_leaves_the_cluster_alone(self):
        with self.cluster, self.cluster.as_default():
            palisade.set(self.a, "kept")
            elsewhere(self.lock(self.cluster.client(ttl=HOUR, close_grace=HOUR)).acquire)
        self.assertEqual(self.claims(), (0, 0))
        self.assertEqual(self.client.get(self.a), "kept")

    def test_it_frees_what_the_applications_clients_took_from_it(self):
        real = Server(self, granting)
        with mock.patch.dict(os.environ, PALISADE_URL=real.url):
            application = self.new_client()
        with self.cluster:
            self.lock(application).acquire()
            self.assertEqual(self.claims(), (1, 0))
        self.assertEqual((self.claims(), real.requests), ((0, 0), []))

    def test_revoke_tells_every_kind_of_holder_before_it_returns(self):
        clients, spared = (self.client, self.rival), self.lock().acquire()
        holders = {
            self.a: [client.lock(self.a, advisory=True, shared=True).acquire() for client in clients],
            self.b: [client.lock(self.b, advisory=True, of=3).acquire() for client in clients],
            self.c: [self.client.elect(self.c).acquire()],
        }
        for key, held in holders.items():
            self.cluster.revoke(key)
            self.assertTrue(all(each.lost for each in held), key)
            self.assertRaisesRegex(palisade.Error, "nobody holds", self.cluster.revoke, key)
        with self.assertRaises(palisade.NotRecorded):
            self.client.once(self.key + "/job", slot="s").run(lambda run: self.cluster.revoke(run.key))
        self.assertTrue(spared.valid)

    def test_revoke_spares_the_next_holder(self):
        self.lock().acquire()
        waiter = in_thread(self.lock(self.rival).acquire)
        self.until_claims(1, 1)
        self.cluster.revoke(self.key)
        waiter.result(PATIENCE).release()


class Temporary(WithCluster, unittest.TestCase):
    def folder(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return Path(folder.name)

    def test_it_ignores_the_environment_and_restores_it(self):
        self.addCleanup(palisade.configure)
        outside, folder = palisade.lock(self.key, advisory=True).acquire(), self.folder()
        foreign = {"PALISADE_TOKEN_FILE": str(folder / "none"), "PALISADE_CLUSTER_ID": "0" * 16, "TMPDIR": str(folder)}
        with mock.patch.dict(os.environ, foreign):
            before = dict(os.environ)
            with Cluster() as cluster:
                client = cluster.client(owner="test")
                client.lock(self.a, advisory=True).acquire()
                self.assertFalse(asyncio.run(cluster.aio_client().is_locked(self.key)))
                with cluster.as_default(), palisade.Client() as new:
                    self.assertTrue(palisade.is_locked(self.a) and new.is_locked(self.a))
                    self.assertFalse(palisade.holds(self.key))
            self.assertEqual(os.environ, before)
        self.assertTrue(outside.valid and palisade.holds(self.key))
        self.assertRaises(palisade.Closed, client.get, self.a)
        self.assertEqual(list(folder.iterdir()), [])

    def test_the_applications_clients_use_the_newest_fixture_and_return_afterwards(self):
        real = Server(self, granting)
        source = """
            import asyncio, os, palisade, palisade.persistent
            from palisade.testing import Cluster

            real, other = os.environ["PALISADE_URL"], os.environ["OTHER"]
            palisade.configure(owner="app")
            clients = [palisade, palisade.Client(owner="app"), palisade.Client(other, owner="app")]
            clients.append(palisade.persistent.Client(owner="app"))
            tasks, held = palisade.aio.Client(), clients[1].lock("held", advisory=True).acquire()
            for _ in range(2):
                with Cluster() as cluster, cluster.as_default():
                    clients += [palisade.Client(url, owner="app") for url in (None, real, os.environ["PALISADE_URL"])]
                    for number, client in enumerate(clients):
                        client.lock(f"test/{number}", advisory=True).acquire()
                        assert cluster.client().describe(f"test/{number}").holders[0].owner == "app", number
                    assert asyncio.run(tasks.is_locked("test/0"))
                    assert palisade.Client(other).get("explicit") == "explicit"
                    clients[1].close()
            assert held.valid and clients[1].get("afterwards") == "afterwards"
        """
        self.output(self.script(source, PALISADE_URL=real.url, OTHER=Server(self, granting).url))
        self.assertEqual({body.get("key") for _, body in real.requests} - {None}, {"held", "afterwards"})

    def test_the_newest_of_several_running_fixtures_gets_the_calls(self):
        with Cluster() as outer:
            client = self.new_client(ttl=300)
            with Cluster() as inner:
                client.set("k", "inner")
                self.assertEqual(inner.client().get("k"), "inner")
            client.set("other", "outer")
            self.assertEqual(outer.client().list_keys(), {"other": "outer"})

    def test_an_import_under_a_fixture_works_with_only_the_commands_variable(self):
        with mock.patch.dict(os.environ, PALISADE_URL="", PALISADE_ENDPOINTS="127.0.0.1:1"), Cluster() as cluster:
            with palisade.Client() as client:
                client.set("k", "v")
            self.assertEqual(cluster.client().get("k"), "v")

    def test_an_open_watch_stays_with_its_cluster(self):
        self.client = self.new_client(ttl=300)
        with self.client.watch(self.key) as events:
            self.assertIn("listed", (event.kind for event in events))
            self.client.set(self.key, "real")
            with Cluster() as cluster:
                self.assertEqual(next(events).value, "real")
                self.client.set(self.key, "test")
                self.assertEqual(cluster.client().get(self.key), "test")

    def test_a_lock_survives_an_interruption_and_an_interrupted_cluster_stops(self):
        with Cluster() as cluster, cluster.as_default():
            lock, impatient = self.lock(cluster.client(ttl=300, patience=HOUR)).acquire(), cluster.client(patience=0)
            for order in (cluster.resume, cluster.interrupt, cluster.interrupt):
                order()
            self.assertRaises(palisade.Unavailable, impatient.get, "k")
            cluster.resume()
            self.assertEqual(palisade.describe(self.key).holders[0].epoch, lock.epoch)
            cluster.interrupt()
        self.assertRaisesRegex(palisade.Error, "a stopped cluster", cluster.resume)
        with Cluster.attach(os.environ["PALISADE_URL"]) as attached:
            self.assertRaisesRegex(palisade.Error, "an attached cluster", attached.interrupt)

    def test_revoke_leaves_the_same_session_of_another_fixture_alone(self):
        with Cluster() as first, Cluster() as second:
            spared, revoked = (self.lock(cluster.client()).acquire() for cluster in (first, second))
            first.interrupt()
            second.revoke(self.key)
            self.assertEqual((bool(spared.lost), bool(revoked.lost)), (False, True))

    def test_a_program_that_cannot_interrupt_is_named(self):
        old = self.folder() / "old"
        old.write_text("""#!/bin/sh\necho '{"url":"http://127.0.0.1:1","endpoints":""}'\nexec cat 3>&1 >/dev/null\n""")
        old.chmod(0o755)
        with mock.patch.dict(os.environ, PALISADE_BIN=str(old)), Cluster() as cluster:
            impatient = mock.patch("palisade.testing._PATIENCE", 0.05)(cluster.interrupt)
            self.assertRaisesRegex(palisade.Error, "a current `palisade`", impatient)

    def test_a_test_run_that_is_killed_leaves_nothing(self):
        folder = self.folder()
        source = "from palisade.testing import Cluster; cluster = Cluster(); print(cluster.url); input()"
        program = self.script(source, TMPDIR=str(folder))
        self.assertIn("http://127.0.0.1:", program.stdout.readline())
        self.assertTrue(list(folder.iterdir()))
        program.kill()
        until(lambda: not list(folder.iterdir()))

    def test_a_program_that_is_missing_or_fails_is_named(self):
        failing = self.folder() / "old"
        failing.write_text("#!/bin/sh\necho unexpected argument >&2\nexit 2\n")
        failing.chmod(0o755)
        for program, words in [(failing.with_name("none"), "set PALISADE_BIN"), (failing, "unexpected argument")]:
            with mock.patch.dict(os.environ, PALISADE_BIN=str(program)):
                self.assertRaisesRegex(palisade.Error, words, Cluster)

    def test_pytest_has_the_fixtures(self):
        need("pytest")
        plugin = re.search(r'pytest11]\npalisade = "(.*)"', (ROOT / "pyproject.toml").read_text())[1]
        options = ["-q", "-p", plugin, "-p", "no:cacheprovider", ROOT / "examples/test_with_a_cluster.py"]
        self.assertIn("2 passed", self.output(self.start("-m", "pytest", *options, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")))
