"""What the driver's tests share."""

import os
import subprocess
import time
from pathlib import Path

PAGE = (Path(__file__).parents[3] / "docs/clients/tooz.md").read_text()
# Far longer than anything takes. It only turns a hang into a failure.
PATIENCE = 60


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "it never happened"
        time.sleep(0.01)


def evict(session_id):
    command = [os.environ.get("PALISADE_BIN", "palisade"), "evict", session_id, "--reason", "a test"]
    subprocess.run(command, check=True, capture_output=True, timeout=PATIENCE)
