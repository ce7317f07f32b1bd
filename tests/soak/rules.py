"""The rules for locks, pools, jobs, notes and sessions.

Each rule reads only the ledger. For each violation, it yields the violation's name and the rows that show it.
"""

import bisect
import itertools
from math import inf

from keys import POOLS, TRIES
from ledger import group


def holds_by_key(ledger):
    return group(ledger.holds, lambda hold: hold["key"])


def exclusion(ledger):
    for holds in holds_by_key(ledger).values():
        live = []
        for hold in holds:
            # A grant that arrives after its lease has ended is never used.
            if hold["end"] <= hold["at"]:
                continue
            live = [other for other in live if other["end"] > hold["at"]]
            for other in live:
                if not (other["shared"] and hold["shared"]):
                    yield "two holders", other, hold
                elif hold["barrier"] > other["epoch"]:
                    yield "barrier shuts out a holder", other, hold
            live.append(hold)


def fences(ledger):
    for holds in holds_by_key(ledger).values():
        times = [hold["at"] for hold in holds]
        by_epoch, highest = {}, []
        for hold in holds:
            if by_epoch.setdefault(hold["epoch"], hold) is not hold:
                yield "fence given twice", by_epoch[hold["epoch"]], hold
            # Responses can overtake each other, so only grants that arrived before this request are surely older.
            older = bisect.bisect(times, hold["asked"])
            if 0 < older <= len(highest) and highest[older - 1]["epoch"] > hold["epoch"]:
                yield "fence fell", highest[older - 1], hold
            if hold["barrier"] > hold["epoch"] or (not hold["shared"] and hold["barrier"] != hold["epoch"]):
                yield "bad barrier", hold
            highest.append(max([*highest[-1:], hold], key=lambda row: row["epoch"]))


def reads_of_holders(ledger):
    reads = group(ledger["holders"], lambda read: read["key"])
    for key, holds in holds_by_key(ledger).items():
        times = [hold["at"] for hold in holds]
        by_epoch = {hold["epoch"]: hold for hold in holds}
        for read in reads[key]:
            older = bisect.bisect(times, read["sent"])
            for hold in holds[max(older - 30, 0) : older]:
                if hold["end"] > read["at"] and hold["epoch"] not in read["epochs"]:
                    yield "read misses a holder", hold, read
            for epoch in read["epochs"]:
                if epoch in by_epoch and by_epoch[epoch].get("released", inf) < read["sent"]:
                    yield "read shows a released holder", by_epoch[epoch], read


def replays(ledger):
    def request(row):
        return row["session"], row["ticket"]["session"], row["ticket"]["ticket"]

    holds = {request(hold): hold for hold in ledger.holds if hold["session"]}
    for replay in ledger["replay"]:
        hold = holds.get(request(replay))
        if hold and (hold["key"], hold["epoch"]) != (replay["key"], replay["epoch"]):
            yield "retry took effect twice", hold, replay


def pools(ledger):
    for pool, size in POOLS.items():
        shrinks = [row for row in ledger["shrunk"] if row["pool"] == pool]
        live = []
        for hold in ledger.holds:
            if hold["pool"] != pool or hold["end"] <= hold["at"]:
                continue
            live = [*(other for other in live if other["end"] > hold["at"]), hold]
            if len(live) > size or hold["place"] >= size or hold["key"] != f"{pool}#{hold['place']}":
                yield "pool overfull", *live
            for shrink in shrinks:
                if shrink["at"] < hold["asked"] and hold["at"] < shrink.get("until", 0):
                    older = sum(other["at"] < hold["asked"] for other in live)
                    if hold["place"] >= shrink["size"] or older >= shrink["size"]:
                        yield "pool overfull", shrink, *live


def jobs(ledger):
    runs_by_slot = group((hold for hold in ledger.holds if hold["slot"]), lambda hold: (hold["key"], hold["slot"]))
    answers_by_slot = group(ledger["slot"], lambda row: (row["key"], row["slot"]))
    for slot in {*runs_by_slot, *answers_by_slot}:
        runs, answers = runs_by_slot[slot], answers_by_slot[slot]
        kept = [run for run in runs if not ledger.overlaps_restore(run["asked"], run.get("recorded", run["at"]))]
        if len(kept) > TRIES:
            yield "slot has too many runs", *kept
        for success in (run for run in kept if run.get("status") == 0 and "recorded" in run):
            for run in runs:
                if run["epoch"] > success["epoch"]:
                    yield "slot ran after its success", success, run
            for answer in answers:
                if answer["state"] != "done" and answer["asked"] > success["recorded"]:
                    yield "success forgotten", success, answer
        for answer in answers:
            has_succeeded = any(run.get("status") == 0 and run["releasing"] < answer["at"] for run in runs)
            if answer["state"] == "done" and not has_succeeded:
                yield "slot done without a success", answer


def version(note):
    """A note's value is `EPOCH:NUMBER`, so a later note has a higher version."""
    return tuple(map(int, note.split(":"))) if note else (0, 0)


def notes(ledger):
    holds, reads = holds_by_key(ledger), group(ledger["read"], lambda read: read["key"])
    for key, writes in group(ledger["note"], lambda write: write["key"]).items():
        sent = {write["value"]: write["at"] for write in writes}
        # A note is known to be stored once it was acknowledged or read.
        known = [(write["acknowledged"], version(write["value"])) for write in writes if "acknowledged" in write]
        known += [(read["at"], version(read["value"])) for read in reads[key]]
        known = sorted((at, stored) for at, stored in known if not ledger.overlaps_restore(at, at))
        times, versions = [at for at, _ in known], [stored for _, stored in known]
        newest = list(itertools.accumulate(versions, max, initial=(0, 0)))
        for read in reads[key]:
            expected = newest[bisect.bisect(times, read["sent"])]
            if version(read["value"]) < expected:
                yield "note lost", read, {"known": expected}
            if read["value"] and sent.get(read["value"], inf) > read["at"]:
                yield "note invented", read
        # A grant carries the last note of all earlier holders, so this also finds a note that is stored too late.
        versions.sort()
        for hold in holds[key]:
            older = bisect.bisect(versions, (hold["epoch"], -1))
            if older and version(hold["note"]) < versions[older - 1]:
                yield "note lost", hold, {"known": versions[older - 1]}


def leases(ledger):
    closing = {row["session"]: row["at"] for row in ledger["closing"]}
    watched = [
        {**event, "session": event["owner"]}
        for event in ledger["event"]
        if event["event"] == "change" and event["cause"] in ("expired", "closed", "forced", "evicted")
    ]
    for end in ledger["ended"] + watched:
        promised = ledger.lease_ends.get(end["session"])
        if promised and end["at"] < min(promised, closing.get(end["session"], inf)):
            yield "lease ended early", end, {"promised": promised}


def expiry_bound(dead):
    return 2 * dead["ttl"] + 1


def expiry_seconds(ledger, dead):
    """How long a dead session kept its key, without the time in which its shard was down or the machine stalled."""
    start, end = dead["at"], dead["held_at"]
    if end - start <= dead["ttl"]:
        return end - start
    return end - start - ledger.unavailable_seconds(dead["shard"], start, end) - ledger.stalled_seconds(start, end)


def expiries(ledger):
    for dead in ledger["dead"]:
        # The probes miss outages of up to half a second.
        if expiry_seconds(ledger, dead) > expiry_bound(dead) + 0.5:
            yield "dead session outlived its bound", dead


def service(ledger):
    for row in ledger["unexpected"]:
        yield "unexpected response", row
    for row in ledger["failure"]:
        yield "service failed", row


RULES = exclusion, fences, reads_of_holders, replays, pools, jobs, notes, leases, expiries, service
