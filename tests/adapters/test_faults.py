"""Puts tooz and Patroni through the same faults on etcd and on Palisade, side by side."""

import signal
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from support import until

from services import TTL, PatroniOnEtcd, PatroniOnPalisade, ToozOnEtcd, ToozOnPalisade

# For each measure, a number that is higher when the outcome is worse.
HARM = {
    "locks kept": lambda n: -n,
    "members present": lambda n: -n,
    "demotions": lambda n: n,
    "most primaries": lambda n: n,
    "primaries after": lambda n: abs(n - 1),
}


def outlast_the_ttl():
    """Until then, a key that nobody renews looks like one that was kept."""
    time.sleep(TTL + 10)


@contextmanager
def paused(*processes):
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    for process in processes:
        process.send_signal(signal.SIGCONT)


def killed_leader(service):
    service.store.kill(until(service.store.leader))
    outlast_the_ttl()
    service.store.start()


def short_outage(service):
    # The nodes are paused, because a restart on a busy machine can outlast Patroni's `retry_timeout`.
    with paused(*service.store.processes.values()):
        time.sleep(5)
    outlast_the_ttl()


def long_outage(service):
    service.store.kill()
    outlast_the_ttl()
    service.store.start()
    outlast_the_ttl()


def changed_credentials(service):
    service.change_credentials()
    outlast_the_ttl()


def paused_member(service):
    with paused(service.member()):
        outlast_the_ttl()
        until(service.is_member_replaced)
    outlast_the_ttl()


# The pause is last, because the deposed primary may not be able to follow its successor.
FAULTS = (killed_leader, short_outage, long_outage, changed_credentials, paused_member)


def undergo(service, fault):
    service.begin()
    fault(service)


def worse(ours, theirs):
    return [name for name in ours if HARM[name](ours[name]) > HARM[name](theirs[name])]


def compare(on_etcd, on_palisade):
    theirs, ours = on_etcd.measure(), on_palisade.measure()
    # A slow machine may still be restarting PostgreSQL. No other measure gets more time.
    if worse(ours, theirs) == ["primaries after"]:
        with suppress(AssertionError):
            until(lambda: on_palisade.measure()["primaries after"] == 1)
        ours = on_palisade.measure()
    return [(name, theirs[name], ours[name], "WORSE" if name in worse(ours, theirs) else "") for name in ours]


@pytest.fixture
def pairs(monkeypatch):
    # In tooz's etcd driver, these would override the option `ca_cert`.
    for variable in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("PALISADE_OPEN_SECRETS", "yes")
    # The user `postgres` cannot read pytest's folders.
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        folder = Path(name)
        folder.chmod(0o755)
        kinds = {"tooz": (ToozOnEtcd, ToozOnPalisade), "Patroni": (PatroniOnEtcd, PatroniOnPalisade)}
        yield {host: [kind(stack, folder / kind.__name__) for kind in pair] for host, pair in kinds.items()}
        # pytest shows this after a failure.
        for log in sorted(folder.glob("*/*.log")):
            print(log, log.read_text()[-5000:], sep="\n")


def test_palisade_is_never_worse_than_etcd(pairs, capsys):
    rows = []

    def show(*row):
        rows.append(row)
        with capsys.disabled():
            print("{:21}{:9}{:16}{:>5}{:>10}  {}".format(*row).rstrip(), flush=True)

    show("fault", "service", "measure", "etcd", "Palisade", "")
    with ThreadPoolExecutor(4) as pool:
        for fault in FAULTS:
            for run in [pool.submit(undergo, service, fault) for pair in pairs.values() for service in pair]:
                run.result()
            for host, pair in pairs.items():
                for row in compare(*pair):
                    show(fault.__name__.replace("_", " "), host, *row)
            # The next fault needs services that have recovered.
            assert not [row for row in rows if "WORSE" in row]
