"""tooz and Patroni, each on either store.

`begin` makes a service healthy before a fault, and `measure` tells what the fault did to it. A new service puts its
clean-up on the given `ExitStack`.
"""

import json
import select
import shutil
import signal
import subprocess
import sys
import threading
import uuid
from contextlib import suppress
from pathlib import Path

import tooz
from support import until
from test_failover import two_hosts
from tooz import coordination

from stores import PALISADE, Etcd, Palisade

# The default of both tooz and Patroni.
TTL = 30


class Tooz:
    """Three agents in one group, each with a lock."""

    def __init__(self, stack, store):
        self.store, self.agents = stack.enter_context(store), {}
        self.log = stack.enter_context((store.folder / "agents.log").open("w"))
        stack.callback(self._kill_agents)

    def _kill_agents(self):
        while self.agents:
            with self.agents.popitem()[1] as agent:
                agent.kill()

    def begin(self):
        # New agents, because the previous ones may have nothing left to lose.
        self._kill_agents()
        self.url, self.group = f"{self.backend()}&timeout={TTL}", uuid.uuid4().hex
        for name in (f"{self.group}-{n}" for n in range(3)):
            command = [sys.executable, Path(__file__).with_name("agent.py"), self.url, self.group, name]
            self.agents[name] = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=self.log)
        until(lambda: all(select.select([agent.stdout], [], [], 0)[0] for agent in self.agents.values()))
        assert self.measure() == {"locks kept": 3, "members present": 3}

    def member(self):
        return next(iter(self.agents.values()))

    def is_member_replaced(self):
        return self.measure()["members present"] < 3

    def measure(self):
        return until(self._ask_as_rival)

    def _ask_as_rival(self):
        with suppress(tooz.ToozError):
            rival = coordination.get_coordinator(self.url, b"rival")
            rival.start()
            try:
                members = rival.get_members(self.group.encode()).get()
                locks = [rival.get_lock(name.encode()) for name in self.agents]
                taken = [lock for lock in locks if lock.acquire(blocking=False)]
                for lock in taken:
                    lock.release()
                return {"locks kept": len(locks) - len(taken), "members present": len(members)}
            finally:
                rival.stop()
        return None


class ToozOnEtcd(Tooz):
    def __init__(self, stack, folder):
        super().__init__(stack, Etcd(folder, 3, tls=True))
        self.pem = folder / "agent.pem"
        self.change_credentials()

    def backend(self):
        # This driver takes one address. A follower's is the best for etcd, because it outlives a killed leader.
        follower = self.store.urls[until(self.store.leader) % 3]
        return f"etcd3+{follower}?api_version=v3&ca_cert={self.store.ca}&cert_cert={self.pem}&cert_key={self.pem}"

    def change_credentials(self):
        """Replaces the certificate, because this driver cannot send a password. The old one stays valid."""
        new = self.store.folder / "new"
        self.store.run(PALISADE, "certs", "client", "--ca=ca", "agent", new)
        (new / "both").write_text((new / "tls.crt").read_text() + (new / "tls.key").read_text())
        (new / "both").replace(self.pem)
        shutil.rmtree(new)


class ToozOnPalisade(Tooz):
    def __init__(self, stack, folder):
        super().__init__(stack, Palisade(folder, 3))
        self.token_file = folder / "agent.token"
        self.token_file.touch(0o600)
        self.token_file.write_text(self.store.add_token("agent"))

    def backend(self):
        hosts = ",".join(self.store.addresses)
        return f"palisade+https://{hosts}?authorities={self.store.ca}&token_file={self.token_file}"

    def change_credentials(self):
        """The new token has the same name. A session belongs to a name, so revoking the name would end its locks."""
        old, new = self.token_file.read_text(), self.token_file.with_suffix(".new")
        new.touch(0o600)
        new.write_text(self.store.add_token("agent"))
        new.replace(self.token_file)
        self.store.revoke_token(old)


class Patroni:
    """A primary and a replica."""

    def __init__(self, stack, store):
        self.store, self.hosts = stack.enter_context(store), stack.enter_context(two_hosts(url=None))
        self._configure(self.add_user("old"))
        self.hosts[0].start()
        until(self._primaries)
        self.hosts[1].start()
        self.counts, ended = set(), threading.Event()
        watcher = threading.Thread(target=self._count_primaries, args=[ended])
        watcher.start()
        stack.callback(watcher.join)
        stack.callback(ended.set)

    def _configure(self, section):
        for host in self.hosts:
            config = json.loads(host.config.read_text())
            config.pop("palisade", None)
            # The longest `retry_timeout` that this TTL allows.
            config["bootstrap"]["dcs"] = {"ttl": TTL, "loop_wait": 2, "retry_timeout": 14}
            host.config.write_text(json.dumps(config | section))

    def _primaries(self):
        return [host for host in self.hosts if host.query("SELECT 1 WHERE NOT pg_is_in_recovery()")]

    def _count_primaries(self, ended):
        while not ended.wait(1):
            # A failover between two queries would look like two primaries, but not twice in a row.
            if (count := len(self._primaries())) < 2 or len(self._primaries()) == 2:
                self.counts.add(count)

    def _logged(self, text):
        return sum(host.log.read_text().count(text) for host in self.hosts)

    def begin(self):
        streaming = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND application_name IN ('a', 'b')"
        until(lambda: any(host.query(streaming) for host in self._primaries()))
        self.counts, self.demotions = {1}, self._logged("Demoting self (")

    def member(self):
        return until(self._primaries)[0].patroni

    def is_member_replaced(self):
        # The paused Patroni cannot stop its PostgreSQL, on any store. Only a watchdog would.
        return 2 in self.counts

    def change_credentials(self):
        self._configure(self.add_user("new"))
        reloads = self._logged("Reloading PostgreSQL configuration")
        for host in self.hosts:
            host.patroni.send_signal(signal.SIGHUP)
        until(lambda: self._logged("Reloading PostgreSQL configuration") >= reloads + 2)
        self.remove_user("old")

    def measure(self):
        return {
            "members present": self.member_keys().count("/members/"),
            "demotions": self._logged("Demoting self (") - self.demotions,
            "most primaries": max(self.counts.copy()),
            "primaries after": len(self._primaries()),
        }


class PatroniOnEtcd(Patroni):
    def __init__(self, stack, folder):
        super().__init__(stack, Etcd(folder, 3))

    def add_user(self, name):
        self.store.add_user(name, "secret")
        return {"etcd3": {"hosts": self.store.addresses, "username": name, "password": "secret"}}

    def remove_user(self, name):
        self.store.ctl("user", "delete", name)

    def member_keys(self):
        return self.store.ctl("get", "--prefix", "--keys-only", "/service/test/members/")


class PatroniOnPalisade(Patroni):
    def __init__(self, stack, folder):
        self.tokens = {}
        super().__init__(stack, Palisade(folder, 3))

    def add_user(self, name):
        self.tokens[name] = self.store.add_token(name)
        return {"palisade": {"url": self.store.urls, "authorities": self.store.ca, "token": self.tokens[name]}}

    def remove_user(self, name):
        self.store.revoke_token(self.tokens[name])

    def member_keys(self):
        return self.store.ctl("ls", "/service/{test}/members/")
