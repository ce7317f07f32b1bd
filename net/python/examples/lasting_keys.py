"""Writes lasting (persistent) keys, with and without compare-and-set."""

import palisade

revision = palisade.set("{shop}/mode", "open")
palisade.write(set={"{shop}/mode": "closed", "{shop}/why": "stocktaking"}, if_revision={"{shop}/mode": revision})
try:
    palisade.delete("{shop}/mode", if_revision=revision)
except palisade.Conflict as conflict:
    print(conflict.key, "has changed:", palisade.get_item(conflict.key))

print("visitor", palisade.update("{shop}/visitors", lambda old: str(int(old or 0) + 1)))
