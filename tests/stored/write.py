#!/usr/bin/env python3
"""Lets a released binary store one of everything, and writes COMMIT.tar.xz and COMMIT.txt. See README.md."""

import argparse
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import batched
from pathlib import Path
from typing import Any

# The cluster versions that brought each feature.
JOBS, POLICY, POOLS, LASTING, SCHEDULES, LEAPS = 4, 5, 6, 7, 11, 12
NODES = (1, 2, 3)
# The first phase ends up in a snapshot, and the second in the log after it.
PHASES = ("early", "late")
FIRST_PORT, GATE_PORT, PROXY_PORT = 7801, 7810, 7811
PATIENCE = 120
WHY = "--by olga --reason"

RULES = """
[[allow]]
who = ["anonymous", "token:root"]
may = ["lock", "put", "read", "operate", "members", "backup", "access"]
keys = [""]
[[allow]]
who = ["token:nightly"]
may = ["lock"]
keys = ["PHASE/"]
[[limit]]
who = ["token:nightly"]
sessions = 17
"""
TEAMS = """
[[allow]]
who = ["token:{team}"]
except = ["token:nightly"]
may = ["read"]
keys = ["teams/{team}/"]
[[limit]]
prefix = "teams/{team}/"
bytes = "2MiB"
"""
# Too small for the slots that `store_forgotten` runs.
QUOTA = """
[[limit]]
prefix = "PHASE/full/"
bytes = "4KiB"
"""


def until(what: str, look: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not look():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.1)


def end(process: subprocess.Popen[bytes], how: signal.Signals = signal.SIGKILL) -> None:
    process.send_signal(how)
    process.wait(PATIENCE)


class Release:
    """A binary and its cluster. Shell lines run in the folder that becomes the archive."""

    def __init__(self, binary: Path, commit: str, stack: ExitStack, shards: int | None = None) -> None:
        self.stack = stack
        top = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.folder = top / "archive"
        self.folder.mkdir()
        self.use(binary)
        # The log stores the members' addresses. With a host for each release, all archives can run side by side.
        self.host = socket.inet_ntoa(bytes.fromhex(f"7f{commit[:6]}"))
        self.variables = {"PATH": f"{top}:{os.defpath}", "TZ": "UTC", "PALISADE_TIMEOUT": "1m"}
        self.commands = re.findall(r"^  ([a-z-]+) ", self.run("palisade --help"), re.MULTILINE)
        # Shards came in the same release as pools.
        self.shards = shards or (2 if "pool" in self.commands else 1)
        self.endpoints = [f"{self.host}:{FIRST_PORT + (node - 1) * self.shards}" for node in NODES]
        self.variables["PALISADE_ENDPOINTS"] = ",".join(self.endpoints)
        self.nodes: list[subprocess.Popen[bytes]] = []
        self.version = 0

    def use(self, binary: Path) -> None:
        link = self.folder.with_name("palisade")
        link.unlink(missing_ok=True)
        link.symlink_to(binary.resolve())

    def pack(self, name: Path) -> None:
        tar = ["tar", "--create", "--xz", "--owner=0", "--group=0", "--numeric-owner", "--sort=name"]
        subprocess.run([*tar, "--file", f"{name}.tar.xz", "."], cwd=self.folder, check=True)

    def run(self, line: str, status: int | None = 0) -> str:
        command = ["sh", "-ec", line]
        done = subprocess.run(command, cwd=self.folder, env=self.variables, capture_output=True, timeout=PATIENCE)
        if status not in (None, done.returncode):
            raise RuntimeError(f"`{line}` exited with {done.returncode}: {done.stderr.decode()}")
        return done.stdout.decode()

    def rows(self, arguments: str, status: int | None = 0) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.run(f"palisade --json {arguments}", status).splitlines()]

    def spawn(self, arguments: str, stderr: int | None = None) -> subprocess.Popen[bytes]:
        command = ["palisade", *shlex.split(arguments)]
        process = subprocess.Popen(command, cwd=self.folder, env=self.variables, stdout=subprocess.PIPE, stderr=stderr)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def format(self) -> None:
        settings = "segment_bytes = 1048576\nlog = 'error'\n"
        if "history" in self.commands:
            # The longest that a node keeps its history.
            settings += "history_days = 3650\n"
        if "certs" in self.commands:
            names = "root nightly" + (" early-revoked late-revoked" if "reserve" in self.commands else "")
            self.run(f"for name in {names}; do palisade certs token $name $name.token >> tokens; done")
            settings += "tokens = '../tokens'\nadmins = ['token:root']\n"
        peers = ",".join(f"{node}={endpoint}" for node, endpoint in enumerate(self.endpoints, 1))
        shards = f"--shards {self.shards}" if self.shards > 1 else ""
        for node in NODES:
            self.run(f"palisade format --cluster test --node {node} --peers {peers} {shards} node-{node}")
        self.configure(lambda text: settings + text)

    def configure(self, change: Callable[[str], str]) -> None:
        for file in self.folder.glob("node-*/palisade.toml"):
            file.write_text(change(file.read_text()))

    def start(self) -> None:
        self.nodes = [self.spawn(f"serve node-{node}") for node in NODES]
        until(
            "the highest version", lambda: self.everywhere(lambda it: it["leader"] and it["version"] == it["supports"])
        )
        self.version = self.rows("status", None)[0]["version"]

    def everywhere(self, holds: Callable[[dict[str, Any]], object]) -> bool:
        """Whether this is true for the status of each shard on each node."""
        rows = [row for row in self.rows("status", None) if row.get("reachable")]
        return len(rows) == len(NODES) * self.shards and all(map(holds, rows))

    def settle(self) -> dict[int, int]:
        """Waits until all nodes have applied the log so far, and returns its last index in each shard."""
        last: dict[int, int] = {}
        for row in self.rows("status", None):
            last[row.get("shard", 0)] = max(row["last"], last.get(row.get("shard", 0), 0))
        until("all nodes", lambda: self.everywhere(lambda it: it["applied"] >= last[it.get("shard", 0)]))
        return last

    def abandon(self, arguments: str, ttl: str = "1h") -> dict[str, Any]:
        """Kills a command that has got its key, so that its session stays. Returns the grant."""
        holder = self.spawn(f"--json {arguments} --ttl {ttl}")
        assert holder.stdout
        grant: dict[str, Any] = json.loads(holder.stdout.readline())
        end(holder)
        return grant

    def abandon_when(self, arguments: str, key: str, holds: Callable[[dict[str, Any]], object]) -> None:
        """The same for a command that prints no grant. It is killed when this is true for the key's description."""
        command = self.spawn(arguments)
        until(f"`{arguments}`", lambda: holds(self.rows(f"describe {key}")[0]))
        end(command)

    def listens(self, port: int) -> bool:
        with suppress(ConnectionRefusedError), socket.create_connection((self.host, port)):
            return True
        return False


def store_locks(it: Release, at: str) -> list[str]:
    """Like each `store_` function, stores keys below `at` and returns the commands that show them."""
    it.run(f"for n in 1 2 3; do palisade lock --owner past --resource {at}-db {at}/free -- true; done")
    it.abandon(f"lock --owner holder --resource {at}-files --hold {at}/held")
    waiter = f"lock --owner waiter --ttl 1h --resource {at}-files --hold {at}/held"
    it.abandon_when(waiter, f"{at}/held", lambda key: key["waiting"])
    for reader in ("reader-1", "reader-2"):
        it.abandon(f"lock --owner {reader} --advisory --shared --hold {at}/shared")
    it.abandon(f"elect --owner leader --value {at}-address {at}/election")
    it.abandon(f"put --owner publisher {at}/ephemeral {at}-value")
    it.abandon(f"lock --owner silent --advisory --quarantine --hold {at}/quarantined", ttl="3s")
    until("the quarantine", lambda: it.rows(f"describe {at}/quarantined")[0]["holders"][0]["standing"] == "quarantined")
    keys = ("free", "held", "shared", "election", "quarantined")
    return [*(f"describe {at}/{key}" for key in keys), "locks", "ls"]


def store_actions(it: Release, at: str) -> list[str]:
    forced, evicted, dead = (
        it.abandon(f"lock --owner {key} --advisory --hold {at}/{key}") for key in ("forced", "evicted", "dead")
    )
    it.run(f"palisade force-release {at}/forced --epoch {forced['epoch']} {WHY} '{at} hang'")
    it.run(f"palisade evict {evicted['session']} {WHY} '{at} leak'")
    it.run(f"palisade report-dead --session {dead['session']} --by olga --evidence '{at} fire'")
    it.run(f"palisade lock --owner past --advisory {at}/retired -- true")
    it.run(f"palisade retire {at}/retired --epoch {it.rows(f'describe {at}/retired')[0]['epoch']} {WHY} unused")
    return [f"describe {at}/{key}" for key in ("forced", "evicted", "dead", "retired")]


def store_jobs(it: Release, at: str) -> list[str]:
    it.run(f"palisade lock --owner past --advisory {at}/noted -- palisade note set '{at} checkpoint'")
    it.run(f"palisade once --owner cron --slot monday {at}/job -- palisade note set '{at} progress'")
    it.run(f"palisade once --owner cron --slot tuesday --tries 1 {at}/job -- sh -c 'exit 3'", None)
    return [f"describe {at}/noted", f"describe {at}/job", "locks --notes"]


def store_policy(it: Release, at: str) -> list[str]:
    rules = RULES + (TEAMS if it.version >= SCHEDULES else "") + (QUOTA if it.version >= LEAPS else "")
    rules = rules.replace("PHASE", at)
    it.run(f"echo {shlex.quote(rules)} | palisade --token-file root.token access apply /dev/stdin")
    it.abandon(f"--token-file nightly.token lock --owner named --advisory --hold {at}/named")
    return [f"describe {at}/named", "access show"]


def store_pools(it: Release, at: str) -> list[str]:
    it.abandon(f"lock --owner worker --advisory --of 3 --hold {at}/pool")
    it.run(f"palisade pool resize {at}/pool 4")
    it.run(f"palisade limits set {'sessions=54321' if at == PHASES[0] else 'waiters-per-key=4321'}")
    return [f"describe {at}/pool", "pool list", "jobs", "limits"]


def store_lasting(it: Release, at: str) -> list[str]:
    it.run(f"palisade set {at}/mode fast; palisade set {at}/mode safe; printf '\\377\\0' | palisade set {at}/bytes -")
    it.run(f"palisade set {at}/deleted soon; palisade delete {at}/deleted")
    it.run(f"palisade once --owner cron --slot monday {at}/paused -- true")
    it.run(f"palisade job pause {at}/paused {WHY} '{at} move'; palisade pool drain {at}/pool 2 {WHY} '{at} repair'")
    return [f"describe {at}/paused", *(f"history {at}/{key}" for key in ("free", "job", "forced", "held"))]


def store_schedules(it: Release, at: str) -> list[str]:
    it.run(f"palisade once --owner cron --schedule '* * * * *' {at}/scheduled -- true")
    it.run(f"palisade job expect {at}/job --schedule '0 4 * * *' --zone UTC --grace 10m")
    it.run(f"palisade access token add {at} {at}.token")
    return [f"describe {at}/scheduled", "access token list"]


def store_reservations(it: Release, at: str) -> list[str]:
    def reserve(key: str, options: str = "", client: str = "palisade") -> None:
        it.run(f"{client} reserve {key} --advisory --reservation run-7 {WHY} '{at} deploy' {options}")

    named, step = "palisade --token-file nightly.token", "lock --advisory --reservation run-7"
    reserve(f"{at}/reserved")
    it.run(f"palisade {step} --owner past {at}/reserved -- true")
    reserve(f"{at}/reserved-by-name", client=named)
    # One step holds the key, and a later step has passed a waiter that is not a step.
    key = f"{at}/stepping"
    reserve(key)
    it.abandon(f"{step} --owner step --hold {key}")
    it.abandon_when(f"lock --advisory --owner outsider --ttl 1h --hold {key}", key, lambda row: row["waiting"] == 1)
    it.abandon_when(f"{step} --owner next-step --ttl 1h --hold {key}", key, lambda row: row["waiting"] == 2)

    reserve(f"{at}/unreserved")
    it.run(f"palisade unreserve {at}/unreserved --reservation run-7")
    reserve(f"{at}/overruled", client=named)
    it.run(f"palisade unreserve {at}/overruled --reservation run-7 --by olga")
    reserve(f"{at}/broken")
    it.run(f"palisade force-release {at}/broken --epoch {it.rows(f'describe {at}/broken')[0]['epoch']} {WHY} stuck")
    reserve(f"{at}/expired", "--for 1s")
    until("the end of a reservation", lambda: not it.rows(f"describe {at}/expired")[0]["holders"])

    # These end after the archive is written. Each key names its term in minutes, and the second term is the longest.
    timed = [f"timed/{at}/{minutes}" for minutes in (5, 366 * 24 * 60)]
    reserve(timed[0], "--for 5m")
    reserve(timed[1], "--for 1m")
    it.run(f"palisade reserve {timed[1]} --reservation run-7 --extend --for 366d")
    names = ("reserved", "reserved-by-name", "stepping", "unreserved", "overruled", "broken", "expired")
    questions = [f"{verb} {at}/{name}" for name in names for verb in ("describe", "history")]
    return [*questions, *(f"history {key}" for key in timed)]


def store_fleets(it: Release, at: str) -> list[str]:
    # While no place is held, a new fleet waits for further members for a tenth of its TTL.
    it.abandon(f"lock --owner worker --advisory --of 3 --hold {at}/fleet")
    member = f"share {at}/fleet --of 3 --max-places 2 --advisory --owner member --ttl 1h -- sleep 1h"
    it.abandon_when(member, f"{at}/fleet", lambda pool: [row["held"] for row in pool.get("members", [])] == [2])
    for owner in ("replaced", "registered"):
        it.abandon(f"put --owner {owner} {at}/registration {owner}-value")
    it.run(f"palisade lock --owner past --advisory --of 2 {at}/retired-pool -- palisade note set '{at} offset'")
    it.run(f"palisade retire {at}/retired-pool {WHY} unused")
    return [f"describe {at}/{key}" for key in ("fleet", "fleet#1", "retired-pool", "retired-pool#0")]


def store_key_history(it: Release, at: str) -> list[str]:
    return [f"history {at}/{key}" for key in ("mode", "deleted")]


def store_forgotten(it: Release, at: str) -> list[str]:
    """A forgotten name leaves a hash, and forgotten dates leave a span."""
    job = f"{at}/full/job"
    slots = ["first", *(f"2026-01-{day:02}" for day in range(1, 32))]
    it.run(f"for slot in {' '.join(slots)}; do palisade once --owner cron --slot $slot {job} -- true; done")
    for slot in slots[:3]:
        it.run(f"palisade once --slot {slot} {job} -- true", 65)
    return [f"describe {job}"]


def store_revocation(it: Release, at: str) -> list[str]:
    it.run(f"palisade access token revoke {at}-revoked")
    return []


def store_tickets(it: Release, at: str) -> list[str]:
    """A session with more ranges of finished tickets than its record in a snapshot can have."""

    def post(path: str, body: dict[str, Any]) -> dict[str, Any]:
        with closing(HTTPConnection(it.host, PROXY_PORT, timeout=PATIENCE)) as connection:
            connection.request("POST", path, json.dumps(body))
            response = connection.getresponse()
            answer: dict[str, Any] = json.load(response)
            assert response.status == 200, answer
            return answer

    proxy = it.spawn(f"proxy --listen {it.host}:{PROXY_PORT}")
    until("the proxy", lambda: it.listens(PROXY_PORT))
    session = post("/v1/sessions/open", {"owner": "gaps", "ttl_ms": 3_600_000, "near": at})["session"]
    for tickets in batched(range(2, 4202, 2), 100, strict=True):
        calls = [{"path": "/v1/release", "body": {"session": session, "ticket": ticket}} for ticket in tickets]
        answers = post("/v1/batch", {"calls": calls})["answers"]
        assert all(answer["status"] == 200 for answer in answers), answers
    end(proxy)
    return []


STORES = (
    (0, store_locks),
    (0, store_actions),
    (JOBS, store_jobs),
    (POLICY, store_policy),
    (POOLS, store_pools),
    (LASTING, store_lasting),
    (SCHEDULES, store_schedules),
    (LEAPS, store_reservations),
    (LEAPS, store_fleets),
    (LEAPS, store_key_history),
    (LEAPS, store_forgotten),
    (LEAPS, store_revocation),
    (LEAPS, store_tickets),
)


def store(it: Release, at: str) -> list[str]:
    return [question for since, write in STORES if it.version >= since for question in write(it, at)]


def write_cluster(it: Release) -> str:
    """Leaves three directories and two backups, and returns what the release says about their contents."""
    it.format()
    often = "snapshot_bytes = 65536\n"
    it.configure(lambda text: often + text)
    it.start()
    if it.version >= LEAPS:
        it.run("palisade limits set ttl-max=1h")
    questions = store(it, PHASES[0])
    early = it.settle()

    def is_in_snapshots() -> bool:
        it.run(f"for n in 1 2 3 4; do palisade put filler/$n {'x' * 8000} -- true; done")
        return it.everywhere(lambda row: row["snapshot"] >= early[row.get("shard", 0)])

    until("the snapshots", is_in_snapshots)
    before = it.settle()
    for node in it.nodes:
        end(node)
    it.configure(lambda text: text.removeprefix(often))
    it.start()
    questions += store(it, PHASES[1])
    if it.version >= LEAPS:
        it.run("palisade limits set ttl-max=45m")
    questions += ["sessions", "resources", "acts"]
    report = "".join(f"$ {line}\n{it.run(f'palisade --json {line}')}" for line in dict.fromkeys(questions))
    it.run("palisade backup running.backup")
    it.settle()
    assert it.everywhere(lambda row: row["snapshot"] <= before[row.get("shard", 0)]), "a snapshot has late data"
    # Two nodes crash, and the other stops in order.
    for node, how in zip(it.nodes, (signal.SIGKILL, signal.SIGKILL, signal.SIGTERM), strict=True):
        end(node, how)
    it.run("palisade backup --offline node-3 stopped.backup")
    return report


def write_ledger(it: Release) -> None:
    """Leaves the ledger of a gate that was killed during a write."""
    arrived, killed = threading.Event(), threading.Event()

    class Upstream(BaseHTTPRequestHandler):
        def do_OPTIONS(self) -> None:
            self.send_response_only(204)
            self.end_headers()

        def do_PUT(self) -> None:
            if self.path == "/unknown":
                arrived.set()
                killed.wait(PATIENCE)
            else:
                self.do_OPTIONS()

    def send(method: str, fence: str) -> HTTPConnection:
        connection = HTTPConnection(it.host, GATE_PORT, timeout=PATIENCE)
        it.stack.callback(connection.close)
        headers = {"Palisade-Fence": fence, "Palisade-Cluster": "77b1c0de00c0ffee"}
        connection.request(method, f"/{fence.split('@')[0]}", headers=headers)
        return connection

    with ThreadingHTTPServer((it.host, 0), Upstream) as upstream:
        threading.Thread(target=upstream.serve_forever, daemon=True).start()
        addresses = f"--listen {it.host}:{GATE_PORT} --admin {it.host}:{GATE_PORT + 100}"
        if b"--new-ledger" in it.spawn("gate --help").communicate()[0]:
            assert it.spawn("gate --dir gate --new-ledger").wait() == 0
        routes = " ".join(f"--protect /{key}={key}" for key in ("orders", "shared", "restored", "unknown"))
        service = f"--upstream http://{it.host}:{upstream.server_port} {routes}"
        gate = it.spawn(f"gate --dir gate {addresses} {service}")
        until("the gate", lambda: it.listens(GATE_PORT))
        for fence in ("orders@7/7", "orders@8/8", "shared@12/10", "restored@9007199254740993/9007199254740993"):
            for method in ("OPTIONS", "PUT"):
                assert send(method, fence).getresponse().status == 204
        assert send("OPTIONS", "unknown@5/5").getresponse().status == 204
        send("PUT", "unknown@5/5")
        assert arrived.wait(PATIENCE)
        end(gate)
        killed.set()
        upstream.shutdown()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the release's `palisade`")
    parser.add_argument("commit", help="the release's abbreviated commit")
    arguments = parser.parse_args()
    name = Path(__file__).resolve().with_name(arguments.commit)
    with ExitStack() as stack:
        release = Release(arguments.binary, arguments.commit, stack)
        write_ledger(release)
        report = write_cluster(release)
        release.pack(name)
    name.with_suffix(".txt").write_text(report)


if __name__ == "__main__":
    main()
