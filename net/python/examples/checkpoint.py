"""Saves a checkpoint that only the current leader can write.

Start `python checkpoint.py NAME` several times. The leader imports, and the next leader resumes at the checkpoint.
"""

import sys

import palisade


def import_parts(leader: palisade.Election) -> None:
    part = int(palisade.get("{import}/checkpoint") or 0)
    while not leader.lost.is_set():
        part += 1
        print("importing part", part, flush=True)
        leader.set("{import}/checkpoint", str(part))
        leader.lost.wait(1)


palisade.lead("{import}/leader", sys.argv[1], import_parts)
