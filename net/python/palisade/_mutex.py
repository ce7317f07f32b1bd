"""A re-entrant mutex of the operating system's threads, which Ctrl-C never leaves locked."""

import _thread
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING or sys.version_info < (3, 14):
    Mutex = _thread.RLock
else:

    class Mutex(_thread.RLock):
        """Python 3.14 can run a signal handler between an `__enter__` that is written in C and the `with` block.

        An exception from that handler skips `__exit__`. No handler runs at the return from a Python function.
        """

        def __enter__(self) -> bool:
            depth = self._recursion_count()
            try:
                return self.acquire()
            except BaseException:
                if self._recursion_count() > depth:
                    self.release()
                raise
