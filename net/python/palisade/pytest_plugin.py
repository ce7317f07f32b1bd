"""Fixtures for pytest. pytest loads this module through the package's entry point, so you need not import it."""

from collections.abc import Iterator

import pytest

from . import Client
from .testing import Cluster


@pytest.fixture
def palisade_cluster() -> Iterator[Cluster]:
    """Starts an empty Palisade cluster for this test.

    During the test, the functions of `palisade`, new clients and child processes all use this cluster.
    """
    with Cluster() as cluster, cluster.as_default():
        yield cluster


@pytest.fixture
def palisade_client(palisade_cluster: Cluster) -> Client:
    """Returns a client for `palisade_cluster`. The client has its own session."""
    return palisade_cluster.client()
