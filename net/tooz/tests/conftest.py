"""One cluster for all tests, and a check that the suite of tooz skips nothing new."""

import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from palisade.testing import Cluster
from tooz import coordination, tests

MAY_SKIP = {
    # The client renews its session without heartbeats.
    "test_heartbeat",
    "test_heartbeat_loop",
    "test_timeout",
    # Only an operator can break a lock.
    "test_get_lock_release_broken",
    # It runs only with three drivers of tooz itself.
    "test_watch_join_group_disappear",
}


@pytest.fixture(scope="session", autouse=True)
def url():
    with Cluster() as cluster, cluster.as_default(), pytest.MonkeyPatch.context() as patch:
        url = cluster.url.replace("http://", "palisade://")
        # The default executor of tooz takes a second to stop, in each test. The driver's own tests use it.
        patch.setenv("TOOZ_TEST_URL", f"{url}?executor=synchronous")
        # Older versions have read the variable at import.
        patch.setattr(tests.TestWithCoordinator, "url", f"{url}?executor=synchronous", raising=False)
        yield url


@pytest.fixture
def namespace():
    return uuid.uuid4().hex


@pytest.fixture
def start(url, namespace):
    """Starts a member. Its TTL is five minutes, so whatever is freed during a test was released."""
    started = []

    def start(member_id=b"a", url=url, **options):
        driver = coordination.get_coordinator(url, member_id, **{"namespace": namespace, "timeout": 300, **options})
        driver.start()
        started.append(driver)
        return driver

    yield start
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda driver: driver.is_started and driver.stop(), started))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and item.path.name == "test_tooz.py" and item.name not in MAY_SKIP:
        report.outcome, report.longrepr = "failed", f"skipped, but not in MAY_SKIP: {report.longrepr}"
    return report
