"""Callers and a watcher that use the repository's Python client."""

import contextlib
import sys
import time
from pathlib import Path
from time import monotonic as now

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "net/python"))

import palisade

from keys import JOBS, LOCKS, POOLS, SHORT_HOLDS, TRIES, TTLS, current_slot, long_key, padded, shard_of, unpadded
from watchers import record_event


class JobFailed(Exception):
    """Makes a run of a job fail on purpose."""


class Caller:
    def __init__(self, world, rng, name, ttl):
        self.world = world
        self.rng = rng
        self.name = name
        self.ttl = ttl
        urls = [f"http://{world.cluster.http_address(host)}" for host in world.shuffled_fronts(rng)]
        self.client = palisade.Client(urls, ttl=ttl, owner=name)

    def hold(self, lock, asked, seconds, shards=None, **fields):
        """Keeps the lock for `seconds`, and records until when the client reports the lock as valid."""
        checked, left, fence = now(), lock.remaining, lock.fence
        hold = self.world.record(
            "hold",
            session=None,
            caller=self.name,
            key=fence.key,
            epoch=fence.epoch,
            barrier=fence.barrier,
            asked=asked,
            until=checked + left,
            note=unpadded(lock.note),
            **{"shared": False, "pool": None, "slot": None, **fields},
        )
        end = now() + seconds
        while now() < end and not self.world.stop_callers.is_set():
            time.sleep(min(0.1, seconds))
            checked, left = now(), lock.remaining
            if not left:
                self.raise_loss(lock, hold, shards)
            hold["until"] = max(hold["until"], checked + left)
        return hold

    def raise_loss(self, lock, hold, shards):
        try:
            # The fence of a lost lock raises an error that has the reason.
            _ = lock.fence
        except palisade.Error as error:
            since = hold["until"] - self.ttl + min(self.ttl / 10, 1)
            self.world.record(
                "lost", session=self.name, why=str(error), since=since, ttl=self.ttl, held=1, shards=shards
            )
            raise

    def hold_long(self, key):
        asked = now()
        with self.client.lock(key, resource=key, timeout=8) as lock:
            hold = self.hold(lock, asked, self.rng.uniform(10, 25), [shard_of(key, self.world.cluster.shards)])
            hold["releasing"] = now()

    def use_lock(self):
        key, asked = self.rng.choice(LOCKS), now()
        with self.client.lock(key, resource=key, timeout=self.rng.choice((0, 2))) as lock:
            hold = self.hold(lock, asked, self.rng.choice(SHORT_HOLDS))
            try:
                note = self.world.record("note", key=key, value=f"{hold['epoch']}:0")
                lock.set_note(padded(note["value"], self.rng))
                note["acknowledged"] = now()
            finally:
                hold["releasing"] = now()

    def use_pool(self):
        key, asked = self.rng.choice(list(POOLS)), now()
        with self.client.lock(key, resource=key, of=POOLS[key], timeout=2) as lock:
            hold = self.hold(lock, asked, 2 * self.rng.choice(SHORT_HOLDS), pool=key, place=lock.place)
            hold["releasing"] = now()

    def run_job(self):
        key, slot, asked, holds = self.rng.choice(JOBS), current_slot(), now(), []

        def job(run):
            hold = self.hold(run, asked, self.rng.choice(SHORT_HOLDS), slot=slot)
            hold.update(status=self.rng.choice((0, 0, 1)), releasing=now())
            holds.append(hold)
            if hold["status"]:
                raise JobFailed

        if self.client.once(key, slot=slot, tries=TRIES, timeout=2).run(job):
            holds[-1]["recorded"] = now()
        else:
            self.world.record("slot", key=key, slot=slot, state="done", asked=asked)

    def use_anything(self):
        self.rng.choices((self.use_lock, self.use_pool, self.run_job), weights=(45, 30, 25))[0]()


def call_repeatedly(world, name, calls_per_client, call):
    rng = world.rng(name)
    expected = palisade.Busy, palisade.LockLost, palisade.Unavailable, palisade.GivenUp, JobFailed
    while not world.stop_callers.is_set():
        caller = Caller(world, rng, name, rng.choice(TTLS))
        with caller.client:
            for _ in range(calls_per_client):
                if world.stop_callers.wait(rng.random() * 0.3 * world.pause_factor):
                    break
                try:
                    with contextlib.suppress(*expected):
                        call(caller)
                except Exception as error:
                    world.record("unexpected", session=name, what="python", response=repr(error))


def worker(world, index):
    call_repeatedly(world, f"py{index}", 150, Caller.use_anything)


def long_holder(world, index):
    call_repeatedly(world, f"pylong{index}", 2, lambda caller: caller.hold_long(long_key(index)))


def watcher(world, index):
    name = f"pywatch{index}"
    world.record("watcher", watcher=name, prefix="")
    while not world.stop_observers.is_set():
        try:
            for event in Caller(world, world.rng(name), name, 5).client.watch(prefix=""):
                record_event(world, name, event.kind, {**event._asdict(), "coalesced": event.coalesced}, has_id=True)
        except palisade.Unavailable:
            pass
        except Exception as error:
            world.record("unexpected", what="python watch", response=repr(error))
            time.sleep(1)
