"""A job that runs once a day. Start it on every host: one host makes the backup, and the others wait for that."""

import palisade


@palisade.once("nightly", slot="day")
def backup(run: palisade.Run) -> None:
    print("backup of", run.slot, "with fence", run.fence)


backup()
