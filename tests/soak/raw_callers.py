"""Callers that use the HTTP API directly. They only record what happens, and leave all checks to the rules."""

import contextlib
import time
from time import monotonic as now

from connections import Connections
from keys import JOBS, LOCKS, POOLS, SHORT_HOLDS, TRIES, TTLS, current_slot, long_key, padded, shard_of
from observers import read
from session import Lost, Session


def work(rng, times=1):
    time.sleep(sum(rng.choice(SHORT_HOLDS) for _ in range(times)))


def use_lock(world, rng, session):
    key, shared = rng.choice(LOCKS), rng.random() < 0.25
    if rng.random() < 0.1:
        key, shared = "e" + key[1:], False
        hold = session.claim("elections/campaign", key, 2, value=session.name)
    else:
        hold = session.claim("locks/acquire", key, rng.choice((0, 0.5, 3)), resource=key, shared=shared)
    if not hold:
        return
    for number in range(0 if shared else rng.randrange(3)):
        note = world.record("note", key=key, value=f"{hold['epoch']}:{number}")
        releases = rng.random() < 0.2
        with session.releasing(hold) if releases else contextlib.nullcontext():
            value = padded(note["value"], rng)
            session.write("notes/set", key, holds=hold["ticket"]["ticket"], value=value, release=releases)
            note["acknowledged"] = now()
        if releases:
            return
    work(rng)
    session.release(hold)


def use_pool(rng, session):
    key = rng.choice(list(POOLS))
    if hold := session.claim("locks/acquire", key, rng.choice((0, 3)), resource=key, of=POOLS[key]):
        work(rng, times=3)
        session.release(hold)


def run_job(rng, session):
    key = rng.choice(JOBS)
    if hold := session.claim("jobs/once", key, 2, slot=current_slot(), tries=TRIES):
        work(rng)
        hold["status"] = rng.choice((0, 0, 1))
        with session.releasing(hold):
            session.write("jobs/finish", key, holds=hold["ticket"]["ticket"], status=hold["status"])
        hold["recorded"] = now()


def use_ephemeral_key(rng, session):
    key = f"eph/{session.name}"
    session.write("keys/put", key, value=str(now()))
    work(rng)
    if rng.random() < 0.5:
        session.write("keys/delete", key)


def claim_anything(rng, session):
    key = rng.choice([*LOCKS, *POOLS, *JOBS])
    if key in JOBS:
        session.claim("jobs/once", key, 0, slot=current_slot(), tries=TRIES)
    elif key in POOLS:
        session.claim("locks/acquire", key, 0, resource=key, of=POOLS[key])
    else:
        session.claim("locks/acquire", key, 0, resource=key)


@contextlib.contextmanager
def until_lost():
    try:
        yield
    except Lost:
        time.sleep(0.2)


@contextlib.contextmanager
def opened(*arguments, **options):
    session = Session(*arguments, **options)
    try:
        yield session
    finally:
        session.abandon()


def worker(world, index):
    """Uses locks, pools, jobs and keys. Every third worker has whole sessions."""
    name = f"raw{index}"
    rng = world.rng(name)
    while not world.stop_callers.is_set():
        near = rng.choice(LOCKS) if index % 3 else None
        with until_lost(), opened(world, rng, name, rng.choice(TTLS), near=near) as session:
            for _ in range(rng.choice((3, 30, 400))):
                if world.stop_callers.wait(rng.random() * 0.3 * world.pause_factor):
                    break
                choice = rng.random()
                if choice < 0.45:
                    use_lock(world, rng, session)
                elif choice < 0.7:
                    use_pool(rng, session)
                elif choice < 0.92:
                    run_job(rng, session)
                else:
                    use_ephemeral_key(rng, session)
            if rng.random() < 0.15:
                # The session is abandoned while it holds something.
                claim_anything(rng, session)
            else:
                session.close()


def long_holder(world, index):
    """Holds one key across faults, while a caller of the Python client waits for that key."""
    name, key = f"rawlong{index}", long_key(index)
    rng = world.rng(name)
    while not world.stop_callers.is_set():
        with until_lost(), opened(world, rng, name, rng.choice(TTLS), near=key) as session:
            hold = session.claim("locks/acquire", key, 60, resource=key)
            end = now() + rng.uniform(10, 25)
            while hold and now() < end and session.remaining() and not world.stop_callers.wait(0.2):
                pass
            if hold and session.remaining():
                session.release(hold)
            session.close()


def dying_holder(world, index):
    """Takes a key without ever renewing, and then measures how long the key stays held."""
    name = f"dying{index}"
    rng, connections = world.rng(name), Connections(world.cluster)
    while not world.stop_callers.is_set():
        key, hold = f"dead{index}.{rng.randrange(20)}", None
        near = key if rng.random() < 0.7 else None
        with until_lost(), opened(world, rng, name, rng.choice((1, 2, 4)), near=near, renews=False) as session:
            hold = session.claim("locks/acquire", key, 0, resource=key)
        if not hold:
            continue
        shard = shard_of(key, world.cluster.shards)
        dead = world.record("dead", session=session.name, key=key, ttl=session.ttl, shard=shard, held_at=now())
        while not world.stop_observers.wait(0.25):
            sent, response = read(world, connections, rng, "locks/describe", key)
            if response is None:
                continue
            if not any(holder.get("owner") == session.name for holder in response["holders"]):
                world.record("ended", session=session.name, cause="read", how="describe")
                break
            dead["held_at"] = sent


def replayer(world, index):
    """Sends old requests again to any front, and hangs up on half of them."""
    rng, connections = world.rng(f"replayer{index}"), Connections(world.cluster)
    while not world.stop_callers.wait(0.03):
        for replay in [replay for replay in list(world.replays) if replay[0] <= now()]:
            world.replays.remove(replay)
            due, session, path, body = replay
            if now() - due > 10:
                continue
            host = rng.choice(world.cluster.live_fronts())
            _, response = connections.post(host, path, body, rng.choice((0.002, 0.3)))
            if response.get("state") == "granted":
                ticket = {"session": body["session"], "ticket": body["ticket"]}
                world.record(
                    "replay", session=session, ticket=ticket, key=response["key"], epoch=int(response["epoch"])
                )
