"""A session that uses the HTTP API without a library, and records its leases and grants in the ledger."""

import collections
import contextlib
import os
import threading
import time
from time import monotonic as now

from connections import NO_RESPONSE, Connections
from keys import note_in, shard_of
from world import spawn

RETRIED = (NO_RESPONSE, 408, 429, 502, 503, 504)


class Lost(Exception):
    """The session cannot be used any longer."""


class Session:
    def __init__(self, world, rng, caller, ttl, near=None, renews=True):
        """Opens a whole session, or with `near` a session that gets a part in each shard that it uses."""
        self.world = world
        self.rng = rng
        self.ttl = ttl
        self.renews = renews
        self.name = f"{caller}-{os.urandom(4).hex()}"
        self.opening = {"secret": os.urandom(16).hex(), "ttl_ms": int(ttl * 1000), "owner": self.name}
        self.hosts = world.shuffled_fronts(rng)
        self.connections = Connections(world.cluster)
        self.ended = threading.Event()
        self.ending = threading.Lock()
        self.lease_attempts = collections.deque(maxlen=8)
        self.handle = None
        self.parts = {}
        self.tickets = collections.Counter()
        self.held = 0
        self.lease_start = now()

        status, response = self.call("sessions/open", {**self.opening, "near": near}, for_lease=True)
        self.expect(status == 200, "open", response)
        self.handle = response["session"]
        self.is_whole = "shard" not in response
        if not self.is_whole:
            self.parts[response["shard"]] = self.handle
        world.record("lease", session=self.name, until=self.lease_start + ttl)
        if renews:
            spawn(self.keep_renewing)

    def remaining(self):
        left = self.lease_start + self.ttl - min(self.ttl / 10, 1) - now()
        if left <= 0:
            self.lose("not renewed")
        return 0 if self.ended.is_set() else left

    def lose(self, why):
        with self.ending:
            if self.ended.is_set():
                return
            self.ended.set()
        if self.handle and self.renews:
            self.world.record(
                "lost",
                session=self.name,
                why=why,
                since=self.lease_start,
                ttl=self.ttl,
                held=self.held,
                shards=None if self.is_whole else list(self.parts),
                attempts=list(self.lease_attempts),
            )

    def expect(self, condition, what, response):
        if not condition:
            self.world.record("unexpected", session=self.name, what=what, response=response)
            self.ended.set()
            raise Lost

    def call(self, path, body, wait=0, for_lease=False, connections=None):
        """Retries at one host after another while the lease lasts. A callable `body` is evaluated for each attempt."""
        pause, failures = 0.02, 0
        while left := self.remaining():
            host, sent = self.hosts[0], now()
            request = body() if callable(body) else body
            timeout = min(max(left / 3, 0.05), 3) if for_lease else wait + self.rng.choice((1, 5))
            status, response = (connections or self.connections).post(host, path, request, timeout)
            if for_lease:
                detail = response.get("detail", response.get("code"))
                self.lease_attempts.append((host, round(sent, 2), round(now() - sent, 2), status, detail))
            if status == 410:
                cause = response.get("cause", response["code"])
                self.world.record("ended", session=self.name, cause=cause, how=path)
                self.lose(f"410 {cause}")
                break
            if status not in RETRIED:
                if self.rng.random() < 0.08 and path != "sessions/renew":
                    self.world.replays.append((now() + self.rng.choice((0, 0.05, 0.5, 3)), self.name, path, request))
                return status, {**response, "sent": sent}
            # The thread that renews may already have moved on from this host.
            if self.hosts[0] == host:
                self.hosts = [*self.hosts[1:], host]
            failures += 1
            if failures % len(self.hosts) == 0:
                time.sleep(min(pause, left / 4))
                pause = min(pause * 2, 0.4)
        raise Lost

    def handles(self):
        return {"session": self.handle, "parts": [part for part in list(self.parts.values()) if part != self.handle]}

    def renew(self, connections=None):
        status, response = self.call("sessions/renew", self.handles, for_lease=True, connections=connections)
        self.expect(status == 200 and not response["lost_tickets"] and not response.get("lost"), "renew", response)
        self.world.record("lease", session=self.name, until=response["sent"] + self.ttl)
        if self.remaining():
            self.lease_start = max(self.lease_start, response["sent"])

    def keep_renewing(self):
        with contextlib.closing(Connections(self.world.cluster)) as connections, contextlib.suppress(Lost):
            while not self.ended.wait(max(self.lease_start + self.ttl / 3 - now(), 0)):
                self.renew(connections)

    def handle_for(self, key):
        if self.is_whole:
            return self.handle
        shard = shard_of(key, self.world.cluster.shards)
        if shard not in self.parts:
            status, response = self.call("sessions/open", {**self.opening, "key": key})
            self.expect(status == 200, "open a part", response)
            if response.get("shard") != shard:
                # A restore has changed the number of shards.
                self.ended.set()
                raise Lost
            self.parts[shard] = response["session"]
            # The lease covers the new part only after a renewal that lists the part.
            self.renew()
        return self.parts[shard]

    def new_ticket(self, key):
        handle = self.handle_for(key)
        self.tickets[handle] += 1
        return {"session": handle, "ticket": self.tickets[handle]}

    def claim(self, path, key, patience, **fields):
        """Returns the ledger's row for the grant, or None if nothing was granted within `patience` seconds."""
        ticket, asked = self.new_ticket(key), now()
        wait = min(self.ttl / 3, 1) if patience else 0
        request = {**ticket, "key": key, "wait_ms": int(wait * 1000), **fields}
        status, response = self.call(path, request, wait)
        while status == 202 and now() < asked + patience and not self.world.stop_callers.is_set():
            status, response = self.call(path, request, wait)
        if status == 202:
            status, response = self.call("release", ticket)
            self.expect(status == 200, "release", response)
            return None
        if response.get("code") in ("held", "ticket_finished"):
            return None
        self.expect(status == 200, path, response)
        if response["state"] != "granted":
            self.world.record("slot", key=key, slot=fields["slot"], state=response["state"], asked=asked)
            return None
        self.held += 1
        return self.world.record(
            "hold",
            session=self.name,
            key=response["key"],
            epoch=int(response["epoch"]),
            barrier=int(response["barrier"]),
            shared=fields.get("shared", False),
            asked=asked,
            pool=key if "of" in fields else None,
            place=response.get("place"),
            slot=fields.get("slot"),
            ticket=ticket,
            note=note_in(response),
        )

    @contextlib.contextmanager
    def releasing(self, hold):
        """Surrounds a request that ends the hold. The next holder can get the key before the response arrives."""
        hold["releasing"] = now()
        self.held -= 1
        yield
        hold["released"] = now()

    def release(self, hold):
        with self.releasing(hold):
            status, response = self.call("release", hold["ticket"])
            self.expect(status == 200 and response["outcome"] == "released", "release", response)

    def write(self, path, key, **fields):
        if path.startswith("keys/"):
            fields["key"] = key
        status, response = self.call(path, {**self.new_ticket(key), **fields})
        self.expect(status == 200, path, response)

    def close(self):
        if self.remaining():
            self.world.record("closing", session=self.name)
            self.ended.set()
            for host in self.hosts:
                if self.connections.post(host, "sessions/close", self.handles(), 2)[0] == 200:
                    break
        self.connections.close()

    def abandon(self):
        """Stops renewing without telling the cluster, as a crashed process would."""
        self.ended.set()
        self.connections.close()
