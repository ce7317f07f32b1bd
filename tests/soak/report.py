"""Applies all rules to a ledger, and prints the result."""

import collections
import json
from math import inf

import leaks
import rules
from ledger import Ledger, group
from watch_rules import watches

PASSED, VIOLATED, INCOMPLETE = 0, 1, 2
TIMES = {
    "acknowledged", "asked", "at", "end", "held_at", "promised", "recorded", "released", "releasing", "sent", "since",
    "until",
}  # fmt: skip
COUNTED = "fault", "hold", "note", "read", "slot", "lease", "dead", "event", "replay", "stall"


def violations(ledger):
    """Returns the cases of each violation by its name. A case is a list of rows."""
    found = collections.defaultdict(list)
    for rule in (*rules.RULES, watches, leaks.leaks):
        for name, *rows in rule(ledger):
            found[name].append(rows)
    return found


def show(ledger, row):
    began = ledger["begin"][0]["at"]
    shown = {field: value for field, value in row.items() if value is not None and field not in ("ticket", "attempts")}
    return json.dumps({field: round(value - began, 3) if field in TIMES else value for field, value in shown.items()})


def faults_during(ledger, loss):
    return [
        fault
        for fault in ledger["fault"]
        if fault["at"] < loss["at"] and fault.get("until", inf) + fault.get("recovery", 0) > loss["since"]
    ]


def circumstance(ledger, loss):
    """What happened during the last lease of a session that a running caller has lost."""
    for fault in faults_during(ledger, loss):
        uses_shard = loss["shards"] is None or fault["shard"] in loss["shards"]
        if fault["outage"] == "all" or (fault["outage"] == "shard" and uses_shard):
            return "without a quorum"
    if ledger.stalled_seconds(loss["since"], loss["at"]) > loss["ttl"] / 10:
        return "while the machine stalled"
    return "with a quorum"


def print_losses(ledger):
    losses = group(ledger["lost"], lambda loss: circumstance(ledger, loss))
    for loss in losses.get("with a quorum", [])[:20]:
        faults = [fault["name"] for fault in faults_during(ledger, loss)]
        print("lost:", show(ledger, {**loss, "why": loss["why"][:70], "faults": faults}))
    for when, rows in sorted(losses.items()):
        holders, ttls = sum(row["held"] > 0 for row in rows), collections.Counter(row["ttl"] for row in rows)
        print(f"sessions lost {when}: {len(rows)}, of which {holders} held a lock; by TTL {dict(ttls)}")


def print_figures(ledger):
    print("rows:", {kind: len(ledger[kind]) for kind in COUNTED})
    print("listings:", dict(collections.Counter(row["cause"] for row in ledger["event"] if row["event"] == "listing")))
    if shares := [rules.expiry_seconds(ledger, dead) / rules.expiry_bound(dead) for dead in ledger["dead"]]:
        print(f"slowest expiry of a dead session: {max(shares):.0%} of its bound")
    if recoveries := [(fault.get("recovery", 0), fault["name"]) for fault in ledger["fault"]]:
        print("slowest recovery: {:.1f} s after {}".format(*max(recoveries)))
    for comparison in leaks.comparisons(ledger):
        print("{host} {resource}: {earlier}, then {late} (limit {limit})".format(**comparison))


def why_incomplete(ledger):
    if ledger["exception"]:
        return "the test raised an exception or was interrupted"
    if not ledger.holds:
        return "nothing was granted"
    if ledger["begin"][0]["soak"] and not leaks.has_enough_samples(ledger):
        return f"the leak check needs {leaks.SAMPLES_MIN} samples of each process"
    return None


def report(rows):
    """Returns the exit status."""
    ledger = Ledger(rows)
    if not ledger["begin"]:
        print("incomplete: the cluster did not start")
        return INCOMPLETE
    found = violations(ledger)
    for name, cases in found.items():
        for case in cases[:4]:
            print(f"VIOLATION: {name}", *(show(ledger, row) for row in case), sep="\n    ")
    print_losses(ledger)
    print_figures(ledger)
    if found:
        print("failed:", {name: len(cases) for name, cases in found.items()})
        return VIOLATED
    if reason := why_incomplete(ledger):
        print("incomplete:", reason)
        return INCOMPLETE
    print("passed")
    return PASSED
