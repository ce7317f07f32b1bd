"""Joins an election through the `palisade` command, and works only while it is the leader.

    python3 leader_election.py jobs/scheduler "10.0.0.7:9000"

Set PALISADE_ENDPOINTS unless you use `palisade dev`.

`palisade elect` runs as a child process. It prints one line of JSON when it becomes the leader, and exits when it loses
the leadership. It also exits when this program ends for any reason, and the next candidate then leads immediately.
Keep the child's stdout open, because closing it also makes the child exit.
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
    # Send the fence with every write, so that the resource can reject a leader that has been replaced without noticing.
    print("leading under", json.loads(grant)["fence"], flush=True)
    while leader.poll() is None:
        try:
            leader.wait(timeout=0.1)  # Do one step of your work here.
        except subprocess.TimeoutExpired:
            pass
    print("no longer the leader", flush=True)
sys.exit(leader.wait())
