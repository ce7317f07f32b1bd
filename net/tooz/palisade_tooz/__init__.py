"""A driver of OpenStack's tooz for Palisade. tooz finds it by the URL `palisade://HOST:PORT`."""

from ._driver import Driver
from ._lock import Lock

__version__ = "0.1.1"

__all__ = ["Driver", "Lock"]
