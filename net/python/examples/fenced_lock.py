"""Takes a lock, and prints the fencing token that you would send with each write."""

import palisade

with palisade.lock("report", resource="s3://reports/daily", timeout=10) as lock:
    print("write with fence", lock.fence)
