"""Consumes this host's share of 3,000 partitions, and keeps each offset in the place's note.

Run `python partitions.py` in several terminals.
"""

from __future__ import annotations

import time

import palisade


def process(partition: int | None, offset: int, fence: str) -> int:
    """Stands for reading a record, and writing it with the fence."""
    print(f"partition {partition}, offset {offset}, fence {fence}\n", end="", flush=True)
    time.sleep(1)
    return offset + 1


def consume(place: palisade.Lock) -> None:
    offset = int(place.note or 0)
    while not place.lost.is_set():
        offset = process(place.place, offset, place.fence)
        place.set_note(str(offset))


palisade.share("orders", 3000, consume, resource="db://orders")
