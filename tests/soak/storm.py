#!/usr/bin/env python3
"""Runs callers against a real cluster while faults occur, and checks what the callers saw. See README.md.

The program is PALISADE_BIN, or `palisade` in PATH. The exit status is 0 if the run passed, 1 if a rule was violated,
and 2 if the run was incomplete.
"""

import argparse
import logging
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
from pathlib import Path

import ledger
import network
import stages
from cluster import Cluster
from faults import FAULTS
from keys import SHARDS_MAX
from report import INCOMPLETE, report
from world import World


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("seed", type=int, help="choose the order of the faults and some settings")
    add("seconds", type=float, nargs="?", help="cause faults for this long (default: cause each fault once)")
    add("--faults", help="cause `all` (default), `none`, `mild` (no outage of all shards), or NAME,NAME,...")
    add("--shards", type=int, choices=range(1, SHARDS_MAX + 1), help="start with this many shards (default: by seed)")
    add("--in-node", action="store_true", help="serve HTTP from the nodes, and start no proxies")
    add("--soak", action="store_true", help="check for leaks, under less load and by default with `--faults transfer`")
    add("--plant", action="store_true", help="force-release locks without recording it, so that the run must fail")
    add("--loopback", action="store_true", help="use no network namespaces, and skip the faults that need them")
    add("--port", type=int, default=13000, help="listen on ports from PORT to PORT + 169 (default: 13000)")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="change a setting of the nodes")
    add("--keep", type=Path, metavar="DIR", help="save the ledger and the logs in DIR")
    # The script passes this option to itself when it enters the namespace.
    add("--hub", help=argparse.SUPPRESS)
    options = parser.parse_args()
    options.faults = options.faults or ("transfer" if options.soak else "all")
    if options.faults not in ("all", "none", "mild") and (unknown := set(options.faults.split(",")) - set(FAULTS)):
        parser.error(f"unknown fault `{min(unknown)}`\nhint: choose from {', '.join(FAULTS)}")
    if options.seconds is None and (options.soak or options.faults == "none"):
        parser.error("--soak and `--faults none` need a number of seconds")
    if not all("=" in setting for setting in options.set):
        parser.error("--set needs KEY=VALUE")
    return options


def chosen_faults(options):
    def is_possible(fault):
        return not (fault.needs_network and options.loopback) and not (fault.needs_proxies and options.in_node)

    def is_chosen(fault):
        if options.faults == "mild":
            return fault.outage != "all"
        return options.faults == "all" or fault.name in options.faults.split(",")

    return [fault for fault in FAULTS.values() if is_possible(fault) and is_chosen(fault)]


def node_settings(options):
    # Small files make the nodes take snapshots and reuse log files all the time.
    settings = {
        "segment_bytes": 1 << 20,
        "snapshot_bytes": 1 << 17,
        "lease_reads": "true" if options.seed & 2 else "false",
        "io": "threads" if options.seed & 8 else "auto",
    }
    if options.soak:
        # With their default sizes, the histories would keep growing long after the warm-up.
        settings |= {"watch_history": 1000, "history_bytes": 1 << 20}
    return settings | dict(setting.split("=", 1) for setting in options.set)


def run_in_namespace():
    hub = f"palisade-storm-{os.getpid()}"
    try:
        network.create(hub)
        child = subprocess.Popen(["ip", "netns", "exec", hub, sys.executable, *sys.argv, "--hub", hub])
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: child.terminate())
        return child.wait()
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"cannot create the network namespaces: {getattr(error, 'stderr', error)}", file=sys.stderr)
        print("hint: run as root with iproute2 and nftables, or pass --loopback", file=sys.stderr)
        return INCOMPLETE
    finally:
        if shutil.which("ip"):
            network.delete(hub)


def interrupt(*_):
    # A second signal must not interrupt the clean-up, or servers would keep running.
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def run(options, root):
    """Returns the rows of the ledger."""
    shards = options.shards or (4 if options.seed % 2 else 1)
    cluster = Cluster(root, options.port, shards, options.hub, options.in_node, node_settings(options))
    world = World(cluster, options.seed, pause_factor=3 if options.soak else 1)
    # Faults make the Python client log all the time, which would bury the report.
    logging.basicConfig(filename=root / "python.log", format="%(asctime)s %(levelname)s %(message)s")

    def record_exception(error):
        world.record("exception")
        traceback.print_exception(error)

    threading.excepthook = lambda failure: record_exception(failure.exc_value)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, interrupt)
    try:
        stages.run(world, chosen_faults(options), options)
    except (Exception, KeyboardInterrupt) as error:
        record_exception(error)
    finally:
        world.stop_callers.set()
        world.stop_observers.set()
        cluster.stop(*cluster.processes)
    # Threads that are still running can change their rows.
    return [dict(row) for row in list(world.rows)]


def main():
    options = parse_options()
    if not options.loopback and not options.hub:
        return run_in_namespace()
    with tempfile.TemporaryDirectory(prefix="palisade-storm-", ignore_cleanup_errors=True) as root:
        rows = run(options, Path(root))
        if options.keep:
            options.keep.mkdir(parents=True, exist_ok=True)
            ledger.save(rows, options.keep / "ledger.gz")
            for log in Path(root).glob("*.log"):
                shutil.copy(log, options.keep)
    return report(rows)


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    # A normal exit would wait while the Python clients try to close their sessions in the stopped cluster.
    os._exit(status)
