"""The rules for watches: all watchers see pieces of one history, without gaps or duplicates."""

import bisect
import collections
import dataclasses

from keys import shard_of
from ledger import group

GRANTS = "granted", "elected"

Change = collections.namedtuple("Change", "revision key space what epoch")


def change_of(event):
    return Change(*(event[field] for field in Change._fields))


@dataclasses.dataclass
class Stretch:
    """The changes that one watcher saw in one shard between two listings."""

    watcher: str
    source: tuple
    """The number of earlier restores, and the shard. Stretches with the same source share a history."""
    events: list


class View:
    """Follows the events of one watcher, as an application would."""

    def __init__(self, ledger, watcher):
        self.ledger = ledger
        self.watcher = watcher
        self.stretches = []
        self.reset(restores=0, is_listing=False)

    def reset(self, restores, is_listing):
        self.restores = restores
        self.is_listing = is_listing
        self.open_stretches = {}
        self.pending = []
        # The epochs that hold each key, or None after the watch has skipped changes.
        self.holders = collections.defaultdict(set)

    def receive(self, event):
        if event["event"] == "connect":
            # Changes after the last cursor are sent again.
            self.pending = []
        elif event["event"] == "listing":
            self.reset(sum(row["at"] < event["at"] for row in self.ledger["restore"]), is_listing=True)
        elif event["event"] == "listed":
            self.is_listing = False
        elif event["event"] == "row" and event["what"] in ("held", "leads") and self.holders is not None:
            self.holders[event["key"]].add(event["epoch"])
        elif event["event"] == "change":
            self.pending.append(event)
            if event["has_id"] or self.is_listing:
                for change in self.pending:
                    yield from self.apply(change)
                self.pending = []

    def apply(self, event):
        shards = (self.ledger["begin"] + self.ledger["restore"])[self.restores]["shards"]
        shard = shard_of(event["key"], shards)
        if event["coalesced"]:
            self.open_stretches.pop(shard, None)
            self.holders = None
            return
        if shard not in self.open_stretches:
            self.open_stretches[shard] = Stretch(self.watcher, (self.restores, shard), [])
            self.stretches.append(self.open_stretches[shard])
        events = self.open_stretches[shard].events
        if events and (event["revision"] < events[-1]["revision"] or change_of(event) in map(change_of, events[-40:])):
            yield "watch repeats or goes back", events[-1], event
        if not self.is_listing:
            events.append(event)
        if self.holders is not None and event["space"] == "lock":
            yield from self.track_holders(event)

    def track_holders(self, event):
        held = self.holders[event["key"]]
        if event["what"] in GRANTS:
            # Only keys that begin with `k` are ever shared.
            if held and not event["key"].startswith("k") and not self.is_listing:
                yield "watch has a gap", event, {"still held": sorted(held)}
            held.add(event["epoch"])
        elif event["what"] == "released":
            if event["epoch"] not in held and not self.is_listing:
                yield "watch has a gap", event, {"held": sorted(held)}
            held.discard(event["epoch"])


def watches(ledger):
    stretches = []
    for watcher, events in group(ledger["event"], lambda event: event["watcher"]).items():
        view = View(ledger, watcher)
        for event in events:
            yield from view.receive(event)
        stretches += [stretch for stretch in view.stretches if stretch.events]
    histories = {
        source: sorted({change_of(event) for stretch in pieces for event in stretch.events})
        for source, pieces in group(stretches, lambda stretch: stretch.source).items()
    }
    yield from missed_changes(ledger, stretches, histories)
    yield from missed_grants(ledger, histories)


def missed_changes(ledger, stretches, histories):
    """Finds changes that lie within one watcher's stretch, and that only other watchers saw."""
    prefixes = {row["watcher"]: row["prefix"] for row in ledger["watcher"]}
    for stretch in stretches:
        history, seen = histories[stretch.source], set(map(change_of, stretch.events))
        first, last = stretch.events[0], stretch.events[-1]
        within = history[bisect.bisect(history, (first["revision"] + 1,)) : bisect.bisect(history, (last["revision"],))]
        prefix = prefixes[stretch.watcher]
        if missed := [change for change in within if change not in seen and change.key.startswith(prefix)]:
            yield "watch has a gap", {"watcher": stretch.watcher, "missed": missed[:5], "at": first["at"]}


def announced_gaps(ledger):
    """Yields the start and the end of each listing that a watcher did not ask for.

    Each shard is listed separately, so its state can be from any moment up to the end of the listing.
    """
    marks = [event for event in ledger["event"] if event["event"] in ("listing", "listed")]
    for events in group(marks, lambda event: event["watcher"]).values():
        for event, following in zip(events, [*events[1:], events[-1]], strict=True):
            if event["event"] == "listing" and event["cause"] != "asked":
                yield event["at"], (following if following["event"] == "listed" else event)["at"]


def missed_grants(ledger, histories):
    """Finds grants that a caller got and no watcher saw."""
    seen = {(change.key, change.epoch) for history in histories.values() for change in history if change.what in GRANTS}
    gaps = list(announced_gaps(ledger))
    watchers_ready = ledger["begin"][0]["at"] + 5
    for hold in ledger.holds:
        if (hold["key"], hold["epoch"]) in seen or hold["at"] <= watchers_ready:
            continue
        is_announced = any(hold["asked"] < end and start < hold["at"] + 15 for start, end in gaps)
        if not is_announced and not ledger.overlaps_restore(hold["at"] - 15, hold["at"] + 15):
            yield "no watch reported a grant", hold
