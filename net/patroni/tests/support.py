"""Waiting without timed assertions."""

import time

# Far longer than anything takes. It only turns a hang into a failure.
PATIENCE = 120


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "it never happened"
        time.sleep(0.1)
    return result
