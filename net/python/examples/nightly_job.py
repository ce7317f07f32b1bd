"""Start it on every host. One makes today's backup, and the others return when that is done."""

import palisade


@palisade.once("nightly", slot="day")
def backup(run: palisade.Run) -> None:
    print("backup of", run.slot, "with fence", run.fence)


backup()
