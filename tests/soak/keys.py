"""The keys and values that the callers use."""

import time
import zlib

# Few keys, so that the callers compete for them.
LOCKS = [f"k{i}" for i in range(8)]
POOLS = {"poolA": 3, "poolB": 2}
JOBS = [f"job{i}" for i in range(4)]
TRIES = 3
TTLS = (3, 6, 10, 10)
SHORT_HOLDS = (0, 0.02, 0.1, 0.3)
SHARDS_MAX = 8


def shard_of(key, shards):
    return zlib.crc32(key.split("#")[0].encode()) % shards


def key_in(shard, shards, stem):
    return next(key for key in (f"{stem}.{i}" for i in range(999)) if shard_of(key, shards) == shard)


def long_key(index):
    """One of four keys that are held across faults, each in another shard."""
    return key_in(index % 4, 4, "long")


def current_slot():
    return f"s{int(time.monotonic() / 1.5)}"


def padded(value, rng):
    """Large notes fill the log, so that snapshots are taken and log files are reused."""
    return value + " " + "x" * rng.choice((0, 0, 100, 3000, 15000))


def unpadded(value):
    return value and value.split(" ")[0]


def note_in(response):
    return unpadded(response["note"]["value"]) if response.get("note") else None
