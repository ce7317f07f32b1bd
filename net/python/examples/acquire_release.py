"""Holds a lock with `acquire` and `release`, and then with a decorator."""

import palisade

REPORT = palisade.lock("report", resource="s3://reports/daily", on_lost=lambda lock: print("lost", lock.key))

if lock := REPORT.acquire(timeout=10):
    try:
        print("write with fence", lock.fence, "and signature", lock.signature)
    finally:
        lock.release()


@REPORT
def publish() -> None:
    print("write with fence", REPORT.fence)


publish()
