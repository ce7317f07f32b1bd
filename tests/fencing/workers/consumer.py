"""A member of the storm in `test_share.py`. It copies the records 0, 1, 2, … of each of its places to a table.

After SIGUSR1, the process stops itself just before a transaction. After SIGUSR2, it stops itself inside one.
"""

import os
import signal
import sys
from collections import deque
from contextlib import suppress

import palisade
from sqlalchemy import create_engine, text

BATCH = 3
READ = text("SELECT next FROM progress WHERE place = :place")
INSERT = text("INSERT INTO record SELECT :place, generate_series(CAST(:first AS int), :next - 1), :epoch")
ADVANCE = text("UPDATE progress SET next = :next, member = :member WHERE place = :place")

client = palisade.Client(ttl=2)
engine = create_engine("postgresql+psycopg://", pool_size=0, pool_pre_ping=True)
orders: dict[int, deque[None]] = {signal.SIGUSR1: deque(), signal.SIGUSR2: deque()}


def say(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{os.getpid()} {line}\n".encode())


def stop_if_ordered(order: int) -> bool:
    with suppress(IndexError):
        # Only one thread gets the order.
        orders[order].pop()
        signal.raise_signal(signal.SIGSTOP)
        return True
    return False


def consume(lock: palisade.Lock) -> None:
    """Reads the offset once and locks no row, so only the fence keeps a replaced owner from repeating records."""
    place, epoch, is_late = lock.place, lock.epoch, False
    say(f"started place {place} in epoch {epoch}")
    try:
        with engine.connect() as db:
            offset = db.execute(READ, {"place": place}).scalar_one()
        while not lock.lost.wait(0.25):
            values = {"place": place, "first": offset, "next": offset + BATCH, "epoch": epoch, "member": os.getpid()}
            is_late = stop_if_ordered(signal.SIGUSR1)
            with engine.begin() as db:
                db.execute(INSERT, values)
                stop_if_ordered(signal.SIGUSR2)
                db.execute(ADVANCE, values)
            offset += BATCH
            if is_late:
                say("late write committed")
    except Exception as error:
        if is_late:
            say(f"late write raised {type(error).__name__}")
        raise
    finally:
        say(f"stopped place {place} in epoch {epoch}")


for order in orders:
    signal.signal(order, lambda order, _: orders[order].append(None))
signal.signal(signal.SIGTERM, lambda *_: client.close())
client.share("orders", int(sys.argv[1]), consume, resource="postgres://record", fence_at=engine)
