"""Holds a lock, and shows the fence that goes with each write."""

import palisade

with palisade.lock("report", resource="s3://reports/daily", timeout=10) as lock:
    print("write with fence", lock.fence)
