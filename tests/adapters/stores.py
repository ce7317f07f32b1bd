"""Clusters of Palisade and of etcd, whose nodes a test can kill and start again."""

import itertools
import json
import os
import shutil
import subprocess
import time

import pytest

PALISADE = os.environ.get("PALISADE_BIN") or "palisade"
# Far longer than anything takes. It only turns a hang into a failure.
PATIENCE = 120
PEER_PORT, CLIENT_PORT = 5001, 5002
# Each node has its own loopback address, so that nothing takes its ports while the node is down.
HOSTS = (f"127.{os.getpid() // 256 % 254 + 1}.{os.getpid() % 256}.{n}" for n in itertools.count(1))


class Store:
    """A cluster that runs during a `with` block. The nodes are numbered from 1."""

    def __init__(self, folder, size):
        folder.mkdir()
        self.folder, self.processes = folder, {}
        self.hosts = {node: next(HOSTS) for node in range(1, size + 1)}
        self.addresses = [f"{host}:{CLIENT_PORT}" for host in self.hosts.values()]
        self.environment = {"PATH": os.environ["PATH"]}

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_):
        self.kill()

    def run(self, *command):
        """Retries the command until it succeeds, and returns its output."""
        deadline, options = time.monotonic() + PATIENCE, {"cwd": self.folder, "env": self.environment}
        while (result := subprocess.run(command, capture_output=True, text=True, **options)).returncode:
            for node, process in self.processes.items():
                assert process.poll() is None, (self.folder / f"{node}.log").read_text()
            assert time.monotonic() < deadline, result
            time.sleep(0.5)
        return result.stdout

    def make_certificates(self):
        self.run(PALISADE, "certs", "init", "ca")
        self.run(PALISADE, "certs", "client", "--ca=ca", "ops", "ops")
        for node, host in self.hosts.items():
            self.run(PALISADE, "certs", "node", "--ca=ca", f"--id={node}", f"--host={host}", f"tls-{node}")
        # A copy that the user `postgres` can read.
        self.ca = str(shutil.copyfile(self.folder / "ca/ca.crt", self.folder / "ca.crt"))

    def start(self):
        """Starts the nodes that are down, and waits until the cluster serves a read."""
        for node in self.hosts.keys() - self.processes.keys():
            with (self.folder / f"{node}.log").open("a") as log:
                options = {"cwd": self.folder, "env": self.environment, "stdout": log, "stderr": log}
                self.processes[node] = subprocess.Popen(self.command(node), **options)
        self.ctl(*self.READ)

    def kill(self, *nodes):
        """Kills these nodes, or all nodes."""
        for node in nodes or list(self.processes):
            with self.processes.pop(node) as process:
                process.kill()


class Etcd(Store):
    READ = ("get", "key")

    def __init__(self, folder, size=1, tls=False):
        if not (shutil.which("etcd") and shutil.which("etcdctl")):
            pytest.skip("etcd is not installed")
        super().__init__(folder, size)
        self.tls = tls
        self.urls = [f"{'https' if tls else 'http'}://{address}" for address in self.addresses]
        self.environment["ETCDCTL_ENDPOINTS"] = ",".join(self.urls)
        if tls:
            self.make_certificates()
            self.environment.update(ETCDCTL_CACERT=self.ca, ETCDCTL_CERT="ops/tls.crt", ETCDCTL_KEY="ops/tls.key")

    def command(self, node):
        peers = {peer: f"http://{host}:{PEER_PORT}" for peer, host in self.hosts.items()}
        flags = {
            "name": node,
            "initial-cluster": ",".join(f"{peer}={url}" for peer, url in peers.items()),
            **dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), peers[node]),
            **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), self.urls[node - 1]),
        }
        if self.tls:
            flags |= {"cert-file": f"tls-{node}/tls.crt", "key-file": f"tls-{node}/tls.key"}
            flags |= {"trusted-ca-file": self.ca, "client-cert-auth": "true"}
        return ["etcd", *(f"--{name}={value}" for name, value in flags.items())]

    def ctl(self, *arguments):
        return self.run("etcdctl", "--command-timeout=60s", *arguments)

    def add_user(self, name, password):
        """The first user turns authentication on."""
        if "ETCDCTL_USER" not in self.environment:
            self.ctl("user", "add", "root:root")
            self.ctl("auth", "enable")
            self.environment["ETCDCTL_USER"] = "root:root"
        self.ctl("user", "add", f"{name}:{password}")
        self.ctl("user", "grant-role", name, "root")

    def leader(self):
        """The leading node, or None."""
        states = zip(self.hosts, json.loads(self.ctl("endpoint", "status", "--write-out=json")), strict=True)
        return next((n for n, s in states if s["Status"].get("leader") == s["Status"]["header"]["member_id"]), None)


class Palisade(Store):
    """Requires TLS, and a token from each client."""

    READ = ("ls", "key")

    def __init__(self, folder, size=1):
        super().__init__(folder, size)
        self.make_certificates()
        self.urls = [f"https://{address}" for address in self.addresses]
        self.tokens = {}
        self._save_tokens()
        peers = ",".join(f"{node}={host}:{PEER_PORT}" for node, host in self.hosts.items())
        for node in self.hosts:
            self.run(PALISADE, "format", "--cluster=test", f"--node={node}", f"--peers={peers}", str(node))
            config = folder / f"{node}/palisade.toml"
            settings = f"""
                http = "{self.addresses[node - 1]}"
                tls = "require"
                tls_certificate = "../tls-{node}/tls.crt"
                tls_key = "../tls-{node}/tls.key"
                tls_authorities = "../ca.crt"
                tokens = "../tokens"
                admins = ["cn:ops"]
            """
            config.write_text(settings + config.read_text())

    def command(self, node):
        return [PALISADE, "serve", str(node)]

    def ctl(self, *arguments):
        endpoints = ",".join(f"{host}:{PEER_PORT}" for host in self.hosts.values())
        return self.run(PALISADE, f"--endpoints={endpoints}", "--credentials=ops", *arguments)

    def leader(self):
        """The leading node, or None."""
        return json.loads(self.ctl("--json", "status").splitlines()[0])["leader"]

    def add_token(self, name):
        """Returns a new token, once every node accepts it."""
        file = self.folder / "token.new"
        line = self.run(PALISADE, "certs", "token", name, file)
        token = file.read_text().strip()
        self.tokens[token] = line
        self._save_tokens()
        for host in self.hosts.values():
            self.run(PALISADE, f"--endpoints={host}:{PEER_PORT}", "--authorities=ca.crt", f"--token-file={file}", "ls")
        file.unlink()
        return token

    def revoke_token(self, token):
        del self.tokens[token]
        self._save_tokens()

    def _save_tokens(self):
        (self.folder / "tokens.new").write_text("".join(self.tokens.values()))
        (self.folder / "tokens.new").replace(self.folder / "tokens")
