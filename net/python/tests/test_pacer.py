"""The rounds in which granted readers start, on a clock that only their waits advance."""

import threading
import unittest
from unittest import mock

from palisade._io import NEVER, run
from palisade._pacer import ROUND_SIZE, ROUND_TIME_MAX, TICK, UNANSWERED_MAX, Pacer


class AfterAFullRound(unittest.TestCase):
    def setUp(self):
        self.pacer, self.time = Pacer(threading.RLock()), 0.0
        for _ in range(ROUND_SIZE):
            self.assertEqual(self.start_reader(), 0)

    def start_reader(self, until=NEVER):
        """Returns the time at which the reader starts."""

        async def sleep(_bell, until):
            self.assertTrue(self.time < until < 2 * ROUND_TIME_MAX, "the reader spins or never starts")
            self.time = until

        with mock.patch("palisade._pacer.now", lambda: self.time):
            run(self.pacer.wait(mock.Mock(sleep=sleep), object(), mock.Mock(), until, lambda: False))
        return self.time

    def test_a_reader_starts_even_if_no_other_ends(self):
        self.assertEqual(self.start_reader(), TICK)

    def test_a_reader_starts_when_its_time_ends(self):
        self.assertEqual(self.start_reader(until=TICK / 2), TICK / 2)

    def test_unanswered_claims_delay_a_reader_but_not_forever(self):
        self.pacer.asking.update(range(UNANSWERED_MAX + 1))
        self.assertGreaterEqual(self.start_reader(), ROUND_TIME_MAX)
