"""The stages of a run: start the cluster and the load, cause faults, and check the cluster at the end."""

import contextlib
import json
import random
import time
from time import monotonic as now

import leaks
import library_callers
import observers
import raw_callers
import watchers
from cluster import CommandFailed
from connections import Connections
from faults import Scene
from keys import LOCKS, POOLS, SHARDS_MAX, key_in, long_key
from network import NODES
from world import spawn

RECOVERY_SECONDS_MAX = 30
# How many threads run each function.
BACKGROUND = {
    watchers.watcher: 4,
    library_callers.watcher: 1,
    raw_callers.dying_holder: 2,
    raw_callers.replayer: 1,
    observers.reader: 2,
}
CALLERS = {
    raw_callers.worker: 9,
    raw_callers.long_holder: 4,
    library_callers.worker: 4,
    library_callers.long_holder: 4,
}


def run(world, faults, options):
    rng = random.Random(options.seed)
    start_cluster(world, options.soak)
    callers = start_load(world)
    await_recovery(world)
    if options.soak:
        spawn(leaks.sampler, world)
    cause_faults(world, rng, faults, options)

    world.stop_callers.set()
    deadline = now() + 15
    for thread in callers:
        thread.join(max(deadline - now(), 0))
    check_service(world, rng)
    world.stop_observers.set()
    if options.soak:
        time.sleep(20)
        world.say(f"usage when idle: {json.dumps(leaks.measure(world.cluster))}")
    restart_crashed(world)
    check_files(world)


def start_cluster(world, is_soak):
    cluster = world.cluster
    cluster.form()
    cluster.must("locks", attempts=6)
    if is_soak:
        # These records reach their limits during the warm-up, so they cannot hide a leak or look like one.
        cluster.must("limits", "set", "ended-sessions=200", "idle-keys=200")
    for pool, size in POOLS.items():
        cluster.must("lock", "--resource", pool, "--of", size, pool, "--", "true")
    world.record("begin", shards=cluster.shards, soak=is_soak)


def start_load(world):
    """Returns the threads of the callers."""

    def start(counts):
        return [spawn(function, world, index) for function, count in counts.items() for index in range(count)]

    start(BACKGROUND)
    spawn(observers.cpu_meter, world)
    spawn(observers.disk_meter, world)
    for host in world.cluster.fronts:
        for shard in range(SHARDS_MAX):
            spawn(observers.prober, world, host, shard)
    return start(CALLERS)


def await_recovery(world):
    """Waits until each front has served each shard, and all members are ready. Returns how long the fronts took."""
    cluster, since, first_row = world.cluster, now(), len(world.rows)
    deadline = since + RECOVERY_SECONDS_MAX
    silent = {(host, shard) for host in cluster.live_fronts() for shard in range(cluster.shards)}
    while silent and now() < deadline:
        time.sleep(0.2)
        probes = [row for row in world.rows[first_row:] if row["kind"] == "up" and row["sent"] > since]
        silent -= {(row["host"], row["shard"]) for row in probes}
    took = now() - since
    if silent:
        world.record("failure", what=f"no response from {sorted(silent)}")
        return took
    while now() < deadline:
        if sum(bool(row.get("ready")) for row in cluster.status()) >= 3 * cluster.shards:
            return took
        time.sleep(0.3)
    world.record("failure", what=f"not all members are ready: {cluster.run('status')[1]}")
    return took


def schedule(rng, faults, seconds):
    """Yields each fault once in random order, or repeats that for `seconds`. Without faults, yields None."""
    if seconds is None:
        yield from rng.sample(faults, len(faults))
        return
    end, remaining = now() + seconds, []
    while now() < end:
        remaining = remaining or rng.sample(faults, len(faults))
        yield remaining.pop() if remaining else None


def cause_faults(world, rng, faults, options):
    for fault in schedule(rng, faults, options.seconds):
        time.sleep(rng.uniform(1, 3) + (20 if options.soak else 0))
        if options.plant:
            steal_lock(world.cluster, rng)
        can_continue = fault is None or cause(world, rng, fault)
        restart_crashed(world)
        if not can_continue:
            return


def cause(world, rng, fault):
    """Returns False if a command has failed, because the members of the cluster are then unknown."""
    scene, has_finished = Scene(world, rng), True
    choices = {"shard": scene.shard, "leader": scene.leader, "follower": scene.follower, "proxy": scene.proxy}
    # The wall clock lets a reader find the fault in the servers' logs.
    row = world.record("fault", name=fault.name, outage=fault.outage, wall_clock=time.time(), **choices)
    try:
        fault.cause(scene)
    except CommandFailed as error:
        world.record("failure", what=str(error))
        has_finished = False
    row["until"] = now()
    row["recovery"] = await_recovery(world)
    world.say(
        f"{fault.name} for {row['until'] - row['at']:.1f} s (shard {scene.shard}, leader {scene.leader}), "
        f"recovery took {row['recovery']:.1f} s"
    )
    return has_finished


def steal_lock(cluster, rng):
    """Force-releases a lock without a row in the ledger, so that the rules see two holders."""
    key = long_key(rng.randrange(4))
    with contextlib.closing(Connections(cluster)) as connections:
        _, response = connections.post(cluster.live_fronts()[0], "locks/describe", {"key": key}, 2)
    if holders := response.get("holders"):
        cluster.run("force-release", key, "--epoch", holders[0]["epoch"], "--reason", "planted")


def restart_crashed(world):
    for host, status in world.cluster.crashed():
        log = world.cluster.log_file(host).read_text()
        world.record("failure", what=f"{host} exited with {status}: {log[-500:]}")
        world.cluster.start(host)


def check_service(world, rng):
    """Reads the last notes. Then each front must grant a lock in each shard, and each watcher must see those grants."""
    cluster, connections = world.cluster, Connections(world.cluster)
    for key in LOCKS:
        observers.read_note(world, connections, rng, key)
    first_row, granted = len(world.rows), []
    for host in cluster.live_fronts():
        for shard in range(cluster.shards):
            key = key_in(shard, cluster.shards, f"k-last-{host}")
            status, response = connections.post(host, "locks/acquire", {"key": key, "advisory": True}, 10)
            if status == 200:
                granted.append(key)
            else:
                world.record("failure", what=f"{host} granted no lock in shard {shard}: {status} {response}")
    unseen = {(row["watcher"], key) for row in world.rows[:first_row] if row["kind"] == "watcher" for key in granted}
    deadline = now() + 25
    while unseen and now() < deadline:
        time.sleep(0.3)
        unseen -= {(row["watcher"], row.get("key")) for row in world.rows[first_row:] if row["kind"] == "event"}
    if unseen:
        world.record("failure", what=f"the watches never reported {sorted(unseen)}")


def is_reused(segment):
    """A reused log file has format 2 in its header (wal/src/segment.rs)."""
    with segment.open("rb") as file:
        return file.read(6)[4:] == b"\2\0"


def check_files(world):
    cluster = world.cluster
    cluster.stop(*cluster.members)
    for host in cluster.members:
        status, output = cluster.run("log", "verify", cluster.directory(host))
        if status:
            world.record("failure", what=f"`log verify` of {host} exited with {status}: {output[-700:]}")
    for log in filter(lambda log: log.exists(), map(cluster.log_file, NODES)):
        for line in log.read_text().splitlines():
            if "panicked" in line or "is damaged" in line:
                world.record("failure", what=f"{log.name} has the line {line[:400]}")
    segments = [segment for host in cluster.members for segment in cluster.directory(host).rglob("wal-*")]
    world.say(f"{sum(map(is_reused, segments))} of {len(segments)} log files are reused files")
