"""Fixtures for pytest. pytest loads this module through the package's entry point, so you need not import it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from . import Client
from .testing import Cluster


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--palisade-attach", metavar="URL", help="use this running Palisade cluster instead of new ones")


@pytest.fixture
def palisade_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """Starts an empty Palisade cluster for this test, or uses the cluster that `--palisade-attach` names.

    During the test, the functions of `palisade`, the application's clients and child processes all use this cluster.
    """
    url = pytestconfig.getoption("--palisade-attach")
    with Cluster.attach(url) if url else Cluster() as cluster, cluster.as_default():
        yield cluster


@pytest.fixture
def palisade_client(palisade_cluster: Cluster) -> Client:
    """Returns a client for `palisade_cluster`. The client has its own session."""
    return palisade_cluster.client()
