"""Puts a Spring Boot application through the same faults on PostgreSQL and on Palisade, side by side.

It needs Maven, PostgreSQL's server, and `palisade` in PATH or PALISADE_BIN.
"""

import math
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from support import until

from deployment import MINIMUM_HOLD, PERIOD, TTL, Deployment, on_palisade, on_postgres

VERSIONS = {"boot3": {"boot": "3.5.16", "shedlock": "7.12.0"}, "boot4": {"boot": "4.2.1", "shedlock": "7.12.0"}}
# What the victim holds when a fault begins.
HELD = ("job", "busy-order", "leader")
# In periods. A lock that becomes free just after a trigger costs one period. The second period covers the age of the
# locks when the fault begins, and a busy machine. Waiting for another TTL would cost five periods.
TOLERANCE = 2
# In seconds: the length of a pause or an outage, and how long the recovery is watched.
LONG, WATCHED = TTL + 3 * PERIOD, TTL + 5 * PERIOD

# Takes the victim's name, and returns the time from which the application can recover.
Fault = Callable[[Deployment, str], float]


def pause(deployment: Deployment, victim: str) -> float:
    deployment.instances[victim].send_signal(signal.SIGSTOP)
    paused = time.time()
    time.sleep(LONG)
    deployment.finish_work()
    deployment.instances[victim].send_signal(signal.SIGCONT)
    return paused


def outage(deployment: Deployment, _victim: str) -> float:
    deployment.store.kill()
    deployment.finish_work()
    time.sleep(LONG)
    restarted = time.time()
    deployment.store.start()
    return restarted


def shutdown(deployment: Deployment, victim: str) -> float:
    deployment.instances[victim].terminate()
    signaled = time.time()
    # If the shutdown freed the locks under running work, the other instances would take them in this time.
    time.sleep(1.5 * PERIOD)
    deployment.finish_work()
    deployment.await_exit(victim)
    return signaled


def kill(deployment: Deployment, victim: str) -> float:
    deployment.instances[victim].kill()
    deployment.await_exit(victim)
    return time.time()


def undergo(deployment: Deployment, fault: Fault, since: float) -> dict[tuple[str, str], float]:
    """Returns each measure of each kind of work. Lower is better."""
    victim = until(deployment.occupy_leader)
    journal = deployment.journal()
    assert all(victim in journal.holders(key, time.time()) for key in HELD)
    start = fault(deployment, victim)
    time.sleep(max(0, start + WATCHED + PERIOD - time.time()))
    journal, absent = deployment.journal(), None if fault is outage else victim
    return {
        **{("overlaps", kind): journal.overlaps(kind, since) for kind in (*HELD, "new-order")},
        ("stale steps", "leader"): journal.stale_steps(since),
        ("repeated runs", "job"): journal.repeated_runs(MINIMUM_HOLD, since),
        **{("missed runs", kind): journal.missed(kind, PERIOD, start, WATCHED) for kind in ("job", "new-order")},
        **{("recovery (s)", kind): round(journal.recovery(kind, start, absent), 1) for kind in HELD},
    }


def limit(fault: Fault, measure: str, kind: str, theirs: float) -> float:
    """The worst result that Palisade may have, given PostgreSQL's."""
    if measure == "missed runs":
        return theirs + TOLERANCE
    if measure == "recovery (s)":
        # Palisade has to recover even if PostgreSQL does not.
        return min(theirs + TOLERANCE * PERIOD, WATCHED)
    # Safety has no tolerance. Any store that replaces a paused holder causes one overlap, and no other is acceptable.
    return 1 if fault is pause and measure == "overlaps" and kind in HELD else 0


@pytest.fixture(params=VERSIONS)
def pair(request: pytest.FixtureRequest) -> Iterator[list[Deployment]]:
    # The user `postgres` cannot read pytest's folders.
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        folder = Path(name)
        folder.chmod(0o755)
        yield [deploy(stack, folder, VERSIONS[request.param]) for deploy in (on_postgres, on_palisade)]
        # pytest shows this after a failure.
        for log in sorted(folder.glob("*/*.log")):
            lines = [line for line in log.read_text().splitlines() if line and not line.startswith("\t")]
            print(log, *lines[-60:], sep="\n")


def test_palisade_is_never_worse_than_postgres(pair: list[Deployment], capsys: pytest.CaptureFixture[str]) -> None:
    def show(*row: str) -> None:
        with capsys.disabled():
            print("\n{:10}{:15}{:11}{:>11}{:>10}{:>7}  {}".format(*row).rstrip(), end="", flush=True)

    worse = []
    show("fault", "measure", "of", "PostgreSQL", "Palisade", "limit", "")
    with ThreadPoolExecutor(2) as pool:
        # In this order, only one instance has to be replaced.
        for fault in (pause, outage, shutdown, kill):
            since = time.time()
            list(pool.map(Deployment.make_healthy, pair))
            theirs, ours = pool.map(undergo, pair, [fault] * 2, [since] * 2)
            for row in ours:
                most = limit(fault, *row, theirs[row])
                figures = ("never" if math.isinf(n) else f"{n:g}" for n in (theirs[row], ours[row], most))
                show(fault.__name__, *row, *figures, "WORSE" if ours[row] > most else "")
                if ours[row] > most:
                    worse.append((fault.__name__, *row))
    assert not worse
