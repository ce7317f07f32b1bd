"""pytest tests for code that takes locks. The tests need `palisade` in PATH, or PALISADE_BIN."""

import palisade
from palisade.testing import Cluster


def test_a_second_writer_is_kept_out(palisade_client: palisade.Client) -> None:
    with palisade_client.lock("report", advisory=True):
        assert not palisade.lock("report", advisory=True).acquire(blocking=False)


def test_a_writer_notices_a_loss(palisade_cluster: Cluster) -> None:
    lock = palisade.lock("report", advisory=True).acquire()
    palisade_cluster.revoke("report")
    assert lock and lock.lost
