#!/usr/bin/env python3
"""Measures how a fleet shares a pool on three temporary nodes, and prints a Markdown table.

Each member is an asyncio client of the Python library with its own session and connections, and the members are spread
over the nodes' HTTP APIs. The work of a place only records when it starts and stops. bench/README.md has the scenes.
"""

import argparse
import asyncio
import itertools
import json
import logging
import multiprocessing
import os
import resource
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from multiprocessing.process import BaseProcess
from multiprocessing.synchronize import Event
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "net/python"))

import palisade.aio

PATIENCE_S = 120
# Members ask for their shares every second, so a needless move would show within this time.
QUIET_S = 3
COLUMNS = [
    *("Scene", "Moves", "Fewest possible", "Spread of shares", "Starts per place", "Until the last move, s"),
    *("Longest idle place, s", "Leader's CPU per member, ms/s", "Asks per member, 1/s", "Goal"),
]


async def until(condition: Callable[[], object], seconds: float = PATIENCE_S) -> bool:
    end = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < end:
        await asyncio.sleep(0.1)
    return bool(result)


def fetch(url: str, body: bytes | None = None) -> str:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, body, 30) as answer:
        return str(answer.read().decode())


def print_row(*cells: object) -> None:
    print("|", " | ".join(map(str, cells)), "|", flush=True)


def limit_warnings() -> None:
    """On an overloaded machine, every member would repeat the same warnings."""
    count = itertools.count()
    logging.getLogger("palisade").addFilter(lambda _: next(count) < 3)


def verdict(goal: str, is_met: bool) -> str:
    return f"{goal}: {'met' if is_met else '**missed**'}"


class Node:
    """Has the default settings, and serves the HTTP API."""

    def __init__(self, stack: ExitStack, program: Path, folder: Path, base_port: int, number: int) -> None:
        self.number, self.program, self.data = number, program, folder / f"node{number}"
        port = base_port + number
        self.admin, self.url = (f"http://127.0.0.1:{port + offset}" for offset in (100, 300))
        # A server that already listens there must not be taken for ours.
        for offset in (0, 100, 300):
            socket.create_server(("127.0.0.1", port + offset)).close()
        peers = ",".join(f"{peer}=127.0.0.1:{base_port + peer}" for peer in (1, 2, 3))
        options = ["--cluster=bench", f"--node={number}", f"--peers={peers}"]
        subprocess.run([program, "format", *options, self.data], stdout=subprocess.DEVNULL, check=True)
        self.start()
        stack.callback(self.kill)

    def start(self) -> None:
        variables = {"PALISADE_HTTP": self.url.removeprefix("http://"), "PALISADE_LOG": "error"}
        self.process = subprocess.Popen([self.program, "serve", self.data], env=os.environ | variables)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def leads(self) -> bool:
        with suppress(OSError):
            members = json.loads(fetch(f"{self.url}/v1/cluster/overview", b"{}"))["members"]
            return any(member["leads"] and int(member["node"]) == self.number for member in members)
        return False

    def usage(self) -> list[float]:
        """The time, the CPU time of all threads, and the numbers of requests, renewals and grants."""
        lines = fetch(f"{self.admin}/metrics").splitlines()
        names = ("palisade_requests_total", "palisade_renewal_frames_total", "palisade_grants_total")
        counts = [sum(float(line.split()[-1]) for line in lines if line.startswith(name)) for name in names]
        # The clock that clock_getcpuclockid(3) returns on Linux. /proc counts only in steps of 10 ms.
        return [time.monotonic(), time.clock_gettime((~self.process.pid << 3) | 2), *counts]


async def leader_of(nodes: list[Node]) -> Node:
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        for node in nodes:
            if await asyncio.to_thread(node.leads):
                return node
        await asyncio.sleep(0.1)
    raise TimeoutError("the cluster has no leader")


@dataclass
class Scene:
    began: float
    moves: int = 0
    stops: int = 0
    until_last_move: float = 0
    longest_idle: float = 0
    is_balanced: bool = False


class Fleet:
    """The members of one pool, and what their work has recorded. An error in a member ends the task group."""

    def __init__(self, tasks: asyncio.TaskGroup, key: str, urls: list[str], options: argparse.Namespace) -> None:
        self.tasks, self.key, self.urls, self.options = tasks, key, urls, options
        self.members: list[palisade.aio.Client] = []
        self.shares: Counter[palisade.aio.Client] = Counter()
        self.working: set[int | None] = set()
        self.idle_since: dict[int | None, float] = {}
        self.scene = Scene(time.monotonic())
        self.joins, self.last_join = 0, 0.0

    def join(self) -> None:
        first = self.joins % len(self.urls)
        member = palisade.aio.Client(self.urls[first:] + self.urls[:first], ttl=self.options.ttl)
        self.joins, self.last_join = self.joins + 1, time.monotonic()

        async def work(lock: palisade.aio.Lock) -> None:
            place, now, scene = lock.place, time.monotonic(), self.scene
            if place in self.working:
                sys.exit(f"place {place} of {self.key} has two owners")
            scene.moves, scene.until_last_move = scene.moves + 1, now - scene.began
            scene.longest_idle = max(scene.longest_idle, now - self.idle_since.get(place, now))
            self.working.add(place)
            self.shares[member] += 1
            try:
                # The signal to stop cancels this task.
                await asyncio.Future()
            finally:
                self.working.remove(place)
                self.shares[member] -= 1
                self.idle_since[place] = time.monotonic()
                self.scene.stops += 1

        self.members.append(member)
        self.tasks.create_task(member.share(self.key, self.options.places, work, advisory=True))

    async def leave(self, count: int) -> None:
        """Closes the oldest members."""
        leaving, self.members = self.members[:count], self.members[count:]
        await asyncio.gather(*(member.aclose() for member in leaving))

    def spread(self) -> int:
        shares = [self.shares[member] for member in self.members]
        return max(shares) - min(shares)

    def is_balanced(self) -> bool:
        return sum(self.shares[member] for member in self.members) == self.options.places and self.spread() <= 1

    async def start(self) -> None:
        for _ in range(self.options.members):
            self.join()
        if not await until(self.is_balanced, 2 * self.options.ttl + PATIENCE_S):
            raise TimeoutError(f"{len(self.working)} places of {self.key} work, with a spread of {self.spread()}")

    async def settle(self) -> None:
        """Waits until every member may take places from others, which it may from its first renewal after a TTL."""
        await asyncio.sleep(self.last_join + self.options.ttl * 4 / 3 + QUIET_S - time.monotonic())

    @asynccontextmanager
    async def watch(self) -> AsyncIterator[Scene]:
        """Records the block, and what follows until the fleet is at rest."""
        self.scene = scene = Scene(time.monotonic())
        yield scene
        await self.settle()
        await until(self.is_balanced)
        await asyncio.sleep(QUIET_S)
        scene.is_balanced = self.is_balanced()

    def report(self, name: str, fewest: int, goal: str, is_met: bool) -> None:
        scene = self.scene
        counts = [f"{scene.moves:,}", f"{fewest:,}", self.spread(), f"{scene.moves / self.options.places:.3f}"]
        times = [f"{scene.until_last_move:.2f}", f"{scene.longest_idle:.2f}"]
        print_row(name, *counts, *times, "", "", verdict(goal, is_met and scene.is_balanced))


async def join(fleet: Fleet) -> None:
    fewest = fleet.options.places // (len(fleet.members) + 1)
    async with fleet.watch() as scene:
        fleet.join()
    fleet.report("A member joins", fewest, "Fewest moves", scene.moves == fewest)


async def leave(fleet: Fleet) -> None:
    fewest = fleet.shares[fleet.members[0]]
    async with fleet.watch() as scene:
        await fleet.leave(1)
    is_met = scene.moves == fewest and scene.until_last_move <= 2
    fleet.report("A member leaves cleanly", fewest, "Fewest moves, within 2 s", is_met)


async def deploy(fleet: Fleet) -> None:
    """Lasts two TTLs, so that the first new members settle while old members are still being replaced."""
    places, members, overlap = fleet.options.places, len(fleet.members), fleet.options.ttl / 5
    async with fleet.watch() as scene:
        for wave in range(10):
            count = members * (wave + 1) // 10 - members * wave // 10
            for _ in range(count):
                fleet.join()
            await asyncio.sleep(overlap)
            await fleet.leave(count)
    name = f"A rolling deploy with {overlap:g} s of overlap"
    fleet.report(name, places, "At most 1.1 starts", scene.moves <= 1.1 * places)


async def failover(fleet: Fleet, nodes: list[Node]) -> None:
    leader = await leader_of(nodes)
    async with fleet.watch() as scene:
        leader.kill()
        await leader_of(nodes)
        leader.start()
        # By then, a session that the failover has harmed has expired.
        await asyncio.sleep(fleet.options.ttl)
    fleet.report("The leader is killed", 0, "No move", scene.moves == scene.stops == 0)


async def at_rest(nodes: list[Node], pools: int, options: argparse.Namespace, base: float | None = None) -> float:
    """Returns the leader's CPU time per member and second, which should not exceed `base`."""
    leader, members = await leader_of(nodes), pools * options.members
    before = await asyncio.to_thread(leader.usage)
    # Each session is renewed twice in this time.
    await asyncio.sleep(options.ttl * 2 / 3)
    after = await asyncio.to_thread(leader.usage)
    seconds, cpu, requests, renewals, grants = (end - start for start, end in zip(before, after, strict=True))
    cpu, asks, goal = cpu / seconds / members, (requests - renewals) / seconds / members, ""
    # Members that are short of CPU time ask less than once a second, which would flatter the leader.
    if grants or await leader_of(nodes) is not leader or asks < 0.9:
        goal = "**Invalid**: the machine is overloaded"
    elif base:
        goal = verdict("No more CPU per member", cpu <= base)
    name = f"At rest, {members:,} members and {pools * options.places:,} places"
    print_row(name, f"{grants:,.0f}", 0, *[""] * 4, f"{cpu * 1000:.3f}", f"{asks:.2f}", goal)
    return float(cpu)


def run_pool(key: str, urls: list[str], options: argparse.Namespace, is_balanced: Event) -> None:
    """A process with one more pool, which runs until it is killed."""

    async def run() -> None:
        async with asyncio.TaskGroup() as tasks:
            await Fleet(tasks, key, urls, options).start()
            is_balanced.set()

    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # Real members have their own hosts, and do not starve the nodes.
    os.nice(10)
    limit_warnings()
    asyncio.run(run())


async def add_pools(stack: ExitStack, fleet: Fleet) -> list[BaseProcess]:
    """Adds one pool at a time, because members ask four times as often while they lack places."""
    context = multiprocessing.get_context("spawn")
    processes: list[BaseProcess] = []
    for number in range(1, fleet.options.pools):
        is_balanced = context.Event()
        process = context.Process(target=run_pool, args=(f"pool{number}", fleet.urls, fleet.options, is_balanced))
        process.start()
        processes.append(process)
        stack.callback(process.join)
        stack.callback(process.kill)
        if not await until(is_balanced.is_set, 2 * fleet.options.ttl + PATIENCE_S):
            raise TimeoutError(f"the members of pool{number} did not reach their shares\nhint: lower --members")
    await asyncio.sleep(fleet.options.ttl * 4 / 3)
    return processes


async def measure(nodes: list[Node], options: argparse.Namespace) -> None:
    await leader_of(nodes)
    async with asyncio.TaskGroup() as tasks:
        fleet = Fleet(tasks, "pool0", [node.url for node in nodes], options)
        await fleet.start()
        await fleet.settle()
        print_row(*COLUMNS)
        print_row(*["---"] * len(COLUMNS))
        await join(fleet)
        await leave(fleet)
        await deploy(fleet)
        base = await at_rest(nodes, 1, options)
        await failover(fleet, nodes)
        if options.pools > 1:
            with ExitStack() as pools:
                processes = await add_pools(pools, fleet)
                await at_rest(nodes, options.pools, options, base)
                if not all(process.is_alive() for process in processes):
                    sys.exit("the members of a pool have failed, so the last row is too low")
        await fleet.leave(len(fleet.members))


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    add("palisade", type=lambda text: Path(text).resolve(), help="run this server, such as target/release/palisade")
    add("--places", type=int, default=3000, help="give each pool so many places (%(default)s)")
    add("--members", type=int, default=200, help="give each pool so many members (%(default)s)")
    add("--pools", type=int, default=10, help="run so many pools in the last scene; 1 skips it (%(default)s)")
    add("--ttl", type=float, default=30, help="give sessions so many seconds, which scales all scenes (%(default)s)")
    add("--dir", type=Path, default=cache, help="keep the nodes' data below this, on a disk (%(default)s)")
    add("--port", type=int, default=7900, help="listen on ports among the 303 after this one (%(default)s)")
    options = parser.parse_args()
    for is_wrong, message in [
        (not options.palisade.is_file(), f"{options.palisade} is missing; run `cargo build --release`"),
        (not 1 <= options.members <= 900, "--members must be from 1 to 900, because a deploy adds a tenth"),
        (not 1 <= options.places <= 10_000, "--places must be from 1 to 10,000"),
        (options.places > 256 * options.members, "a member holds at most 256 places; raise --members"),
        (not 1 <= options.ttl <= 300, "--ttl must be from 1 to 300"),
        (options.pools < 1, "--pools must be at least 1"),
    ]:
        if is_wrong:
            parser.error(message)
    return options


def main() -> None:
    options = parse()
    limit_warnings()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    for name in [name for name in os.environ if name.startswith("PALISADE_")]:
        del os.environ[name]
    # Each member has several sockets.
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    options.dir.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="palisade-share-", dir=options.dir)))
        nodes = [Node(stack, options.palisade, folder, options.port, number) for number in (1, 2, 3)]
        asyncio.run(measure(nodes, options))


if __name__ == "__main__":
    try:
        main()
    except* (OSError, subprocess.CalledProcessError) as errors:
        sys.exit(str(errors.exceptions[0]))
    except* KeyboardInterrupt:
        sys.exit(130)
