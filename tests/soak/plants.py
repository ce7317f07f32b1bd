"""Shows that the rules can fail, by planting one violation at a time in a copy of a real ledger."""

import functools

from ledger import Ledger
from report import violations
from rules import version

# The usage of a made-up process after its warm-up, and how much a planted leak adds during a soak.
STEADY = {"memory_kib": 38_000, "descriptors": 120, "threads": 12, "disk_kib": 14_000}
LEAKED = {"memory_kib": 20_000, "descriptors": 90, "threads": 10, "disk_kib": 24_000}


def pick(rows, kind, test=lambda row: True):
    """Chooses a row after the start of the run and well before its end."""
    candidates = [row for row in rows if row["kind"] == kind and test(row)]
    return candidates[len(candidates) // 4]


def is_exclusive(hold):
    return hold["session"] and not hold["shared"] and hold.get("releasing", 0) > hold["at"]


def is_note_event(event):
    is_change = event["watcher"] == "rawwatch1" and event["event"] == "change"
    return is_change and event["has_id"] and event["what"] == "noted"


def twin(hold):
    epoch = hold["epoch"] + 10**6
    return {**hold, "epoch": epoch, "barrier": epoch}


def add_holder(rows):
    rows.append(twin(pick(rows, "hold", is_exclusive)))


def lower_fence(rows):
    pick(rows, "hold", lambda hold: hold["epoch"] > 3).update(epoch=0, barrier=0)


def overfill_pool(rows):
    hold = pick(rows, "hold", lambda hold: is_exclusive(hold) and hold["pool"])
    rows.extend(twin(hold) for _ in range(3))


def rerun_slot(rows):
    rows.append(twin(pick(rows, "hold", lambda hold: hold.get("status") == 0 and "recorded" in hold)))


def read_old_note(rows):
    pick(rows, "read", lambda read: version(read["value"])[0] > 3).update(value="1:0")


def end_lease(rows):
    rows.append({**pick(rows, "lease"), "kind": "ended", "cause": "expired"})


def delay_expiry(rows):
    dead = pick(rows, "dead")
    dead["held_at"] = dead["at"] + 60


def drop_event(rows):
    rows.remove(pick(rows, "event", is_note_event))


def repeat_event(rows):
    event = pick(rows, "event", is_note_event)
    rows.insert(rows.index(event), dict(event))


def hide_grant(rows):
    hold = pick(rows, "hold", is_exclusive)
    rows[:] = [row for row in rows if row["kind"] != "event" or row.get("epoch") != hold["epoch"]]


def add_failure(rows):
    rows.append({"kind": "failure", "at": 0})


def add_samples(rows, leaking=None):
    """Adds a process whose usage doubles during the warm-up, and has short peaks afterwards."""
    count = 360
    for index in range(count):
        factor = min(0.5 + 2 * index / count, 1) * (1.5 if index % 10 == 9 else 1)
        usage = {resource: round(steady * factor) for resource, steady in STEADY.items()}
        if leaking:
            usage[leaking] += LEAKED[leaking] * index // count
        rows.append({"kind": "usage", "at": index, "host": "planted", "pid": 0, **usage})


PLANTS = {
    "two holders": add_holder,
    "fence fell": lower_fence,
    "pool overfull": overfill_pool,
    "slot ran after its success": rerun_slot,
    "note lost": read_old_note,
    "lease ended early": end_lease,
    "dead session outlived its bound": delay_expiry,
    "watch has a gap": drop_event,
    "watch repeats or goes back": repeat_event,
    "no watch reported a grant": hide_grant,
    "service failed": add_failure,
    **{f"leak of {resource}": functools.partial(add_samples, leaking=resource) for resource in LEAKED},
}


def violations_after(plant, rows):
    copy = [dict(row) for row in rows]
    plant(copy)
    return violations(Ledger(copy))


def plant_all(rows):
    """Returns whether every planted violation was detected, and nothing was reported for samples without a leak."""
    before = violations(Ledger(rows))
    results = {
        f"detects `{name}`": len(violations_after(plant, rows)[name]) > len(before.get(name, ()))
        for name, plant in PLANTS.items()
    }
    results["accepts a warm-up and short peaks"] = violations_after(add_samples, rows) == before
    for check, has_passed in results.items():
        print("ok    " if has_passed else "FAILED", check)
    return all(results.values())
