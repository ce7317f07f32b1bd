"""Prints the services that service.py has registered, and prints them again after each change."""

import palisade

for members in palisade.follow("api/"):
    print(members, flush=True)
