"""Runs the manual's switch-over from etcd and back, while three services work under locks."""

import os
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from stores import PALISADE, Etcd
from support import PAGE, PATIENCE, until

SECTION = PAGE.partition("## Switch over from etcd")[2].partition("\n## ")[0]
SCRIPT, THERE, BACK, MONITORING = map(textwrap.dedent, re.findall(r"```sh\n(.*?) *```", SECTION, re.DOTALL))
HOSTS = {"host-1", "host-2", "host-3"}
# A host is a folder. A service holds the file `running` locked until it has exited.
SSH = 'cd "${1#root@}" && exec sh -c "$2"'
SYSTEMCTL = f"""
case $1 in
start) exec 9>running; flock 9; "{sys.executable}" "{Path(__file__).with_name("service.py")}" >&2 & echo $! >pid ;;
stop) flock -n running true || kill "$(cat pid)"; flock running true ;;
esac
"""


class Site:
    def __init__(self, folder, etcd, url):
        self.folder, self.etcd, self.url = folder, etcd, url
        for name in (*HOSTS, "bin"):
            (folder / name).mkdir()
        for name, source in {"ssh": SSH, "systemctl": SYSTEMCTL}.items():
            (folder / "bin" / name).write_text(f"#!/bin/sh\n{source}\n")
            (folder / "bin" / name).chmod(0o755)
        (folder / "bin/palisade").symlink_to(os.path.abspath(shutil.which(PALISADE)))
        (folder / "switch-backend").write_text(re.sub("config=.*", "config=cinder.conf", SCRIPT))
        (folder / "journal").touch()

    def run(self, command):
        command = re.sub("palisade://[^']*", self.url, command)
        command = re.sub("http://[^?']*", self.etcd.urls[0], command)
        options = {"cwd": self.folder, "env": {**os.environ, "PATH": f"{self.folder}/bin:{os.environ['PATH']}"}}
        return subprocess.check_output(["sh", "-ec", command], text=True, timeout=3 * PATIENCE, **options)

    def journal(self):
        return [line.split() for line in (self.folder / "journal").read_text().split("\n")[:-1]]

    def switch(self, command, scheme):
        """Returns when there is a leader, and every host has written, on the new backend."""
        before = len(self.journal())
        self.run(command)

        def holders(name):
            return {host for lock, _, host, used in self.journal()[before:] if (lock, used) == (name, scheme)}

        until(lambda: holders("leader") and holders("volume") == HOSTS)

    def held_twice(self):
        held, twice = set(), set()
        for lock, event, *_ in self.journal():
            if event == "end":
                held.discard(lock)
            else:
                (twice if lock in held else held).add(lock)
        return twice


@pytest.fixture
def site(tmp_path, url):
    with Etcd(tmp_path / "etcd") as etcd:
        site = Site(tmp_path, etcd, url)
        try:
            site.switch(BACK, "etcd3+http")
            yield site
        finally:
            site.run("".join(f"ssh {host} 'systemctl stop' & " for host in HOSTS) + "wait")


def test_there_and_back_no_lock_has_two_holders(site):
    site.switch(THERE, "palisade")
    shown = site.run(MONITORING)
    assert all(key in shown for key in ("tooz/locks/leader", *(f"{{workers}}/{host}" for host in HOSTS)))
    site.switch(BACK, "etcd3+http")
    assert not site.held_twice()


def test_a_host_that_cannot_be_stopped_ends_the_script_before_any_change(site):
    with pytest.raises(subprocess.CalledProcessError):
        site.run(THERE.replace("host-3", "unreachable"))
    assert all("etcd3" in (site.folder / host / "cinder.conf").read_text() for host in HOSTS)
    site.switch(THERE, "palisade")
    assert not site.held_twice()


def test_a_rolling_restart_gives_two_leaders(site):
    site.run(THERE.replace(" host-2 host-3", ""))
    until(lambda: "leader" in site.held_twice())
