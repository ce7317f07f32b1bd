"""Prints the services that run, anew at each change."""

import palisade

for members in palisade.follow("api/"):
    print(members, flush=True)
