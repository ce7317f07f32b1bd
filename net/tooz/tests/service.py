"""A service for the switch-over. It records in a journal when it begins and ends its work under each lock."""

import configparser
import signal
import threading
import time
from contextlib import suppress
from pathlib import Path

from tooz import coordination


def record(lock, event):
    with open("../journal", "a") as journal:
        journal.write(f"{lock} {event} {host} {url.partition(':')[0]}\n")


stopped = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopped.set())
config = configparser.ConfigParser()
config.read("cinder.conf")
host, url = Path.cwd().name, config["coordination"]["backend_url"]
coordinator = coordination.get_coordinator(url, host.encode(), timeout=300)
coordinator.start(start_heart=True)
# No hash ring: on any backend, tooz's ring can miss a member that joins concurrently, and raises when that one leaves.
coordinator.join_group_create(b"workers")
coordinator.watch_leave_group(b"workers", lambda _: None)
# The etcd driver has no elections, so a service's leader is the holder of a lock.
leader, leads = coordinator.get_lock(b"leader"), False
while not stopped.is_set():
    with suppress(coordination.ToozConnectionError):
        if not leads and (leads := leader.acquire(blocking=False)):
            record("leader", "begin")
    with coordinator.get_lock(b"volume"):
        record("volume", "begin")
        coordinator.run_watchers()
        record("volume", "end")
    # The etcd driver has no queue, so the other hosts need a gap.
    time.sleep(0.1)
if leads:
    record("leader", "end")
    leader.release()
coordinator.stop()
