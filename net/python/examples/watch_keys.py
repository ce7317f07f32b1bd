"""Reads a key from a watch's listing, deletes the key, and sees that change."""

import palisade

palisade.set("flags/beta", "on")
with palisade.watch(prefix="flags/") as events:
    for event in events:
        if event.kind == "row":
            print(event.key, "is", event.value)
        elif event.kind == "listed":
            palisade.delete("flags/beta")
        elif event.kind == "change":
            print(event.key, "was", event.what)
            if event.what == "deleted":
                break
