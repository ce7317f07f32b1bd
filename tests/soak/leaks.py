"""Measures the resources of each process during a soak, and checks that they stop growing."""

import contextlib
import re
import statistics
from pathlib import Path

from ledger import group

SAMPLE_SECONDS = 5
SAMPLES_MIN = 9
# From the middle third of a soak to the last third, a median may grow by this share plus the resource's allowance.
GROWTH_MAX = 0.1
# The allowances cover normal steps: the allocator's chunks, callers that change fronts, and a log file for each shard.
ALLOWANCES = {"memory_kib": 1024, "descriptors": 8, "threads": 1, "disk_kib": 4096}


def disk_kib(directory):
    blocks = 0
    for path in directory.rglob("*"):
        # The node deletes and renames files meanwhile.
        with contextlib.suppress(FileNotFoundError):
            blocks += path.stat().st_blocks
    return blocks // 2


def measure(cluster):
    """Returns the usage of each running process."""
    samples = []
    for host, process in list(cluster.processes.items()):
        proc = Path(f"/proc/{process.pid}")
        # A process that has just exited has no entry, or no RssAnon.
        with contextlib.suppress(OSError, KeyError):
            status = dict(re.findall(r"^(\w+):\s+(\d+)", (proc / "status").read_text(), re.MULTILINE))
            usage = {
                "memory_kib": int(status["RssAnon"]),
                "descriptors": len(list((proc / "fd").iterdir())),
                "threads": int(status["Threads"]),
                "disk_kib": disk_kib(cluster.directory(host)),
            }
            samples.append({"host": host, "pid": process.pid, **usage})
    return samples


def sampler(world):
    while not world.stop_callers.wait(SAMPLE_SECONDS):
        for sample in measure(world.cluster):
            world.record("usage", **sample)


def samples_by_process(ledger):
    return group(ledger["usage"], lambda row: (row["host"], row["pid"]))


def has_enough_samples(ledger):
    processes = samples_by_process(ledger).values()
    return bool(processes) and all(len(samples) >= SAMPLES_MIN for samples in processes)


def comparisons(ledger):
    """Yields two medians and a limit for each process and resource. The first third of the samples is the warm-up."""
    for (host, _), samples in samples_by_process(ledger).items():
        if len(samples) < SAMPLES_MIN:
            continue
        third = len(samples) // 3
        for resource, allowance in ALLOWANCES.items():
            values = [sample[resource] for sample in samples]
            earlier, late = statistics.median(values[-2 * third : -third]), statistics.median(values[-third:])
            limit = round(earlier * (1 + GROWTH_MAX) + allowance, 1)
            yield {"host": host, "resource": resource, "earlier": earlier, "late": late, "limit": limit}


def leaks(ledger):
    for comparison in comparisons(ledger):
        if comparison["late"] > comparison["limit"]:
            yield f"leak of {comparison['resource']}", comparison
