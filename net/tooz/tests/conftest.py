"""One cluster for all tests, and a check that the suite of tooz skips nothing new."""

import pytest
from palisade.testing import Cluster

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
        yield url


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and item.name not in MAY_SKIP:
        report.outcome, report.longrepr = "failed", f"skipped, but not in MAY_SKIP: {report.longrepr}"
    return report
