"""Uses tooz as OpenStack services do: it joins a group and takes a lock once, and never checks either."""

import sys
import time
from contextlib import suppress

import tooz
from tooz import coordination

url, group, name = sys.argv[1:]
coordinator = coordination.get_coordinator(url, name.encode())
coordinator.start(start_heart=True)
lock = coordinator.get_lock(name.encode())
lock.acquire()
coordinator.join_partitioned_group(group.encode())
print("ready", flush=True)
while True:
    with suppress(tooz.ToozError):
        coordinator.run_watchers()
    time.sleep(1)
