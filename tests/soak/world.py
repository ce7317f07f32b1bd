"""The state that the threads of a run share."""

import random
import threading
from time import monotonic as now


def spawn(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


class World:
    def __init__(self, cluster, seed, pause_factor):
        self.cluster = cluster
        self.seed = seed
        self.pause_factor = pause_factor
        self.rows = []
        self.replays = []
        self.began = now()
        # The observers outlast the callers, so that they see the callers' last changes.
        self.stop_callers = threading.Event()
        self.stop_observers = threading.Event()

    def record(self, kind, **fields):
        """Adds a row to the ledger. The caller may add fields to the row later."""
        row = {"kind": kind, "at": now(), **fields}
        self.rows.append(row)
        return row

    def say(self, text):
        print(f"{now() - self.began:7.1f} {text}", flush=True)

    def rng(self, name):
        return random.Random(f"{self.seed}{name}")

    def shuffled_fronts(self, rng):
        return rng.sample(self.cluster.fronts, len(self.cluster.fronts))
