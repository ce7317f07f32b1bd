"""The ledger is a list of rows, which record what the callers did and saw.

Each row is a dictionary with a `kind` and a time `at`. All times come from one monotonic clock.
"""

import collections
import gzip
import itertools
import json


def group(rows, key):
    groups = collections.defaultdict(list)
    for row in rows:
        groups[key(row)].append(row)
    return groups


def save(rows, path):
    with gzip.open(path, "wt", compresslevel=1) as file:
        file.writelines(json.dumps(row) + "\n" for row in rows)


def load(path):
    with gzip.open(path, "rt") as file:
        return [json.loads(line) for line in file]


class Ledger:
    """The rows of a finished run, indexed for the rules."""

    def __init__(self, rows):
        self.kinds = group(rows, lambda row: row["kind"])
        renewals = group(self["lease"], lambda row: row["session"])
        self.lease_ends = {session: max(row["until"] for row in leases) for session, leases in renewals.items()}
        self.holds = sorted(self["hold"], key=lambda hold: hold["at"])
        # A holder relies on its lock until it begins to release the lock, or until its lease ends.
        for hold in self.holds:
            lease_end = self.lease_ends[hold["session"]] if hold["session"] else hold["until"]
            hold["end"] = min(hold.get("releasing", lease_end), lease_end)

    def __getitem__(self, kind):
        return self.kinds[kind]

    def overlaps_restore(self, start, end):
        """Whether the interval touches the time from a backup to its restore, whose changes are undone."""
        return any(row["since"] <= end and start <= row.get("started", float("inf")) for row in self["restore"])

    def stalled_seconds(self, start, end):
        return sum(max(0, min(end, row["at"]) - max(start, row["since"])) for row in self["stall"])

    def unavailable_seconds(self, shard, start, end):
        answers = [row["sent"] for row in self["up"] if row["shard"] == shard and start < row["sent"] < end]
        times = sorted([start, *answers, end])
        return sum(later - earlier for earlier, later in itertools.pairwise(times) if later - earlier > 0.5)
