"""What the tests of the store do with a member, in every supported version of Patroni."""

import os
import subprocess

from patroni.version import __version__
from support import PATIENCE

HOUR = 3600
TTL = 300
IS_PATRONI_3 = __version__.startswith("3.")


def renew(store, position=None, **more):
    cluster = store.get_cluster()
    return store.update_leader(cluster.leader if IS_PATRONI_3 else cluster, position, **more)


def write_sync(store, standbys, version=None):
    return store.write_sync_state("a", standbys, version=version, **({} if IS_PATRONI_3 else {"quorum": 0}))


def evict(session_id):
    command = [os.environ.get("PALISADE_BIN", "palisade"), "evict", session_id, "--reason", "a test"]
    subprocess.run(command, check=True, capture_output=True, timeout=PATIENCE)
