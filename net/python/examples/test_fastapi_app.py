"""The tests of fastapi_app.py. They need `palisade` in PATH, and a prepared database in DATABASE_URL."""

import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from fastapi.testclient import TestClient
from fastapi_app import app

from palisade.testing import Cluster


@pytest.fixture
def bank(palisade_cluster: Cluster) -> Iterator[TestClient]:
    with TestClient(app) as bank:
        yield bank


@pytest.fixture
def entries() -> str:
    """The path of a new account's entries."""
    return f"/accounts/{uuid.uuid4().hex}/entries"


def test_an_account_cannot_be_overdrawn(bank: TestClient, entries: str) -> None:
    assert bank.post(f"{entries}?amount=5").json() == {"balance": 5}
    assert bank.post(f"{entries}?amount=-6").status_code == 409
    assert bank.post(f"{entries}?amount=-5").json() == {"balance": 0}


def test_a_booking_waits_through_an_outage(bank: TestClient, entries: str, palisade_cluster: Cluster) -> None:
    assert bank.post(f"{entries}?amount=1").json() == {"balance": 1}
    palisade_cluster.interrupt()
    with ThreadPoolExecutor() as threads:
        booking = threads.submit(bank.post, f"{entries}?amount=1")
        palisade_cluster.resume()
    assert booking.result().json() == {"balance": 2}


def test_a_report_is_made_once(palisade_cluster: Cluster) -> None:
    with TestClient(app) as bank:
        assert bank.post("/reports/2026-03-01").json() == {"ran": True}
        assert bank.post("/reports/2026-03-01").json() == {"ran": False}
