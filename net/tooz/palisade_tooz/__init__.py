"""A Palisade driver for OpenStack's tooz. tooz loads this driver for URLs such as `palisade://HOST:PORT`."""

from ._driver import Driver
from ._lock import Lock

__version__ = "0.2.0"

__all__ = ["Driver", "Lock"]
