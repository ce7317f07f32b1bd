"""What `slot=` means: a period of the host's calendar, or a name. The command line agrees on both."""

from __future__ import annotations

import os
import re
import time

from ._errors import unhinted

# An hour has its offset, because an hourly job starts twice in the hour that ends summer time.
_PERIODS = {"day": "%Y-%m-%d", "hour": "%Y-%m-%dT%H%z", "week": "%G-W%V"}

# Values of TZ that need no file: UTC, the host's zone, and a rule of POSIX.
_FILELESS = r"(Etc/)?(UTC|GMT)|/etc/localtime|(<[^>]+>|[A-Za-z]{3,})[+-]?[0-9].*|"
KEY_BYTES_MAX = 512


def job_header(key: str) -> str:
    """The value of the header that has the proxy store a job's schedule. It is empty if no job can have such a key."""
    from urllib.parse import quote

    try:
        data = key.encode()
    except UnicodeEncodeError:
        return ""
    return quote(data, safe="") if 0 < len(data) <= KEY_BYTES_MAX else ""


def check(slot: str) -> None:
    if not isinstance(slot, str):
        raise TypeError(f"a slot must be a str, not {type(slot).__name__}")


def resolve(slot: str, at: float | None = None) -> str:
    check(slot)
    if slot not in _PERIODS:
        return slot
    _check_zone()
    return time.strftime(_PERIODS[slot], time.localtime(at))


def _check_zone() -> None:
    """The C library takes UTC for a zone that it cannot load, and this host would then have slots of its own."""
    zone = os.environ.get("TZ", "").removeprefix(":")
    file = os.path.join(os.environ.get("TZDIR") or "/usr/share/zoneinfo", zone)
    if not (re.fullmatch(_FILELESS, zone) or os.path.isfile(file)):
        advice = "use a name such as Europe/Berlin or UTC, and install the tzdata package"
        raise ValueError(f"cannot load the time zone TZ={unhinted(zone)}; hint: {advice}")
