"""Reads what the instances did. They run on one host, so their times are comparable."""

import math
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple


class Entry(NamedTuple):
    time: float
    event: str
    key: str
    instance: str

    @property
    def kind(self) -> str:
        """The key without an order's number."""
        return self.key.partition("/")[0]


@dataclass
class Hold:
    """A piece of work under a lock, or a leader's term."""

    begin: Entry
    end: float


class Journal:
    """The entries of all instances so far. `exits` has the time at which each former instance ended."""

    def __init__(self, folder: Path, exits: dict[str, float]) -> None:
        self.entries: list[Entry] = []
        self.holds: list[Hold] = []
        for file in folder.glob("*.journal"):
            latest: dict[str, Hold] = {}
            # The last line may be incomplete.
            for line in file.read_text().split("\n")[:-1]:
                millis, event, key = line.split()
                entry = Entry(int(millis) / 1000, event, key, file.stem)
                self.entries.append(entry)
                if event == "begin":
                    latest[key] = Hold(entry, exits.get(file.stem, math.inf))
                    self.holds.append(latest[key])
                elif event == "end":
                    latest[key].end = min(latest[key].end, entry.time)
        self.entries.sort()

    def find(self, event: str, kind: str, since: float = 0) -> list[Entry]:
        return [entry for entry in self.entries if entry.event == event and entry.kind == kind and entry.time >= since]

    def holders(self, key: str, time: float) -> list[str]:
        return [h.begin.instance for h in self.holds if h.begin.key == key and h.begin.time <= time < h.end]

    def overlaps(self, kind: str, since: float) -> int:
        """The number of holds during which another hold of the same key began."""
        begins = self.find("begin", kind, since)
        return sum(
            any(other.key == hold.begin.key and hold.begin < other and other.time < hold.end for other in begins)
            for hold in self.holds
        )

    def stale_steps(self, since: float) -> int:
        """How often `isLeader` was true although a successor had been elected."""
        elections = self.find("begin", "leader")
        return sum(
            max(election for election in elections if election.time <= step.time).instance != step.instance
            for step in self.find("step", "leader", since)
        )

    def repeated_runs(self, minimum_hold: float, since: float) -> int:
        """The number of runs of the job that began within the previous run's minimum hold."""
        triggers = self.find("triggered", "job")

        def held_until(run: Entry) -> float:
            return minimum_hold + max(t.time for t in triggers if t.instance == run.instance and t.time <= run.time)

        return sum(since <= run.time < held_until(previous) for previous, run in pairwise(self.find("begin", "job")))

    def missed(self, kind: str, period: int, since: float, duration: int) -> int:
        """The number of periods in which no work of this kind began."""
        first = math.ceil(since / period)
        served = {int(entry.time / period) for entry in self.find("begin", kind)}
        return len(set(range(first, first + duration // period)) - served)

    def recovery(self, kind: str, since: float, without: str | None) -> float:
        """The seconds until work of this kind continued on an instance other than `without`.

        On JDBC, `isLeader` stays true during an outage, although the lock has expired. So a leader's step counts only
        after its instance has reached the store again, which the grant of any lock shows.
        """
        work, connected = "step" if kind == "leader" else "begin", set()
        for entry in self.entries:
            if entry.time >= since and entry.instance != without:
                if entry.event == "begin":
                    connected.add(entry.instance)
                if entry.event == work and entry.kind == kind and entry.instance in connected:
                    return entry.time - since
        return math.inf
