"""Keeps a service registered while it runs, and registers it again after an outage.

Run `python service.py NAME ADDRESS`. balancer.py prints the registered services.
"""

import sys
import time

import palisade

while True:
    try:
        with palisade.register(f"api/{sys.argv[1]}", sys.argv[2]) as registration:
            registration.lost.wait()
    except (palisade.LockLost, palisade.Unavailable) as error:
        print(error, flush=True)
        time.sleep(1)
