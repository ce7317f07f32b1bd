"""Sessions that only their caller renews, and calls with a hard time limit."""

import unittest

import palisade
from palisade import manual

from .support import HOUR, PATIENCE, Server, WithCluster, granting, operate, response, until


class WithRealCluster(WithCluster, unittest.TestCase):
    def session(self, ttl=HOUR):
        return manual.Session(self.client, self.key, ttl=ttl, timeout=PATIENCE)

    def item(self):
        return manual.get_item(self.rival, self.key, timeout=PATIENCE)

    def test_a_session_that_is_not_renewed_loses_its_keys_while_its_client_lives(self):
        session = self.session(ttl=3)
        session.write(ephemeral={self.key: "a"}, timeout=PATIENCE)
        until(lambda: self.item() is None)
        self.assertRaises(palisade.LockLost, session.renew, timeout=PATIENCE)
        self.assertRaises(palisade.LockLost, session.write, set={self.key: "b"}, timeout=PATIENCE)

    def test_a_session_that_is_renewed_outlasts_a_longer_one_that_is_not(self):
        renewed, witness = self.session(ttl=3), f"{{{self.key}}}/witness"
        renewed.write(ephemeral={self.key: "a"}, timeout=PATIENCE)
        self.session(ttl=4).write(ephemeral={witness: ""}, timeout=PATIENCE)
        until(lambda: renewed.renew(timeout=PATIENCE) or self.rival.get(witness) is None)
        self.assertEqual(self.item().session_id, renewed.id)

    def test_a_key_outlives_its_process_and_the_next_session_takes_it_over(self):
        source = """
            import palisade.manual
            with palisade.Client() as client:
                palisade.manual.Session(client, KEY, ttl=3600, timeout=60).write(ephemeral={KEY: "a"}, timeout=60)
        """
        self.output(self.script(source))
        before, session = self.item(), self.session()
        guarded = {"ephemeral": {self.key: "b"}, "if_revision": {self.key: before.modified}, "timeout": PATIENCE}
        revision = session.write(**guarded)
        (after,) = manual.list_items(self.client, self.key, timeout=PATIENCE)
        self.assertEqual((after.value, after.modified, after.session_id), ("b", revision, session.id))
        self.assertRaises(palisade.Conflict, self.session().write, **guarded)

    def test_an_evicted_session_is_lost_at_its_next_renewal(self):
        session = self.session()
        operate("evict", session.id)
        with self.assertRaisesRegex(palisade.LockLost, "evicted"):
            session.renew(timeout=PATIENCE)


class WithFalseProxies(unittest.TestCase):
    def setUp(self):
        self.answer = granting
        self.servers = [Server(self, lambda path, body: self.answer(path, body)) for _ in range(3)]
        self.client = palisade.Client([server.url for server in self.servers], patience=HOUR)
        self.addCleanup(self.client.close)
        self.session = manual.Session(self.client, "a", ttl=HOUR, timeout=PATIENCE)

    def test_every_call_ends_at_its_timeout_if_all_proxies_are_silent(self):
        self.answer = lambda path, body: b""
        calls = {
            "open": lambda: manual.Session(self.client, "a", ttl=HOUR, timeout=0.1),
            "renew": lambda: self.session.renew(timeout=0.1),
            "write": lambda: self.session.write(set={"a": ""}, timeout=0.1),
            "get": lambda: manual.get_item(self.client, "a", timeout=0.1),
            "list": lambda: manual.list_items(self.client, "a", timeout=0.1),
        }
        for name, call in calls.items():
            with self.subTest(name):
                self.assertRaises(palisade.Unavailable, call)

    def test_a_false_answer_is_not_a_renewal_and_does_not_end_the_session(self):
        self.answer = lambda path, body: response({})
        self.assertRaises(palisade.Unavailable, self.session.renew, timeout=0.1)
        self.answer = granting
        self.session.renew(timeout=PATIENCE)

    def test_an_invalid_ttl_is_refused(self):
        with self.assertRaisesRegex(ValueError, "between 0.5 and 3600"):
            manual.Session(self.client, "a", ttl=HOUR + 1, timeout=PATIENCE)
