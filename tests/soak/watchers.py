"""Watchers that read the event stream directly, and resume it at other fronts."""

import contextlib
import json
import time
from time import monotonic as now

from connections import NO_RESPONSE, Connections
from keys import unpadded


def record_event(world, watcher, event, fields, has_id):
    world.record(
        "event",
        watcher=watcher,
        event=event,
        has_id=has_id,
        what=fields.get("what"),
        space=fields.get("space"),
        key=fields.get("key"),
        revision=int(fields.get("revision") or 0),
        owner=fields.get("owner"),
        epoch=int(fields.get("epoch") or 0),
        cause=fields.get("cause") or fields.get("why") or fields.get("code"),
        coalesced=fields.get("coalesced"),
        value=unpadded(fields.get("value")),
    )


def messages(stream):
    """Yields the server-sent events of a chunked body."""
    text = b""
    while size := int(stream.readline().strip() or b"0", 16):
        text += stream.read(size)
        stream.readline()
        *complete, text = text.split(b"\n\n")
        for message in complete:
            yield dict(line.split(": ", 1) for line in message.decode().split("\n") if ": " in line)


class Watcher:
    """Watcher 0 stays connected for as long as it can. The others hang up and pause.

    Watcher 2 has a key prefix, and watcher 3 sometimes forgets its cursor.
    """

    def __init__(self, world, index):
        self.world = world
        self.name = f"rawwatch{index}"
        self.rng = world.rng(self.name)
        self.hangs_up = index != 0
        self.prefix = "k" if index == 2 else ""
        self.forgets = index == 3
        self.cursor = None

    def run(self):
        self.world.record("watcher", watcher=self.name, prefix=self.prefix)
        while not self.world.stop_observers.is_set():
            if self.forgets and self.rng.random() < 0.3:
                self.cursor = None
            # A stream that breaks can end in the middle of a number or of a JSON text.
            with contextlib.suppress(OSError, ValueError):
                self.connect(self.rng.choice(self.world.cluster.live_fronts()))
            time.sleep(self.rng.choice((0.02, 0.02, 0.3, 2)) if self.hangs_up else 0.05)

    def connect(self, host):
        request = {"prefix": self.prefix, "cursor": self.cursor}
        connection = Connections(self.world.cluster).send(host, "watch", request, 7)
        with connection, connection.makefile("rb") as stream:
            status = int(stream.readline()[9:12] or NO_RESPONSE)
            while stream.readline().strip():
                pass
            self.world.record("event", watcher=self.name, event="connect", host=host, status=status)
            if status == 200:
                self.follow(stream)
            elif status == 410:
                self.cursor = None
            elif status not in (NO_RESPONSE, 503):
                self.world.record("unexpected", what="watch", response=status)

    def follow(self, stream):
        leave = now() + (self.rng.choice((0.05, 0.5, 2, 8)) if self.hangs_up else float("inf"))
        is_listing = False
        for message in messages(stream):
            event, fields = message.get("event"), json.loads(message.get("data", "{}"))
            if event == "listing":
                is_listing, self.cursor = True, None
            elif event == "listed":
                is_listing = False
            elif event == "error" and fields["code"] == "cluster_reset":
                self.cursor = None
            if "id" in message and not is_listing:
                self.cursor = message["id"]
            record_event(self.world, self.name, event, fields, "id" in message)
            # Leaving after any change also interrupts revisions that have several changes.
            leaves_early = event == "change" and self.hangs_up and self.rng.random() < 0.01
            if leaves_early or now() >= leave or self.world.stop_observers.is_set():
                return


def watcher(world, index):
    Watcher(world, index).run()
