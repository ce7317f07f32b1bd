"""Holds a lock with the default TTL, and exits as soon as the lock is lost."""

import time

import palisade

with palisade.Client().lock("python", advisory=True) as lock:
    while lock.valid:
        time.sleep(0.2)
