"""The manual's switch-over between real etcd and Palisade. These tests are slow, so they run only if they are named."""

import itertools
import os
import re
import subprocess
import sys
import threading
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml
from patroni.version import __version__
from stores import Etcd
from support import PATIENCE, until
from test_failover import two_hosts

PAGE = Path(__file__).parents[3] / "docs/clients/patroni.md"
# No key expires and no request times out, however slow the machine is.
TIMES = {"ttl": 300, "loop_wait": 1, "retry_timeout": PATIENCE}
KEYS = "/service/{orders}/"


@pytest.fixture
def etcd(tmp_path):
    with Etcd(tmp_path / "etcd") as etcd:
        yield etcd


@pytest.fixture
def theirs(etcd):
    return {"etcd3": {"hosts": etcd.addresses}}


@pytest.fixture
def ours(palisade_cluster):
    return {"palisade": {"url": palisade_cluster.url}}


@pytest.fixture
def hosts(palisade_cluster):
    with two_hosts(palisade_cluster.url) as hosts:
        yield hosts


def configure(host, store, **settings):
    config = yaml.safe_load(host.config.read_text())
    config["bootstrap"]["dcs"].update(TIMES, **settings)
    rest = {name: value for name, value in config.items() if name not in ("etcd3", "palisade")}
    host.config.write_text(yaml.safe_dump({**rest, "scope": "orders", **store}))


def stop(host):
    host.patroni.terminate()
    host.patroni.wait(PATIENCE)


def run(host, command):
    """Runs a command of the manual, and returns what it prints."""
    if action := {"systemctl start patroni": host.start, "systemctl stop patroni": lambda: stop(host)}.get(command):
        action()
        return ""
    script = """patronictl() { "$0" -c 'from patroni.ctl import ctl; ctl()' "$@"; }; exec 2>&1; """
    script += command.replace("/etc/patroni.yml", str(host.config))
    env = {**os.environ, "PGDATA": str(host.data)}
    output = subprocess.run(["sh", "-c", script, sys.executable], env=env, capture_output=True, text=True, check=False)
    print(f"{host.name}$ {command}\n{output.stdout}")
    return output.stdout


def ctl(host, arguments):
    return run(host, f"patronictl -c /etc/patroni.yml {arguments}")


def steps():
    section = re.search(r"(?ms)^## Switch over from etcd$(.*?)^#", PAGE.read_text())[1]
    return {int(number): text for number, text in re.findall(r"(?m)^(\d+)\. (.*\n(?: .*\n|\n)*)", section)}


def commands(step):
    return [line.strip() for block in re.findall(r"(?s)```sh\n(.*?)\s*```", step) for line in block.splitlines()]


def take(step, host, store):
    if "replace the `etcd3` section" in step:
        configure(host, store)
        return
    *first, last = commands(step)
    for command in first:
        run(host, command)
    if awaited := re.search(r"until\s+it\s+prints\s+`(.*?)`", step):
        until(lambda: awaited[1] in run(host, last))
    else:
        assert not re.search("Error|Failed|Aborted", run(host, last))


def switch(steps, primary, replicas, store, after_each=lambda: None):
    places = {"one host": [primary], "every host": [*replicas, primary]}
    places |= {"the primary": [primary], "each replica": replicas}
    for step in steps:
        for host in places[re.match(r"\*\*On (.*?),", step)[1]]:
            take(step, host, store)
            after_each()


def is_primary(host):
    return host.query("SELECT 1 WHERE NOT pg_is_in_recovery()")


def streams(host):
    return host.query("SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'")


def start_times(hosts):
    return [until(lambda host=host: host.query("SELECT pg_postmaster_start_time()")) for host in hosts]


def bootstrap(hosts, store, **settings):
    for host, is_ready in zip(hosts, (is_primary, streams), strict=True):
        configure(host, store, **settings)
        host.start()
        until(lambda host=host, is_ready=is_ready: is_ready(host) and "no action" in host.log.read_text())
    return hosts


@contextmanager
def writes(hosts, primaries):
    """Offers writes to all hosts in turn, and yields a function that waits for more commits.

    Only `primaries` may commit, one after the other. Two primaries at the same time would alternate.
    """
    until(lambda: hosts[0].query("CREATE TABLE IF NOT EXISTS t (n int); SELECT 1"))
    acknowledged, done = {}, threading.Event()

    def write():
        for number, host in enumerate(itertools.cycle(hosts)):
            if done.wait(0.05):
                return
            if host.query(f"INSERT INTO t VALUES ({number}) RETURNING n"):
                acknowledged[number] = host.name

    def progress():
        goal = len(acknowledged) + 3
        until(lambda: len(acknowledged) >= goal)

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        progress()
        yield progress
        progress()
    finally:
        done.set()
    until(lambda: not writer.is_alive())
    assert [name for name, _ in itertools.groupby(acknowledged.values())] == primaries
    for host in hosts:
        until(lambda host=host: host.query(f"SELECT 1 FROM t HAVING array_agg(n) @> ARRAY{list(acknowledged)}"))


def await_refusal(host, reason):
    """Waits for two more refusals, so that one whole check has run since the call."""

    def count():
        return len(re.findall(f"refusing to start: .*{reason}", host.log.read_text()))

    goal = count() + 2
    until(lambda: count() >= goal)


def test_the_steps_lead_there_and_back_with_one_primary_and_every_write(etcd, theirs, ours, hosts, palisade_client):
    a, b = bootstrap(hosts, theirs, synchronous_mode=True, synchronous_mode_strict=True)
    ctl(a, "edit-config --force --set primary_start_timeout=401")
    with writes(hosts, primaries=["a", "b"]) as progress:
        # The step that deletes keys must not harm the old store if the file still names it.
        assert "Aborted!" in run(a, *commands(steps()[4]))
        started = start_times(hosts)
        switch(steps().values(), a, [b], ours, progress)
        assert start_times(hosts) == started
        if not __version__.startswith("3."):
            assert '"synchronous_standby_names" removed' not in a.log.read_text()
        assert palisade_client.get(KEYS + "leader") == "a"
        config = yaml.safe_load(ctl(a, "show-config"))
        assert (config["primary_start_timeout"], config.get("pause")) == (401, None)

        # This outdates what is left in etcd.
        ctl(a, "edit-config --force --set primary_start_timeout=402")
        until(lambda: ctl(a, "switchover --force --leader a --candidate b") and is_primary(b))
        until(lambda: "streaming" in ctl(b, "list") and streams(a))
        # Instead of waiting for the TTL.
        for lease in etcd.ctl("lease", "list").splitlines()[1:]:
            etcd.ctl("lease", "revoke", lease)

        started = start_times(hosts)
        switch(steps().values(), b, [a], theirs, progress)
        assert start_times(hosts) == started
        assert etcd.ctl("get", "--print-value-only", "/service/orders/leader") == "b\n"
        config = yaml.safe_load(ctl(a, "show-config"))
        assert (config["primary_start_timeout"], config.get("pause")) == (402, None)


def test_a_replica_that_moves_first_is_refused_and_can_return(theirs, ours, hosts, palisade_client):
    a, b = bootstrap(hosts, theirs)
    with writes(hosts, primaries=["a"]):
        stop(b)
        original = b.config.read_text()
        # Either login is enough to find the primary.
        for user in ("postgres", "replicator"):
            b.config.write_text(original.replace(f"username: {user}", "username: unknown"))
            configure(b, ours)
            b.start()
            await_refusal(b, f"127.0.0.1:{a.port}")
            stop(b)
        assert palisade_client.get(KEYS + "initialize") is None
        b.config.write_text(original)
        b.start()


def test_a_refused_replica_waits_while_the_primary_restarts(theirs, ours, hosts):
    a, b = bootstrap(hosts, theirs)
    with writes(hosts, primaries=["a"]) as progress:
        stop(b)
        configure(b, ours)
        b.start()
        await_refusal(b, "second primary")
        progress()
        stop(a)
        await_refusal(b, "second primary")
        configure(a, ours)
        a.start()


def test_a_replica_takes_over_if_the_primary_and_the_store_are_both_lost(ours, hosts):
    a, b = bootstrap(hosts, {**ours, "namespace": "lost"})
    stop(b)
    a.kill()
    configure(b, {**ours, "namespace": "service"})
    b.start()
    until(lambda: is_primary(b))


def test_a_standby_cluster_moves_without_a_pause(theirs, ours, hosts, palisade_client):
    a, b = hosts
    configure(a, {**theirs, "scope": "remote"})
    a.start()
    until(lambda: "no action" in a.log.read_text())
    configure(b, theirs, standby_cluster={"host": "127.0.0.1", "port": a.port})
    b.start()
    until(lambda: streams(b) and "no action" in b.log.read_text())
    skipped, awaited = re.search(r"Skip steps (.*?), and wait for `(.*?)`", PAGE.read_text()).groups()
    rest = [step.replace("Maintenance mode: on", awaited) for n, step in steps().items() if str(n) not in skipped]
    with writes(hosts, primaries=["a"]):
        switch(rest, b, [], ours)
    assert palisade_client.get(KEYS + "leader") == "b"
