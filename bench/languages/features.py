#!/usr/bin/env python3
"""Times each feature through the command line and the HTTP API, beside etcd, and prints a Markdown table for each size.

A cluster of size N has N held locks, N lasting keys, N/10 jobs, and a history of about 5 N grants. etcd has the keys.
"""

import argparse
import base64
import http.client
import itertools
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from run import CACHE, HERE, ROOT, Stage, number, stop

VALUE = "v" * 100
TTL_MS = 300_000
# Each feature runs for about so long, but at least three times.
SECONDS_EACH = 0.5

# The feature, the arguments of palisade, and those of etcdctl. {n} differs in each run.
COMMANDS = [
    ("Start", "--version", "version"),
    ("Lock", "lock --advisory k -- true", "lock k true"),
    ("Place of a pool of 3,000", "lock --advisory --of 3000 pool -- true", None),
    ("Job, new slot", "once job --slot s{n} -- true", None),
    ("Job, slot is done", "once job --slot s0 -- true", None),
    ("Set a key", "set one v{n}", "put one v{n}"),
    ("Get a key", "get one", "get one"),
    ("List all keys", "ls values/", "get --prefix values/"),
    ("List all keys as JSON", "--json ls values/", "-w json get --prefix values/"),
    ("List held locks", "locks --held", None),
    ("Search locks", "locks --search absent", None),
    ("Describe a lock", "describe k", None),
    ("List sessions", "sessions", None),
    ("List jobs", "jobs", None),
    ("Status", "status", "endpoint status --cluster"),
    ("Usage", "usage", None),
    ("History of a busy key", "history k", None),
    ("History of an old key", "history oldest", None),
    ("Backup", "backup --force {dir}/backup", "snapshot save {dir}/snapshot"),
    ("Verify a backup", "backup --verify {dir}/backup", None),
]

Timed = Callable[[int], object]


class Api:
    """One kept connection."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address.removeprefix("http://"), timeout=60)

    def post(self, path: str, **body: object) -> Any:
        self.connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        text = response.read()
        if response.status != 200:
            sys.exit(f"{path} failed with status {response.status}: {text.decode()}")
        return json.loads(text)

    def batch(self, path: str, bodies: Iterable[dict[str, object]]) -> None:
        for part in itertools.batched(bodies, 64, strict=False):
            for answer in self.post("/v1/batch", calls=[{"path": path, "body": body} for body in part])["answers"]:
                if answer["status"] != 200:
                    sys.exit(f"{path} failed: {answer['body']}")

    def list_all(self, prefix: str) -> None:
        page = self.post("/v1/keys/list", prefix=prefix, limit=1000)
        while page["more"]:
            page = self.post("/v1/keys/list", prefix=prefix, limit=1000, after=page["items"][-1]["key"])


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def fill(ours: Api, etcd: Api, size: int) -> None:
    keys = [f"values/{n:08}" for n in range(size)]
    own = {"session": ours.post("/v1/sessions/open", ttl_ms=TTL_MS)["session"]}
    tickets = itertools.count(1)
    changes = ([{"key": key, "value": VALUE} for key in part] for part in itertools.batched(keys, 8, strict=False))
    ours.batch("/v1/keys/write", ({**own, "ticket": next(tickets), "changes": each} for each in changes))
    for part in itertools.batched(range(size // 10), 1000, strict=False):
        runs = {next(tickets): f"jobs/{n}" for n in part}
        ours.batch("/v1/jobs/once", ({**own, "ticket": run, "key": key, "slot": "a"} for run, key in runs.items()))
        ours.batch("/v1/jobs/finish", ({**own, "ticket": next(tickets), "holds": run, "status": 0} for run in runs))
    for some in itertools.batched(keys, 128, strict=False):
        puts = [{"request_put": {"key": encoded(key), "value": encoded(VALUE)}} for key in some]
        etcd.post("/v3/kv/txn", success=puts)


def command(program: list[str], words: str, folder: Path) -> Timed:
    def run(n: int) -> None:
        done = subprocess.run([*program, *words.format(n=n, dir=folder).split()], capture_output=True, check=False)
        if done.returncode:
            sys.exit(f"`{words}` failed with status {done.returncode}: {done.stderr.decode()}")

    return run


def first_lines(program: list[str], words: str, lines: int) -> Timed:
    """For a command that does not end."""

    def run(_: int) -> None:
        with subprocess.Popen([*program, *words.split()], stdout=subprocess.PIPE) as process:
            assert process.stdout
            left = lines
            while left > 0 and (piece := os.read(process.stdout.fileno(), 1 << 20)):
                left -= piece.count(b"\n")
            process.kill()
        if left > 0:
            sys.exit(f"`{words}` ended early")

    return run


def requests(ours: Api, etcd: Api) -> list[tuple[str, Timed, Timed | None]]:
    session, one = ours.post("/v1/sessions/open", ttl_ms=TTL_MS)["session"], encoded("one")
    changes = [{"key": "one", "value": VALUE}]
    return [
        (
            "HTTP: set a key",
            lambda n: ours.post("/v1/keys/write", session=session, ticket=n + 1, changes=changes),
            lambda _: etcd.post("/v3/kv/put", key=one, value=encoded(VALUE)),
        ),
        (
            "HTTP: get a key",
            lambda _: ours.post("/v1/keys/get", key="one"),
            lambda _: etcd.post("/v3/kv/range", key=one),
        ),
        (
            "HTTP: list all keys",
            lambda _: ours.list_all("values/"),
            lambda _: etcd.post("/v3/kv/range", key=encoded("values/"), range_end=encoded("values0")),
        ),
        ("HTTP: describe a lock", lambda _: ours.post("/v1/locks/describe", key="k"), None),
        ("HTTP: history of an old key", lambda _: ours.post("/v1/locks/history", key="oldest"), None),
    ]


def median_ms(*turns: Timed) -> list[float]:
    """The first run of each is not counted."""
    times: list[list[float]] = [[] for _ in turns]
    end = time.monotonic() + SECONDS_EACH * len(turns)
    for n in itertools.takewhile(lambda n: n <= 3 or time.monotonic() < end, itertools.count()):
        for timed, own in zip(turns, times, strict=True):
            began = time.monotonic()
            timed(n)
            own.append((time.monotonic() - began) * 1000)
    return [statistics.median(own[1:]) for own in times]


def measure(stack: ExitStack, folder: Path, size: int, options: argparse.Namespace) -> None:
    stage, endpoints = Stage(stack, folder, options.port), f"127.0.0.1:{options.port + 1}"
    url = stage.palisade(options.palisade, None).address.split(",")[0]
    address = stage.etcd(options.peers_dir / "root-etcd-server/usr/bin/etcd").address
    palisade = [str(options.palisade), "--endpoints", endpoints]
    etcdctl = [str(options.peers_dir / "root-etcd-client/usr/bin/etcdctl"), "--endpoints", address]

    command(palisade, "lock --advisory oldest -- true", folder)(0)
    command(palisade, f"limits set lasting-keys={2 * size} sessions={2 * size + 10_000}", folder)(0)
    load = [options.palisade.with_name("palisade-bench"), "load", "--endpoints", endpoints, "--warmup", "0"]
    grants = f"--new-keys --rate 50000 --duration {size / 10_000} --setup-rate 1000000"
    subprocess.run([*load, *grants.split()], capture_output=True, check=True)
    holders = f"--idle {size} --sessions 1 --connections 1 --rate 1 --duration 3600 --setup-rate 1000000"
    stack.callback(
        stop,
        subprocess.Popen([*load, *holders.split()], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, text=True),
    )
    fill(Api(url), Api(address), size)
    held = [*palisade, "--json", "locks", "--held"]
    stage.wait_for("The holders", lambda: next(n for n in [subprocess.check_output(held).count(b"\n")] if n >= size))

    def show(feature: str, ours: Timed, theirs: Timed | None) -> None:
        ms = median_ms(ours, theirs) if theirs else median_ms(ours)
        peer = f"{number(ms[1])} | {ms[0] / ms[1]:.2f}" if theirs else "- | -"
        print(f"| {feature} | {number(ms[0])} | {peer} |", flush=True)

    print(f"\nSize {size:,}:\n\n| Feature | Palisade, ms | etcd, ms | Ratio |\n|---|---|---|---|")
    for feature, words, peer in COMMANDS:
        show(feature, command(palisade, words, folder), command(etcdctl, peer, folder) if peer else None)
    # etcdctl prints three lines for each event.
    show(
        "Watch all keys from the start",
        first_lines(palisade, "watch values/", size),
        first_lines(etcdctl, "watch --rev 1 --prefix values/", 3 * size),
    )
    for row in requests(Api(url), Api(address)):
        show(*row)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("--sizes", type=int, nargs="+", default=[100, 100_000], help="measure clusters of these sizes (%(default)s)")
    add("--palisade", type=Path, default=ROOT / "target/release/palisade", help="run this program (%(default)s)")
    add("--peers-dir", type=Path, default=CACHE / "palisade-peers", help="install etcd here (%(default)s)")
    add("--dir", type=Path, default=CACHE, help="keep the servers' data below this, on a disk (%(default)s)")
    add("--port", type=int, default=7900, help="listen on the 303 ports after this one (%(default)s)")
    options = parser.parse_args()
    if min(options.sizes) < 10:
        parser.error("--sizes must be at least 10")
    for program in options.palisade, options.palisade.with_name("palisade-bench"):
        if not program.is_file():
            parser.error(f"{program} is missing; see bench/peers.md")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    # They would send the commands to another cluster, or change what the commands do.
    for name in [name for name in os.environ if name.startswith(("PALISADE_", "ETCDCTL_"))]:
        del os.environ[name]
    subprocess.run([HERE.parent / "install-peers", options.peers_dir], stdout=sys.stderr, check=True)
    options.dir.mkdir(parents=True, exist_ok=True)
    for size in options.sizes:
        with ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="palisade-features-", dir=options.dir))
            measure(stack, Path(folder), size, options)


if __name__ == "__main__":
    try:
        main()
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"{error}\nhint: bench/peers.md lists what must be installed")
    except KeyboardInterrupt:
        sys.exit(130)
