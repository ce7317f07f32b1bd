"""Elects a leader.

Start `python election.py ADDRESS` several times. One process leads, and another takes over when the leader exits.
"""

import sys

import palisade


def work(leader: palisade.Election) -> None:
    print("leading with fence", leader.fence, flush=True)
    while not leader.lost.wait(1):
        print("tick", leader.fence, flush=True)


palisade.lead("scheduler", sys.argv[1], work, on_lost=lambda _: print("no longer leading", flush=True))
