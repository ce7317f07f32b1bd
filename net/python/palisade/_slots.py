"""What `slot=` means: a period of the host's calendar, or a name. The command line agrees on both."""

from __future__ import annotations

import re
import time

# An hour has its offset, because an hourly job starts twice in the hour that ends summer time.
_PERIODS = {"day": "%Y-%m-%d", "hour": "%Y-%m-%dT%H%z", "week": "%G-W%V"}

# Words that look like a period, also as in `Day`, `@daily`, `days` and `24h`.
_NEAR_MISS = (
    r"[0-9]{0,2}(m|[@ ]*(second|sec|minute|min|minutely|hour|hourly|hr|h|day|daily|d|date|today|yesterday|now"
    r"|night|nightly|midnight|weekday|week|weekly|w|month|monthly|quarter|quarterly|year|yearly|annually)s?)"
)


def check(slot: str) -> None:
    if not isinstance(slot, str):
        raise TypeError(f"a slot is a str, not {type(slot).__name__}")
    if slot in _PERIODS:
        return
    if not slot.strip():
        raise ValueError("the slot is empty: give day, hour, week or a name")
    if re.search(r"[%$`]", slot):
        advice = "nothing has expanded it. Give day, hour or week, or a function such as lambda: time.strftime('%Y-%m')"
    elif re.fullmatch(_NEAR_MISS, slot.strip().lower()):
        advice = "the periods are day, hour and week. For others, give a function: lambda: time.strftime('%Y-%m')"
    else:
        return
    raise ValueError(f"slot={slot!r} would run the job once and never again: {advice}")


def resolve(slot: str, at: float | None = None) -> str:
    check(slot)
    return time.strftime(_PERIODS[slot], time.localtime(at)) if slot in _PERIODS else slot
