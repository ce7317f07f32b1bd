"""Keeps a service registered while it runs, also through an outage of the cluster.

Run `python service.py NAME ADDRESS`. balancer.py prints the registered services.
"""

import sys

import palisade

with palisade.register(f"api/{sys.argv[1]}", sys.argv[2]) as registration:
    registration.lost.wait()
