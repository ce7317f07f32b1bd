"""Leads an election from a program that is not written in Rust, and works only while it leads.

    python3 leader_election.py jobs/scheduler "10.0.0.7:9000"

Set PALISADE_ENDPOINTS unless you use `palisade dev`.

`palisade elect` runs beside the program and ends with it, whatever ends it: then the next one leads at once. It prints
one line of JSON when it leads, and ends when it does not any more. Keep its stdout open: it ends with that as well.
"""

import json
import subprocess
import sys

election, address = sys.argv[1:]
leader = subprocess.Popen(
    ["palisade", "elect", "--with-parent", f"--value={address}", f"--name={election}"],
    stdout=subprocess.PIPE,
    text=True,
)
grant = leader.stdout.readline()
if grant:
    # To be shown with every write: a resource that checks it refuses a leader that was replaced and does not know yet.
    print("leading under", json.loads(grant)["fence"], flush=True)
    while leader.poll() is None:
        try:
            leader.wait(timeout=0.1)  # Here stands a piece of the work.
        except subprocess.TimeoutExpired:
            pass
    print("no longer the leader", flush=True)
sys.exit(leader.wait())
