"""Imitates Ctrl-C in a thread that is not the main thread. Import this module before any thread starts.

In Python 3.9 and 3.11, a new thread has its parent's identifier until it first runs. An exception for the parent would
then end the new thread, and the parent would wait for it forever. So an interrupt waits until `Thread.start` returns.
"""

import ctypes
import threading

starting = {}
plain_start = threading.Thread.start


def start(thread):
    with starting.setdefault(threading.get_ident(), threading.RLock()):
        plain_start(thread)


def interrupt(ident):
    with starting.setdefault(ident, threading.RLock()):
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(ident), ctypes.py_object(KeyboardInterrupt))


threading.Thread.start = start
