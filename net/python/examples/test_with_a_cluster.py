"""Tests of code that takes locks, for pytest. They need the program `palisade`."""

import palisade


def test_a_second_writer_is_kept_out(palisade_client: palisade.Client) -> None:
    with palisade_client.lock("report", advisory=True):
        assert not palisade.lock("report", advisory=True).acquire(blocking=False)
