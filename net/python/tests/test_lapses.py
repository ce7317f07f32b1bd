"""What a client releases after its lease has run out, while the cluster still has the session."""

import unittest
from unittest import mock

import palisade

from .support import PATIENCE, WithCluster, in_thread, lapse, until


class Lapses(WithCluster, unittest.TestCase):
    def test_only_open_and_quarantined_locks_stay(self):
        outer, inner = (self.client.lock(self.a, advisory=True, reentrant=True).acquire() for _ in range(2))
        quarantined = self.client.lock(self.b, advisory=True, quarantine=True).acquire()
        ended = self.client.lock(self.c, advisory=True).acquire()
        lapse(self.client)
        for held in (inner, quarantined, ended):
            self.assertRaises(palisade.LockLost, held.release)
        until(lambda: self.claims(self.c) == (0, 0))
        self.assertEqual([self.claims(self.a), self.claims(self.b)], [(1, 0)] * 2)
        self.assertRaises(palisade.LockLost, outer.release)
        until(lambda: self.claims(self.a) == (0, 0))

    @mock.patch("palisade._session.LAST_CHANCE", PATIENCE)
    def test_a_close_finishes_the_releases(self):
        with self.assertRaises(palisade.LockLost), self.client, self.lock(), self.client.register(self.a, "v"):
            lapse(self.client)
        self.assertEqual((self.claims(), self.rival.get(self.a)), ((0, 0), None))

    def test_an_incomplete_set_causes_no_quarantine(self):
        with self.rival.lock(self.b, advisory=True):
            waiter = in_thread(self.client.lock_all([self.a, self.b], advisory=True, quarantine=True)(lambda: None))
            until(lambda: self.claims(self.b) == (1, 1))
            lapse(self.client)
        waiter.result(PATIENCE)

    def test_a_waiter_does_not_wait_behind_its_former_claim(self):
        with self.lock(self.rival):
            waiter = in_thread(lambda: self.lock().acquire().release())
            self.until_claims(1, 1)
            lapse(self.client)
        waiter.result(PATIENCE)
