"""Threads that only look: at locks and notes, at the availability of each shard, and at the machine."""

import os
import time
from time import monotonic as now

from connections import NO_RESPONSE, Connections
from keys import LOCKS, key_in, note_in

STALL_SECONDS = 0.2


def read(world, connections, rng, path, key):
    """Returns when the request was sent, and the response. The response is None if the read has failed."""
    sent = now()
    request = {"key": key, "consistency": rng.choice(("linearizable", "lease"))}
    status, response = connections.post(rng.choice(world.cluster.live_fronts()), path, request, 2)
    if status not in (NO_RESPONSE, 200, 410, 503):
        world.record("unexpected", what=path, response=response)
    return sent, response if status == 200 else None


def read_note(world, connections, rng, key):
    sent, response = read(world, connections, rng, "notes/get", key)
    if response is not None:
        world.record("read", key=key, sent=sent, value=note_in(response))


def read_holders(world, connections, rng, key):
    sent, response = read(world, connections, rng, "locks/describe", key)
    if response is not None:
        world.record("holders", key=key, sent=sent, epochs=[int(holder["epoch"]) for holder in response["holders"]])


def reader(world, index):
    rng, connections = world.rng(f"reader{index}"), Connections(world.cluster)
    while not world.stop_callers.wait(0.1 * world.pause_factor):
        rng.choice((read_note, read_holders))(world, connections, rng, rng.choice(LOCKS))


def prober(world, host, shard):
    """Records each time that this front answers a linearizable read of this shard."""
    cluster, connections = world.cluster, Connections(world.cluster)
    while not world.stop_observers.wait(0.3 * world.pause_factor):
        shards = cluster.shards
        if shard >= shards or host not in cluster.live_fronts():
            continue
        sent = now()
        if connections.post(host, "notes/get", {"key": key_in(shard, shards, "probe")}, 1)[0] == 200:
            world.record("up", host=host, shard=shard, sent=sent)


def cpu_meter(world):
    """Records when this process wakes late, so that an overloaded machine is not mistaken for a bug."""
    while not world.stop_observers.is_set():
        since = now()
        time.sleep(0.05)
        if now() - since > STALL_SECONDS:
            world.record("stall", since=since, what="cpu")


def disk_meter(world):
    """Records slow syncs on the disk that the nodes use."""
    with (world.cluster.root / "meter").open("wb") as file:
        while not world.stop_observers.wait(0.3):
            since = now()
            os.pwrite(file.fileno(), b"x", 0)
            os.fdatasync(file.fileno())
            if now() - since > STALL_SECONDS:
                world.record("stall", since=since, what="sync")
