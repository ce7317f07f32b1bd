"""The fixtures that pytest finds by this package's entry point. Nothing else imports this module."""

from collections.abc import Iterator

import pytest

from . import Client
from .testing import Cluster


@pytest.fixture
def palisade_cluster() -> Iterator[Cluster]:
    """An empty Palisade cluster for this test. The functions of `palisade`, new clients and child processes use it."""
    with Cluster() as cluster, cluster.as_default():
        yield cluster


@pytest.fixture
def palisade_client(palisade_cluster: Cluster) -> Client:
    """A client of `palisade_cluster`, with a session of its own."""
    return palisade_cluster.client()
