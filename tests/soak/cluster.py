"""Starts, signals and partitions the nodes and proxies, and runs commands against them."""

import json
import os
import shutil
import signal
import subprocess
import time

import network
from network import HOSTS, NODES, PROXIES

PALISADE = os.environ.get("PALISADE_BIN") or "palisade"


class CommandFailed(Exception):
    pass


class Cluster:
    def __init__(self, root, first_port, shards, hub, in_node, settings):
        """Without a `hub` namespace, all hosts listen on loopback. With `in_node`, the nodes serve HTTP themselves."""
        self.root = root
        self.first_port = first_port
        self.shards = shards
        self.hub = hub
        self.in_node = in_node
        self.members = {"n1": 1, "n2": 2, "n3": 3}
        self.last_id = 3
        self.processes = {}
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("PALISADE_")}
        self.settings = {f"PALISADE_{name.upper()}": str(value) for name, value in settings.items()}
        self.endpoints = ",".join(self.address(host) for host in NODES)
        # A front is a host that serves the HTTP API.
        self.fronts = NODES if in_node else PROXIES

    def ip(self, host):
        return network.address(host) if self.hub else "127.0.0.1"

    def port(self, host):
        return self.first_port + 10 * HOSTS.index(host)

    def address(self, host):
        return f"{self.ip(host)}:{self.port(host)}"

    def http_port(self, host):
        return self.port(host) + 9

    def http_address(self, host):
        return f"{self.ip(host)}:{self.http_port(host)}"

    def directory(self, host):
        return self.root / host

    def log_file(self, host):
        return self.root / f"{host}.log"

    def live_fronts(self):
        return list(self.members) if self.in_node else PROXIES

    def spare_host(self):
        return next(host for host in NODES if host not in self.members)

    def node_options(self, host):
        """The options of `format` and `restore`."""
        peers = ",".join(f"{node}={self.address(peer)}" for peer, node in self.members.items())
        return ["--cluster", "storm", "--node", self.members[host], "--insecure", "--peers", peers]

    def run(self, *arguments):
        """Returns the command's exit status and output."""
        command = [PALISADE, "--endpoints", self.endpoints, *map(str, arguments)]
        try:
            done = subprocess.run(command, capture_output=True, text=True, env=self.environment, timeout=90)
        except subprocess.TimeoutExpired:
            return 124, "timed out"
        return done.returncode, done.stdout + done.stderr

    def must(self, *arguments, attempts=4):
        for _ in range(attempts):
            status, output = self.run(*arguments)
            if status == 0:
                return
            time.sleep(1)
        raise CommandFailed(f"`palisade {' '.join(map(str, arguments))}` exited with {status}: {output[-600:]}")

    def form(self):
        for host in self.members:
            self.must("format", *self.node_options(host), "--shards", self.shards, self.directory(host))
        self.start(*self.members, *([] if self.in_node else PROXIES))

    def start(self, *hosts):
        for host in hosts:
            environment, listen = dict(self.environment), self.http_address(host)
            if host in NODES:
                command = [PALISADE, "serve", self.directory(host)]
                environment.update(self.settings)
                if self.in_node:
                    environment.update(PALISADE_HTTP=listen, PALISADE_HTTP_ENDPOINTS=self.endpoints)
            else:
                command = [PALISADE, "--log", "info", "proxy", "--insecure"]
                command += ["--endpoints", self.endpoints, "--listen", listen]
            if self.hub:
                command = ["ip", "netns", "exec", self.hub + host, *command]
            with self.log_file(host).open("a") as log:
                self.processes[host] = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
                )

    def send_signal(self, number, *hosts):
        for host in hosts:
            if host in self.processes:
                self.processes[host].send_signal(number)

    def stop(self, *hosts, how=signal.SIGKILL):
        self.send_signal(how, *hosts)
        for host in hosts:
            if host in self.processes:
                self.processes[host].wait(60)
                del self.processes[host]

    def wipe(self, host):
        shutil.rmtree(self.directory(host), ignore_errors=True)

    def crashed(self):
        return [(host, process.returncode) for host, process in self.processes.items() if process.poll() is not None]

    def status(self):
        _, output = self.run("--json", "--timeout", "3s", "status")
        return [json.loads(line) for line in output.splitlines() if line.startswith("{")]

    def leader(self, shard):
        """The host that leads the shard, or any member if the shard has no leader."""
        rows = [row for row in self.status() if row.get("role") == "leader" and row.get("shard", 0) == shard]
        leader = max(rows, key=lambda row: row["term"])["node"] if rows else None
        return next((host for host, node in self.members.items() if node == leader), next(iter(self.members)))

    def cut(self, pairs, shard=None, percent=100):
        """Drops what the first host of each pair sends to the second, in one shard or in all."""
        flows = []
        for sender, receiver in pairs:
            if shard is None:
                flows.append((sender, receiver, ""))
                continue
            if sender in NODES:
                flows.append((sender, receiver, f"tcp sport {self.port(sender) + shard}"))
            if receiver in NODES:
                flows.append((sender, receiver, f"tcp dport {self.port(receiver) + shard}"))
        network.drop(self.hub, flows, percent)

    def heal(self):
        network.heal(self.hub)
