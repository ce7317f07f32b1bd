"""Who gets the room that a reader has made in a full session."""

import unittest
from unittest import mock

from palisade._room import CLAIMS_MAX, RESERVE_TIME, Room


class AfterReadersGaveWay(unittest.TestCase):
    def setUp(self):
        self.room, self.time = Room(), 0.0
        clock = mock.patch("palisade._room.now", lambda: self.time)
        clock.start()
        self.addCleanup(clock.stop)
        for number in range(CLAIMS_MAX):
            self.room.enter(number, "shared" if number < 100 else str(number))
        for _ in range(3):
            self.assertTrue(self.room.displace_extra(lambda number: self.room.leave(number) or True))

    def test_only_new_keys_get_that_room(self):
        for number in range(CLAIMS_MAX, CLAIMS_MAX + 3):
            self.assertFalse(self.room.admits_reader("shared"))
            self.assertTrue(self.room.admits_reader(str(number)))
            self.room.enter(number, str(number))

    def test_the_readers_get_any_other_room(self):
        self.room.leave(500)
        self.assertTrue(self.room.admits_reader("shared"))

    def test_the_readers_return_if_no_key_takes_the_room(self):
        self.time = RESERVE_TIME
        self.assertTrue(self.room.admits_reader("shared"))
