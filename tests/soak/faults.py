"""The faults. Each function causes its fault, and returns when it has removed the cause."""

import dataclasses
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM
from time import monotonic as now

from keys import POOLS, SHARDS_MAX
from network import CALLERS, NODES, PROXIES

FAULTS = {}


@dataclasses.dataclass
class Fault:
    name: str
    cause: Callable
    outage: str | None
    """Which shards can lose their quorum: None, "shard" for the scene's shard, or "all"."""
    needs_network: bool
    needs_proxies: bool


def fault(outage=None, network=False, proxies=False):
    def register(function):
        FAULTS[function.__name__] = Fault(function.__name__, function, outage, network, proxies)
        return function

    return register


class Scene:
    """The random choices for one fault: a shard, its leader, a follower, a proxy and a duration."""

    def __init__(self, world, rng):
        self.world = world
        self.cluster = world.cluster
        self.rng = rng
        self.shard = rng.randrange(self.cluster.shards)
        self.seconds = rng.choice((0.3, 1, 3, 7, 12))
        self.nodes = list(self.cluster.members)
        self.leader = self.cluster.leader(self.shard)
        self.followers = [host for host in self.nodes if host != self.leader]
        self.follower = rng.choice(self.followers)
        self.proxy = rng.choice(PROXIES)

    def restart(self, *hosts, how=SIGKILL):
        self.cluster.stop(*hosts, how=how)
        time.sleep(self.seconds)
        self.cluster.start(*hosts)

    def pause(self, *hosts):
        self.cluster.send_signal(SIGSTOP, *hosts)
        time.sleep(self.seconds)
        self.cluster.send_signal(SIGCONT, *hosts)

    def cut(self, pairs, **options):
        self.cluster.cut(pairs, **options)
        time.sleep(self.seconds)
        self.cluster.heal()


def both_ways(host, others):
    return [pair for other in others for pair in ((host, other), (other, host))]


def all_pairs(hosts):
    return [(sender, receiver) for sender in hosts for receiver in hosts if sender != receiver]


def add_member(cluster, host):
    cluster.last_id += 1
    cluster.wipe(host)
    cluster.must("member", "add", f"{cluster.last_id}={cluster.address(host)}", "--insecure", cluster.directory(host))
    cluster.start(host)


def replace_member(cluster, old, new):
    cluster.must("member", "replace", cluster.members[old], cluster.last_id)
    cluster.members[new] = cluster.last_id
    del cluster.members[old]
    cluster.stop(old)
    cluster.wipe(old)


def back_up_and_restore(scene, shards=None):
    cluster, backup, since = scene.cluster, scene.cluster.root / f"backup{now()}", now()
    # A restore waits for this limit, which is 5 minutes by default.
    cluster.must("limits", "set", "ttl-max=30s")
    cluster.must("backup", backup)
    # The restore undoes the grants of this half second, and must still give higher fences.
    time.sleep(0.5)
    cluster.stop(*scene.nodes)
    row = scene.world.record("restore", since=since, shards=shards or cluster.shards)
    cluster.members = {host: node for node, host in enumerate(scene.nodes, 1)}
    cluster.last_id = len(scene.nodes)

    def restore_node(host):
        cluster.wipe(host)
        options = ["--shards", shards] if shards else []
        cluster.must("restore", backup, *cluster.node_options(host), *options, cluster.directory(host))

    # Each command waits for the old cluster's leases, so the manual runs the commands concurrently.
    with ThreadPoolExecutor(len(scene.nodes)) as pool:
        list(pool.map(restore_node, scene.nodes))
    cluster.shards, row["started"] = row["shards"], now()
    cluster.start(*scene.nodes)


@fault()
def kill_leader(scene):
    scene.restart(scene.leader)


@fault()
def kill_follower(scene):
    scene.restart(scene.follower)


@fault()
def term_leader(scene):
    scene.restart(scene.leader, how=SIGTERM)


@fault()
def pause_leader(scene):
    scene.pause(scene.leader)


@fault()
def pause_follower(scene):
    scene.pause(scene.follower)


@fault(proxies=True)
def kill_proxy(scene):
    scene.restart(scene.proxy, how=scene.rng.choice((SIGKILL, SIGTERM)))


@fault(proxies=True)
def pause_proxy(scene):
    scene.pause(scene.proxy)


@fault(proxies=True)
def kill_leader_and_proxy(scene):
    scene.restart(scene.leader, scene.proxy)


@fault(proxies=True)
def pause_leader_and_proxy(scene):
    scene.pause(scene.leader, scene.proxy)


@fault(network=True)
def leader_from_peers(scene):
    scene.cut(both_ways(scene.leader, scene.followers))


@fault(network=True)
def leader_from_all(scene):
    scene.cut(both_ways(scene.leader, [*scene.followers, *PROXIES, CALLERS]))


@fault(network=True)
def leader_deaf(scene):
    scene.cut([(host, scene.leader) for host in scene.followers])


@fault(network=True)
def leader_mute(scene):
    scene.cut([(scene.leader, host) for host in scene.followers])


@fault(network=True)
def follower_deaf(scene):
    scene.cut([(host, scene.follower) for host in scene.nodes if host != scene.follower])


@fault(network=True)
def one_link(scene):
    scene.cut(both_ways(scene.leader, [scene.follower]))


@fault(network=True)
def shard_leader_cut(scene):
    scene.cut(both_ways(scene.leader, scene.followers + PROXIES), shard=scene.shard)


@fault(network=True, proxies=True)
def minority_with_proxy(scene):
    majority = scene.followers + [proxy for proxy in PROXIES if proxy != scene.proxy]
    scene.cut(both_ways(scene.leader, majority) + both_ways(scene.proxy, scene.followers))


@fault(network=True, proxies=True)
def proxy_from_leader(scene):
    scene.cut(both_ways(scene.proxy, [scene.leader]))


@fault(network=True, proxies=True)
def proxy_mute(scene):
    scene.cut([(scene.proxy, CALLERS)])


@fault(network=True, proxies=True)
def proxies_from_leader(scene):
    scene.cut(both_ways(scene.leader, PROXIES))


@fault(network=True)
def lossy_leader(scene):
    scene.cut(both_ways(scene.leader, scene.followers + PROXIES), percent=10)


@fault()
def transfer(scene):
    for _ in range(3):
        scene.cluster.run("transfer", "--to", scene.cluster.members[scene.rng.choice(scene.nodes)])
    scene.cluster.run("transfer", "--spread")


@fault()
def resize(scene):
    pool = scene.rng.choice(list(POOLS))
    scene.cluster.must("pool", "resize", pool, 1)
    row = scene.world.record("shrunk", pool=pool, size=1)
    time.sleep(min(scene.seconds, 3))
    row["until"] = now()
    scene.cluster.must("pool", "resize", pool, POOLS[pool])


@fault()
def replace(scene):
    old, new = scene.rng.choice((scene.leader, scene.follower)), scene.cluster.spare_host()
    add_member(scene.cluster, new)
    replace_member(scene.cluster, old, new)


@fault()
def lose_disk(scene):
    cluster, host = scene.cluster, scene.rng.choice((scene.leader, scene.follower))
    cluster.stop(host)
    cluster.must("member", "remove", cluster.members[host])
    add_member(cluster, host)
    cluster.members[host] = cluster.last_id
    cluster.must("member", "promote", cluster.last_id)


@fault("shard", network=True)
def shard_without_quorum(scene):
    scene.cut(all_pairs(scene.nodes), shard=scene.shard)


@fault("shard", network=True)
def replace_past_dead_shard(scene):
    """A replacement and a backup fail because one shard is down. The replacement is retried when the shard is back."""
    cluster, old, new = scene.cluster, scene.follower, scene.cluster.spare_host()
    add_member(cluster, new)
    cluster.cut(all_pairs(NODES), shard=scene.shard)
    replacement = "member", "replace", cluster.members[old], cluster.last_id
    for command in (replacement, ("backup", cluster.root / f"backup{now()}")):
        scene.world.record("command", result=cluster.run("--timeout", "4s", *command))
    cluster.heal()
    replace_member(cluster, old, new)


@fault("shard", network=True)
def shard_down_for_long(scene):
    """The outage lasts longer than every TTL."""
    scene.seconds = 14
    shard_without_quorum(scene)


@fault("all")
def kill_all_nodes(scene):
    scene.seconds = min(scene.seconds, 3)
    scene.restart(*scene.nodes)


@fault("all")
def kill_two(scene):
    scene.seconds = min(scene.seconds, 3)
    scene.restart(scene.leader, scene.follower)


@fault("all")
def pause_all_nodes(scene):
    scene.pause(*scene.nodes)


@fault("all", proxies=True)
def kill_everything(scene):
    scene.seconds = min(scene.seconds, 1)
    scene.restart(*scene.nodes, *PROXIES)


@fault("all")
def crash_loop(scene):
    scene.seconds = 0
    for _ in range(5):
        scene.restart(*scene.rng.sample(scene.nodes, scene.rng.choice((1, 2, 3))))
        time.sleep(scene.rng.random() * 0.8)


@fault("all", network=True)
def mayhem(scene):
    """Many faults overlap, and the cluster has no time to recover."""
    cluster, rng = scene.cluster, scene.rng
    hosts = scene.nodes + ([] if cluster.in_node else PROXIES)
    for _ in range(10):
        scene.seconds = rng.random() * 1.5
        any_links = [rng.sample([*hosts, CALLERS], 2) for _ in range(3)]
        cluster.cut(any_links + [rng.sample(scene.nodes, 2) for _ in range(2)])
        rng.choice((scene.restart, scene.pause, scene.pause))(rng.choice(hosts))
        cluster.heal()


@fault("all")
def restore(scene):
    back_up_and_restore(scene)


@fault("all")
def reshard(scene):
    doubled = 2 * scene.cluster.shards
    back_up_and_restore(scene, doubled if doubled <= SHARDS_MAX else None)
