"""A pytest test for code that takes locks. The test needs `palisade` in PATH, or PALISADE_BIN."""

import palisade


def test_a_second_writer_is_kept_out(palisade_client: palisade.Client) -> None:
    with palisade_client.lock("report", advisory=True):
        assert not palisade.lock("report", advisory=True).acquire(blocking=False)
