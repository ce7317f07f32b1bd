#!/usr/bin/env python3
"""Lets 0.1.5 and 0.2.0 write the archives in rare/, whose states no later release can write. See README.md."""

import argparse
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from write import NODES, PATIENCE, Release, until

# The start of 2100, so that a leap to the present date does not pass the restored numbers anyway.
FUTURE = 4_102_444_800


def kill(it: Release) -> None:
    for node in it.nodes:
        node.kill()
    for node in it.nodes:
        node.wait()


def restore(it: Release, options: list[str], clock: int | None = None) -> None:
    """Restores each node with its own options. From then on, the release's wall clock starts at `clock`."""
    it.start()
    it.run("palisade set kept saved; palisade backup saved")
    kill(it)
    if clock:
        library = it.run("faketime -m -f +0 printenv LD_PRELOAD").strip()
        offset = f"{clock - int(time.time()):+}"
        it.variables |= {"LD_PRELOAD": library, "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    peers = ",".join(f"{node}={endpoint}" for node, endpoint in enumerate(it.endpoints, 1))
    for node, own in zip(NODES, options, strict=True):
        place = f"--cluster test --peers {peers} --node {node} node-{node}"
        it.run(f"rm -r node-{node}; palisade restore saved --no-wait {own} {place}")
    it.run("rm -r saved")


def provisional(times: list[int], it: Release) -> None:
    restore(it, [f"--as-of {seconds}" for seconds in times], min(times))


def interrupted(words: str, has_raised: bool, it: Release) -> None:
    """Kills the first start when node 1 logs these words. The release can be quicker, so this may repeat."""

    def snapshots() -> list[str]:
        return [it.run(f"cat $(find node-{node} -name '*snap*' -type f) | cksum") for node in NODES]

    def attempt() -> bool:
        it.run("rm -r node-*; cp -a ../restored/node-* .")
        it.nodes = [it.spawn(f"--log info serve node-{node}", stderr=subprocess.STDOUT) for node in NODES]
        for node, awaited in zip(it.nodes, (words, formed, formed), strict=True):
            assert node.stdout
            assert any(awaited.encode() in line for line in node.stdout)
        kill(it)
        return [now != then for now, then in zip(snapshots(), before, strict=True)] == [has_raised, False, False]

    provisional([FUTURE, FUTURE, FUTURE + 3_600], it)
    it.run("mkdir ../restored; cp -a node-* ../restored")
    before, formed = snapshots(), "the cluster is formed"
    until(f"a kill just after '{words}'", attempt)


def far_ahead(it: Release) -> None:
    restore(it, [f"--epoch-floor {2**60}"] * len(NODES))
    it.start()
    it.run("palisade lock --advisory k -- true")
    it.settle()
    kill(it)


def seen_ttl(next_release: Path, it: Release) -> None:
    """Only one shard has seen a long TTL. The next release tells the other shard in its log."""
    it.start()
    it.run("palisade lock --advisory --ttl 20m a -- true")
    it.settle()
    kill(it)
    it.use(next_release)
    it.start()

    def is_told() -> bool:
        return all(shard["limits"]["ttl_max"]["value"] == 1_200_000 for shard in it.rows("limits")[0]["shards"])

    until("the limit in all shards", is_told)
    it.settle()
    kill(it)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, help="the `palisade` of 0.1.5")
    parser.add_argument("new", type=Path, help="the `palisade` of 0.2.0")
    arguments = parser.parse_args()
    states: list[tuple[str, int, Callable[[Release], None]]] = [
        ("provisional-past", 1, partial(provisional, [int(time.time()) + PATIENCE] * 3)),
        ("provisional-unequal", 1, partial(provisional, [FUTURE, FUTURE + 7_200, FUTURE + 3_600])),
        ("provisional-shards", 2, partial(provisional, [FUTURE + 3_600, FUTURE, FUTURE + 7_200])),
        ("provisional-formed", 1, partial(interrupted, "the cluster is formed", False)),
        ("provisional-raised", 1, partial(interrupted, "chose the floors", True)),
        ("far-ahead", 2, far_ahead),
        ("seen-ttl", 2, partial(seen_ttl, arguments.new)),
    ]
    for number, (name, shards, write) in enumerate(states, 1):
        with ExitStack() as stack:
            release = Release(arguments.old, f"0f0f{number:02x}", stack, shards)
            release.format()
            write(release)
            release.pack(Path(__file__).resolve().with_name("rare") / name)


if __name__ == "__main__":
    main()
