"""Two Patronis with real PostgreSQL."""

import glob
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import psutil
import psycopg2
import pytest
from support import PATIENCE, until

# The shortest that Patroni accepts.
TIMES = {"ttl": 20, "loop_wait": 1, "retry_timeout": 8}
# PostgreSQL does not run as root.
USER = {"user": "postgres", "group": "postgres", "extra_groups": []} if os.geteuid() == 0 else {}


def free_ports(count):
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


class Host:
    def __init__(self, name, folder, programs, url, port, api_port):
        self.name, self.port = name, port
        self.data, self.log, self.config = folder / name, folder / f"{name}.log", folder / f"{name}.yml"
        self.patroni = None
        config = {
            "scope": "test",
            "name": name,
            "palisade": {"url": url},
            "watchdog": {"mode": "off"},
            "restapi": dict.fromkeys(("listen", "connect_address"), f"127.0.0.1:{api_port}"),
            "bootstrap": {"initdb": ["no-sync", {"locale": "C"}], "dcs": TIMES},
            "postgresql": {
                **dict.fromkeys(("listen", "connect_address"), f"127.0.0.1:{port}"),
                "bin_dir": programs,
                "data_dir": str(self.data),
                "pgpass": str(folder / f"{name}.pgpass"),
                "parameters": {"unix_socket_directories": "", "fsync": "off", "shared_buffers": "2MB"},
                "basebackup": [{"checkpoint": "fast"}, "no-sync"],
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            },
        }
        self.config.write_text(json.dumps(config))
        self.config.chmod(0o644)

    def start(self):
        # A virtual environment may lie where the user `postgres` cannot read.
        command = [os.path.realpath(sys.executable), "-m", "patroni", self.config]
        with self.log.open("a") as log:
            self.patroni = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.data.parent, **USER)

    def query(self, sql):
        """The first row, or None if there is none or the statement fails."""
        address = {"host": "127.0.0.1", "port": self.port, "user": "postgres", "connect_timeout": 10}
        with suppress(psycopg2.Error), closing(psycopg2.connect(**address)) as db, db, db.cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetchone()
        return None

    def kill_patroni(self):
        if self.patroni:
            self.patroni.kill()
            self.patroni.wait()

    def kill(self):
        self.kill_patroni()
        with suppress(FileNotFoundError, psutil.NoSuchProcess):
            pid_file = self.data / "postmaster.pid"
            postmaster = psutil.Process(int(pid_file.read_text().split()[0]))
            # An immediate shutdown, which leaves no shared memory behind.
            postmaster.send_signal(signal.SIGQUIT)
            until(lambda: not pid_file.exists())


@contextmanager
def two_hosts(url):
    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    if not initdb:
        print("SKIPPED: PostgreSQL's server is not installed", file=sys.__stderr__)
        pytest.skip("PostgreSQL's server is not installed")
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        if USER:
            shutil.chown(folder, USER["user"])
        ports, common = free_ports(4), (Path(folder), str(Path(initdb).resolve().parent), url)
        hosts = Host("a", *common, *ports[:2]), Host("b", *common, *ports[2:])
        for host in hosts:
            stack.callback(host.kill)
        yield hosts
        # pytest shows this after a failure.
        for host in hosts:
            print(host.log.read_text() if host.log.exists() else "")


@pytest.fixture
def hosts(palisade_cluster):
    with two_hosts(palisade_cluster.url) as hosts:
        yield hosts


def test_the_primary_outlives_a_restart_and_a_reload_and_is_replaced_after_its_death(hosts, palisade_client):
    a, b = hosts

    def leader():
        return palisade_client.get_item("/service/{test}/leader")

    def renewed_in_a_new_session(before):
        return until(lambda: (item := leader()) and item.session_id != before.session_id and item)

    # On a busy machine, a restart takes longer than the shortest TTL.
    config = json.loads(a.config.read_text())
    config["bootstrap"]["dcs"].update(ttl=300, retry_timeout=PATIENCE)
    a.config.write_text(json.dumps(config))
    a.start()
    first = until(leader)
    b.start()
    until(lambda: a.query("CREATE TABLE IF NOT EXISTS t (n int); INSERT INTO t VALUES (1) RETURNING n"))
    until(lambda: b.query("SELECT n FROM t"))
    started = a.query("SELECT pg_postmaster_start_time()")

    a.kill_patroni()
    a.start()
    second = renewed_in_a_new_session(first)
    a.config.write_text(json.dumps({**config, "palisade": {"url": [config["palisade"]["url"]]}}))
    a.patroni.send_signal(signal.SIGHUP)
    third = renewed_in_a_new_session(second)
    assert (third.value, third.created) == ("a", first.created)
    assert a.query("SELECT pg_postmaster_start_time() WHERE NOT pg_is_in_recovery()") == started
    assert b.query("SELECT pg_is_in_recovery()") == (True,)

    palisade_client.set("/service/{test}/config", json.dumps(TIMES))
    renewed_in_a_new_session(third)
    a.kill()
    until(lambda: b.query("INSERT INTO t VALUES (2) RETURNING n"))
    assert until(leader).value == "b"
    assert b.query("SELECT array_agg(DISTINCT n) FROM t") == ([1, 2],)
