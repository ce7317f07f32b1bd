"""Relays in front of servers, which can cut one process off from all others without any privilege."""

import os
import socket
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, partial
from pathlib import Path

from servers import Server

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1

type Address = tuple[str, int]


def socket_name(local: Address, remote: Address) -> str | None:
    """The name in /proc/PID/fd of the socket with these ends. See sock_diag(7), which is much faster than /proc/net."""
    ends = struct.pack("!HH16s16s", local[1], remote[1], socket.inet_aton(local[0]), socket.inet_aton(remote[0]))
    query = struct.pack("=BBxxi36sIq", socket.AF_INET, socket.IPPROTO_TCP, -1, ends, 0, -1)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHH8x", 16 + len(query), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST) + query)
        kind, inode = struct.unpack_from("=4xH78xI", kernel.recv(4096))
    return f"socket:[{inode}]" if kind == SOCK_DIAG_BY_FAMILY else None


def has_socket(pid: int, name: str | None) -> bool:
    for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
        with suppress(OSError):
            if os.readlink(descriptor) == name:
                return True
    return False


def in_background(work: Callable[..., object], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


class Network:
    """A cut is silent, as when packets are dropped. What was sent during the cut arrives after it."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        # The processes that are cut off, and the end of each cut.
        self.cuts: dict[int, threading.Event] = {}

    def route(self, server: Server, port: int) -> str:
        """Returns the address of a new relay to this port."""
        listener = self.stack.enter_context(socket.create_server((server.host, port + 10)))
        # Closing alone would not wake the thread.
        self.stack.callback(listener.shutdown, socket.SHUT_RDWR)
        in_background(self.accept, listener, server, port)
        return f"{server.host}:{port + 10}"

    @contextmanager
    def cut_off(self, server: Server) -> Iterator[None]:
        pid = server.process.pid
        self.cuts[pid] = threading.Event()
        try:
            yield
        finally:
            self.cuts.pop(pid).set()

    def accept(self, listener: socket.socket, server: Server, port: int) -> None:
        with suppress(OSError):
            while True:
                in_background(self.relay, *listener.accept(), server, port)

    def relay(self, near: socket.socket, caller: Address, server: Server, port: int) -> None:
        is_caller = cache(partial(has_socket, name=socket_name(caller, near.getsockname())))

        def wait_for_cuts() -> None:
            for pid, end in self.cuts.copy().items():
                # A node's HTTP API can still reach its own node.
                if is_caller(pid) != (pid == server.process.pid):
                    end.wait()

        def copy(source: socket.socket, sink: socket.socket) -> None:
            with suppress(OSError):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
                while data := source.recv(65536):
                    wait_for_cuts()
                    sink.sendall(data)
            wait_for_cuts()
            with suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        with near, suppress(OSError), socket.create_connection((server.host, port)) as far:
            answers = in_background(copy, far, near)
            copy(near, far)
            answers.join()
