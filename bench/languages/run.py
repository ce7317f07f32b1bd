#!/usr/bin/env python3
"""Measures the clients for Python, Node, Go and Java beside Redis, etcd and ZooKeeper, and prints Markdown tables.

Each language has a workload program. It reads a number of seconds from stdin, lets its callers acquire and release
for so long, each at least once, and prints a line of JSON: `cycles`, `handovers` and `worst_ms`. CPU time is read
from outside, so it includes every thread. bench/peers.md has the method.
"""

import argparse
import json
import os
import select
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
PATIENCE_S = 120
# Node and Java optimise a function only after many calls. Until then, their compilers are what gets measured.
JIT_WARM_CYCLES = {"node": {1: 3_000, 256: 20_000}, "java": {1: 10_000, 32: 10_000, 256: 100_000}}
# A JVM is warm when its compilers have had work for less than this share of three rounds in a row.
JVM_COMPILING_MAX = 0.05
LANGUAGES = {"threads": "Python threads", "asyncio": "Python asyncio", "node": "Node", "go": "Go", "java": "Java"}
PEERS = ["redis", "etcd", "zookeeper"]
# A peer is measured in the languages for which it has a library here.
LIBRARIES = {
    "redis": {"threads": "redis-py", "asyncio": "redis-py", "node": "redlock", "go": "redsync", "java": "Redisson"},
    "redis-pipelined": {"go": "redsync"},
    "etcd": {"threads": "etcd3gw", "asyncio": "aetcd", "node": "etcd3", "go": "clientv3", "java": "jetcd"},
    "zookeeper": {"java": "Curator"},
}
ZOOKEEPER_JARS = (
    "zookeeper zookeeper-jute slf4j-api slf4j-simple netty-all metrics-core commons-cli commons-io snappy-java"
)
JAVA = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]

T = TypeVar("T")
Figures = dict[str, float]


@dataclass(frozen=True)
class Row:
    language: str
    callers: int
    keys: str

    def __str__(self) -> str:
        return f"{self.language}-{self.callers}-{self.keys}"


ROWS = [
    *(Row(language, 256, "new") for language in LANGUAGES),
    *(Row("threads", callers, "own") for callers in (1, 32, 256)),
    *(Row(language, callers, "own") for language in ("asyncio", "node", "go", "java") for callers in (1, 256)),
    *(Row(language, 32, "one") for language in LANGUAGES),
]


@dataclass(frozen=True)
class Servers:
    system: str
    address: str
    pids: list[int]


@dataclass(frozen=True)
class Column:
    """Some servers, and the checkout whose clients the workloads are built with."""

    name: str
    servers: Servers
    checkout: Path
    built: Path

    def label(self, language: str) -> str | None:
        """None if the system is not measured in this language."""
        if self.servers.system not in LIBRARIES:
            return self.name
        library = LIBRARIES[self.servers.system].get(language)
        return library and f"{self.name}, {library}"


def cpu_seconds(pids: Sequence[int]) -> float:
    # The clock that clock_getcpuclockid(3) returns on Linux. /proc counts only in steps of 10 ms.
    return sum(time.clock_gettime((~pid << 3) | 2) for pid in pids)


def compiler_seconds(pids: Sequence[int]) -> dict[Path, float]:
    """How long each compiler thread of these JVMs has run, or has waited for a CPU."""
    seconds = {}
    for thread in (thread for pid in pids for thread in Path(f"/proc/{pid}/task").iterdir()):
        with suppress(FileNotFoundError, ProcessLookupError):  # The thread has ended.
            if "CompilerThre" in (thread / "comm").read_text():
                seconds[thread] = sum(map(int, (thread / "schedstat").read_text().split()[:2])) / 1e9
    return seconds


def post(url: str) -> Any:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, b"{}", 5) as answer:
        return json.load(answer)


def stop(process: subprocess.Popen[str]) -> None:
    process.terminate()
    try:
        process.wait(10)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


class Stage:
    """The servers of one run. They listen on loopback, and are stopped when the stack is closed."""

    def __init__(self, stack: ExitStack, folder: Path, port: int) -> None:
        self.stack, self.folder, self.port = stack, folder, port
        self.log = folder / "servers.log"
        self.started: list[subprocess.Popen[str]] = []

    def start(self, ports: Sequence[int], *command: str | Path) -> int:
        # A server that already listens there must not be taken for ours.
        for port in ports:
            try:
                socket.create_server(("127.0.0.1", port)).close()
            except OSError as error:
                sys.exit(f"cannot listen on port {port}: {error.strerror}\nhint: choose another --port")
        env = {name: value for name, value in os.environ.items() if not name.startswith(("PALISADE_", "ETCD_"))}
        with self.log.open("a") as log:
            self.started.append(subprocess.Popen(command, stdout=log, stderr=log, env=env, text=True))
        self.stack.callback(stop, self.started[-1])
        return self.started[-1].pid

    def wait_for(self, what: str, find: Callable[[], T]) -> T:
        end = time.monotonic() + PATIENCE_S
        while time.monotonic() < end and all(process.poll() is None for process in self.started):
            try:
                return find()
            except OSError, KeyError, StopIteration:
                time.sleep(0.1)
        sys.exit(f"{what} did not start. The servers' log ends with:\n{self.log.read_text()[-2000:]}")

    def palisade(self, program: Path, generator: Path | None) -> Servers:
        ports = [self.port + 300 + node for node in (1, 2, 3)]
        dev = self.start(ports, program, "dev", "--dir", self.folder / f"palisade{self.port}", "--port", str(self.port))
        urls = [f"http://127.0.0.1:{port}" for port in ports]

        def leader() -> int:
            return next(int(m["node"]) for m in post(f"{urls[0]}/v1/cluster/overview")["members"] if m["leads"])

        urls.insert(0, urls.pop(self.wait_for("Palisade", leader) - 1))
        nodes = [int(pid) for file in Path(f"/proc/{dev}/task").glob("*/children") for pid in file.read_text().split()]
        if len(nodes) != 3:
            sys.exit(f"cannot read the CPU time of the nodes: /proc lists {len(nodes)} children of `palisade dev`")
        if generator:
            self.fill(generator)
        return Servers("palisade", ",".join(urls), nodes)

    def fill(self, generator: Path) -> None:
        """Fills Palisade's records of free keys, which would take these clients minutes."""
        options = f"--new-keys --warmup 0 --duration 0.01 --endpoints 127.0.0.1:{self.port + 1}"
        subprocess.run([generator, "load", *options.split()], stdout=subprocess.DEVNULL, check=True)

    def redis(self) -> Servers:
        port = self.port + 10
        options = f"--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always"
        # The CPU time of a forked child would not be counted.
        no_forks = ["--save", "", "--auto-aof-rewrite-percentage", "0"]
        pid = self.start([port], "redis-server", *options.split(), *no_forks, "--dir", self.folder)
        self.wait_for("Redis", lambda: socket.create_connection(("127.0.0.1", port)).close())
        return Servers("redis", f"127.0.0.1:{port}", [pid])

    def etcd(self, program: Path) -> Servers:
        ports = {f"etcd{n}": (self.port + 11 + n, self.port + 14 + n) for n in range(3)}
        members = ",".join(f"{name}=http://127.0.0.1:{peer}" for name, (_, peer) in ports.items())
        pids = []
        for name, (client, peer) in ports.items():
            options = [f"--name={name}", f"--data-dir={self.folder / name}", f"--initial-cluster={members}"]
            options += [f"--{use}-client-urls=http://127.0.0.1:{client}" for use in ("listen", "advertise")]
            options += [f"--{use}-peer-urls=http://127.0.0.1:{peer}" for use in ("listen", "initial-advertise")]
            pids.append(self.start([client, peer], program, "--log-level=warn", *options))

        def leads(port: int) -> bool:
            status = post(f"http://127.0.0.1:{port}/v3/maintenance/status")
            return bool(status["leader"] == status["header"]["member_id"])

        leader = self.wait_for("etcd", lambda: next(port for port, _ in ports.values() if leads(port)))
        return Servers("etcd", f"127.0.0.1:{leader}", pids)

    def zookeeper(self, jars: Path) -> Servers:
        ports = {n: [self.port + first + n for first in (20, 23, 26)] for n in (1, 2, 3)}
        settings = ["tickTime=2000", "initLimit=10", "syncLimit=5", "clientPortAddress=127.0.0.1"]
        settings += ["admin.enableServer=false", "4lw.commands.whitelist=srvr"]
        settings += [f"server.{n}=127.0.0.1:{quorum}:{election}" for n, (_, quorum, election) in ports.items()]
        java = [*JAVA, "-Xms512m", "-Xmx512m", "-cp", ":".join(f"{jars}/{jar}.jar" for jar in ZOOKEEPER_JARS.split())]
        # Curator leaves an empty node for each key. Deleting those would take commits in the rounds of other systems.
        java.append("-Dznode.container.checkIntervalMs=86400000")
        pids = []
        for n, own in ports.items():
            data = self.folder / f"zookeeper{n}"
            data.mkdir()
            (data / "myid").write_text(f"{n}\n")
            (data / "zoo.cfg").write_text("\n".join([*settings, f"dataDir={data}", f"clientPort={own[0]}"]))
            pids.append(self.start(own, *java, "org.apache.zookeeper.server.quorum.QuorumPeerMain", data / "zoo.cfg"))

        def leads(port: int) -> bool:
            with socket.create_connection(("127.0.0.1", port), 5) as connection, connection.makefile() as answer:
                connection.sendall(b"srvr")
                return "Mode: leader" in answer.read()

        leader = self.wait_for("ZooKeeper", lambda: next(port for port, *_ in ports.values() if leads(port)))
        return Servers("zookeeper", f"127.0.0.1:{leader}", pids)


def build(checkout: Path, built: Path, languages: set[str], peers: Path | None) -> None:
    """Compiles this checkout's clients, and writes nothing into it."""
    built.mkdir()
    if "node" in languages:
        modules = ROOT / "node_modules"
        if not (modules / "typescript").exists():
            subprocess.run(["npm", "ci", "--ignore-scripts"], cwd=ROOT, stdout=sys.stderr, check=True)
        shutil.copy(checkout / "package.json", built)
        shutil.copytree(checkout / "net/node", built / "net/node", ignore=shutil.ignore_patterns("dist", "examples"))
        (built / "node_modules").symlink_to(modules)
        subprocess.run(["node", built / "net/node/build.mjs"], check=True)
    if "go" in languages:
        module = f"-modfile={shutil.copy(HERE / 'go.mod', built)}"
        shutil.copy(HERE / "go.sum", built)
        for go in (
            ["mod", "edit", module, f"-replace=palisade.invalid/palisade={checkout}/net/go"],
            ["build", module, "-buildvcs=false", f"-tags={'peers' if peers else ''}", "-o", f"{built}/workload"],
        ):
            subprocess.run(["go", *go], cwd=HERE, env={**os.environ, "CGO_ENABLED": "0"}, stdout=sys.stderr, check=True)
    if "java" in languages:
        copy = ["mvn", "-B", "-q", "dependency:copy-dependencies", f"-DoutputDirectory={built.resolve()}/jars"]
        subprocess.run(copy, cwd=f"{checkout}/net/java", stdout=sys.stderr, check=True)
        jars = [f"{built}/jars/*", *(f"{peers}/java/{peer}/*" for peer in PEERS if peers)]
        javac = ["javac", "-d", f"{built}", "-sourcepath", f"{checkout}/net/java/src/main/java", "-cp", ":".join(jars)]
        if peers:
            javac.append("-proc:none")
            javac += map(str, HERE.glob("peers/*.java"))
        subprocess.run([*javac, HERE / "Workload.java"], stdout=sys.stderr, check=True)


class Workload:
    """One process with the callers of a row."""

    def __init__(self, stack: ExitStack, row: Row, column: Column, peers: Path | None) -> None:
        self.name, self.servers = f"{row} with {column.name}", column.servers
        words = [column.servers.system, column.servers.address, str(row.callers), row.keys]
        python = f"{peers}/python/bin/python" if peers else sys.executable
        classes = f"{column.built}:{peers}/java/{column.servers.system}/*" if peers else f"{column.built}"
        command = {
            "node": ["node", f"{HERE}/workload.mjs", *words, f"{column.built}/net/node/dist/index.js"],
            "go": [f"{column.built}/workload", *words],
            "java": [*JAVA, "-cp", f"{classes}:{column.built}/jars/*", "Workload", *words],
        }.get(row.language, [python, f"{HERE}/workload.py", *words, row.language])
        env = {name: value for name, value in os.environ.items() if not name.startswith("PALISADE_")}
        env |= {"PALISADE_URL": column.servers.address, "PYTHONPATH": f"{column.checkout}/net/python", "no_proxy": "*"}
        env["PYTHONDONTWRITEBYTECODE"] = "1"
        if peers:
            env["NODE_PATH"] = f"{peers}/node/node_modules"
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env, text=True)
        stack.callback(stop, self.process)

    def run(self, seconds: float) -> Figures:
        def clocks() -> tuple[float, float, float]:
            return time.monotonic(), cpu_seconds([self.process.pid]), cpu_seconds(self.servers.pids)

        assert self.process.stdout
        before = clocks()
        print(seconds, file=self.process.stdin, flush=True)
        is_ready = select.select([self.process.stdout], [], [], seconds + PATIENCE_S)[0]
        if not (line := self.process.stdout.readline() if is_ready else ""):
            raise ChildProcessError(f"{self.name} {'failed' if is_ready else 'did not finish its round'}")
        wall, client, servers = (end - start for start, end in zip(before, clocks(), strict=True))
        counts = json.loads(line)
        return {
            "rate": counts["cycles"] / wall,
            "client": client / counts["cycles"] * 1e6,
            "servers": servers / counts["cycles"] * 1e6,
            "handovers": counts["handovers"] / seconds,
            "worst_ms": counts["worst_ms"],
            "cycles": counts["cycles"],
        }

    def warm_up(self, cycles: int, seconds_max: float) -> bool:
        """Whether it made so many cycles in time, and all its JVMs are warm, including those of the servers."""
        # The first round only loads the libraries and connects.
        done, calm_rounds = self.run(0.001)["cycles"], 0
        pids = [self.process.pid, *self.servers.pids]
        end = time.monotonic() + seconds_max
        while (began := time.monotonic()) < end:
            before = compiler_seconds(pids)
            done += self.run(min(end - began, 0.5))["cycles"]
            busy = [seconds - before.get(thread, 0) for thread, seconds in compiler_seconds(pids).items()]
            is_calm = max(busy, default=0) < JVM_COMPILING_MAX * (time.monotonic() - began)
            calm_rounds = calm_rounds + 1 if is_calm else 0
            if done >= cycles and (not busy or calm_rounds >= 3):
                return True
        return cycles == 0


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 99.95 else f"{value:.1f}" if value >= 2 or value == 0 else f"{value:.2f}"


def measure(row: Row, columns: list[Column], options: argparse.Namespace, peers: Path | None) -> list[str]:
    """The lines of a row in its table, one for each column."""
    labels = {column.name: label for column in columns if (label := column.label(row.language))}
    rounds: dict[str, list[Figures]] = {name: [] for name in labels}
    with ExitStack() as stack:
        turns = [(column.name, Workload(stack, row, column, peers)) for column in columns if column.name in labels]
        cycles = JIT_WARM_CYCLES.get(row.language, {}).get(row.callers, 0)
        seconds_max = options.warmup * (12 if row.language == "java" else 1)
        is_warm = {name: workload.warm_up(cycles, seconds_max) for name, workload in turns}
        for _ in range(options.rounds):
            for name, workload in turns:
                rounds[name].append(workload.run(options.duration))
            # So that a drift of the machine favours none.
            turns.reverse()

    def cell(name: str, figure: str) -> str:
        text = number(statistics.median(figures[figure] for figures in rounds[name]))
        if name == "Redis" or row.keys == "one" or "Redis" not in rounds:
            return text
        pairs = zip(rounds[name], rounds["Redis"], strict=True)
        return f"{text} ({number(statistics.median(ours[figure] / theirs[figure] for ours, theirs in pairs))})"

    language = LANGUAGES[row.language]
    shown = ["handovers", "worst_ms"] * (row.keys == "one") + ["rate", "client", "servers"]
    return [
        f"| {f'{language}, {row.callers}' if nth == 0 else ''} | {labels[name]}"
        f"{'' if is_warm[name] else ' †'} | {' | '.join(cell(name, figure) for figure in shown)} |"
        for nth, name in enumerate(rounds)
    ]


def print_tables(rows: list[Row], columns: list[Column], options: argparse.Namespace, peers: Path | None) -> int:
    """Prints each row when it is measured. Returns how many have failed."""
    failures, has_cold = 0, False
    costs = ["Cycles/s", "Client CPU, µs", "Server CPU, µs"]
    for keys, title, head in [
        ("new", "A new key for each cycle", costs),
        ("own", "A key for each caller", costs),
        ("one", "Waiters for one key", ["Hand-overs/s", "Worst wait, ms", *costs]),
    ]:
        if chosen := [row for row in rows if row.keys == keys]:
            print(f"\n{title}:\n\n| Callers | System | {' | '.join(head)} |\n|{'---|' * (2 + len(head))}")
        for row in chosen:
            try:
                lines = "\n".join(measure(row, columns, options, peers))
            except OSError as error:
                lines, failures = f"| {row} | not measured: {error} |", failures + 1
            has_cold |= "†" in lines
            print(lines, flush=True)
    print(f"\nMedians of {options.rounds} rounds of {options.duration:g} s. CPU time is for one cycle.")
    if "redis" in options.peers:
        print("Brackets hold the ratio to Redis.")
    if has_cold:
        print("† The warm-up was too short for a JIT compiler, so the CPU time may be too high.")
    return failures


def parse() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("rows", nargs="*", metavar="ROW", help=f"measure only rows that contain this: {', '.join(map(str, ROWS))}")
    add("--palisade", type=path, default=ROOT / "target/release/palisade", help="run this server (%(default)s)")
    add("--against", type=path, metavar="CHECKOUT", help="also measure the clients of this checkout")
    add("--against-server", type=path, metavar="PROGRAM", help="also measure this server, on ports that are 400 higher")
    add("--peers", default=",".join(PEERS), help="compare with these; may be empty (%(default)s)")
    add("--peers-dir", type=path, default=CACHE / "palisade-peers", help="install the peers here (%(default)s)")
    add("--dir", type=path, default=CACHE, help="keep the servers' data below this, on a disk (%(default)s)")
    add("--port", type=int, default=7900, help="listen on the 303 ports after this one (%(default)s)")
    add("--rounds", type=int, default=3, help="measure each system so often (%(default)s)")
    add("--duration", type=float, default=1.5, help="count so many seconds in each round (%(default)s)")
    add("--warmup", type=float, default=10, help="limit a warm-up to so many seconds, times 12 in Java (%(default)s)")
    options = parser.parse_args()
    options.peers = set(options.peers.split(",")) - {""}
    options.rows = [row for row in ROWS if any(word in str(row) for word in options.rows or [""])]
    options.generator = options.palisade.with_name("palisade-bench")
    options.fills = options.warmup > 0 and any(row.keys == "new" for row in options.rows)
    for is_wrong, message in [
        (not options.rows, "no row has such a name; --help lists the rows"),
        (options.peers - set(PEERS), f"--peers takes any of {', '.join(PEERS)}, or nothing"),
        (options.rounds < 1 or options.duration <= 0, "--rounds and --duration must be above 0"),
        (not options.palisade.is_file(), f"{options.palisade} is missing; run `cargo build --release`"),
        (options.fills and not options.generator.is_file(), f"{options.generator} is missing; see bench/peers.md"),
        (options.against_server and not options.against_server.is_file(), "--against-server is not a file"),
        (options.against and not (options.against / "net/python").is_dir(), "--against is not a checkout of Palisade"),
        ("redis" in options.peers and not shutil.which("redis-server"), "redis-server is missing; install it"),
    ]:
        if is_wrong:
            parser.error(message)
    return options


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    peers = options.peers_dir if options.peers else None
    if peers:
        subprocess.run([HERE.parent / "install-peers", peers], stdout=sys.stderr, check=True)
    options.dir.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="palisade-languages-", dir=options.dir)))
        languages = {row.language for row in options.rows}
        build(ROOT, folder / "ours", languages, peers)
        if options.against:
            build(options.against, folder / "other", languages, peers)
        stage, generator = Stage(stack, folder, options.port), options.generator if options.fills else None
        palisade = stage.palisade(options.palisade, generator)
        columns = [Column("Palisade", palisade, ROOT, folder / "ours")]
        if options.against:
            columns.append(Column("Palisade, other checkout", palisade, options.against, folder / "other"))
        if options.against_server:
            other = Stage(stack, folder, options.port + 400).palisade(options.against_server, generator)
            columns.append(Column("Palisade, other server", other, ROOT, folder / "ours"))
        if "redis" in options.peers:
            redis = stage.redis()
            columns.append(Column("Redis", redis, ROOT, folder / "ours"))
            columns.append(Column("Redis, pipelined", replace(redis, system="redis-pipelined"), ROOT, folder / "ours"))
        if "etcd" in options.peers:
            etcd = stage.etcd(options.peers_dir / "root-etcd-server/usr/bin/etcd")
            columns.append(Column("etcd", etcd, ROOT, folder / "ours"))
        if "zookeeper" in options.peers and languages & set(LIBRARIES["zookeeper"]):
            zookeeper = stage.zookeeper(options.peers_dir / "root-zk/usr/share/java")
            columns.append(Column("ZooKeeper", zookeeper, ROOT, folder / "ours"))
        return 1 if print_tables(options.rows, columns, options, peers) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"{error}\nhint: bench/peers.md lists what must be installed")
    except KeyboardInterrupt:
        sys.exit(130)
