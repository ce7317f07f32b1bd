"""One connection to a proxy. Its socket never blocks, so any thread or event loop can use it next."""

from __future__ import annotations

import errno
import json
import os
import socket
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from ._http import Malformed, Response
from ._io import Io, Signal, now, spawn
from ._records import Json
from ._settings import Endpoint, Settings

T = TypeVar("T")
Address = tuple[int, Any]

# A page of 1,000 values of 16 KiB, each byte escaped.
BODY_MAX = 128 * 1024 * 1024

_encode = json.JSONEncoder(separators=(",", ":")).encode
_all: weakref.WeakSet[Connection] = weakref.WeakSet()


class Unusable(OSError):
    """What listens there will not serve this client, however often it asks."""


class Dialer:
    """Makes connections to one endpoint, and remembers which of its addresses answers."""

    def __init__(self, endpoint: Endpoint, settings: Settings) -> None:
        self.endpoint = endpoint
        self._settings = settings
        self._fixed = _fixed_addresses(endpoint)
        self._addresses = self._fixed
        self._lookup: Signal | None = None
        self._lookup_failure = "DNS has not answered for its name yet"
        self._head = f" HTTP/1.1\r\nHost: {endpoint.authority}\r\nContent-Type: application/json\r\n"

    def request(self, path: str, body: Json) -> bytes:
        text, token = _encode(body), self._settings.authorization()
        return f"POST {self.endpoint.prefix}{path}{self._head}{token}Content-Length: {len(text)}\r\n\r\n{text}".encode()

    async def connect(self, io: Io, until: float) -> Connection:
        if not self._fixed:
            await self._resolve(io, until)
        addresses = self._addresses
        failure = OSError(self._lookup_failure)
        for tried, address in enumerate(addresses):
            connection = Connection(address)
            try:
                await connection.connect(io, now() + (until - now()) / (len(addresses) - tried))
                if self.endpoint.scheme == "https":
                    await connection.secure(io, self._settings, self.endpoint.host, until)
            except BaseException as error:
                connection.close()
                if not isinstance(error, OSError):
                    raise
                self.avoid(address)
                failure = error if tried == 0 else failure
            else:
                return connection
        raise failure

    def avoid(self, address: Address) -> None:
        self._addresses = sorted(self._addresses, key=lambda known: known == address)

    async def _resolve(self, io: Io, until: float) -> None:
        """The resolver has no timeout, so it gets a thread. Known addresses serve while it works or fails."""
        lookup = self._lookup
        if lookup is None or lookup.is_set:
            done = lookup = Signal()
            if not spawn("resolver", lambda: self._look_up(done)):
                self._look_up(done)
            self._lookup = lookup
        if not self._addresses:
            await io.wait(lookup, until)

    def _look_up(self, done: Signal) -> None:
        try:
            rows = socket.getaddrinfo(self.endpoint.host, self.endpoint.port, type=socket.SOCK_STREAM)
            rank = {address: place for place, address in enumerate(self._addresses)}
            found: list[Address] = [(row[0], row[4]) for row in rows]
            self._addresses = sorted(found, key=lambda address: rank.get(address, 0))
        except (OSError, UnicodeError) as error:
            self._lookup_failure = f"DNS gives no address for its name: {error}"
        finally:
            done.set()


def _fixed_addresses(endpoint: Endpoint) -> list[Address]:
    if endpoint.scheme == "unix":
        return [(socket.AF_UNIX, endpoint.host)]
    if endpoint.host == "localhost":
        return [(socket.AF_INET, ("127.0.0.1", endpoint.port)), (socket.AF_INET6, ("::1", endpoint.port))]
    for family in (socket.AF_INET, socket.AF_INET6):
        with suppress(OSError):
            socket.inet_pton(family, endpoint.host)
            return [(family, (endpoint.host, endpoint.port))]
    return []


class Connection:
    """Carries one request at a time. Whoever is interrupted in the middle of one closes it."""

    _socket: socket.socket | None = None
    _wants_read: tuple[type[OSError], ...] = ()
    _wants_write: tuple[type[OSError], ...] = ()

    def __init__(self, address: Address) -> None:
        self.address = address
        self.response = Response()
        _all.add(self)

    @property
    def _live(self) -> socket.socket:
        if self._socket is None:
            raise ConnectionAbortedError("the connection is closed")
        return self._socket

    async def connect(self, io: Io, until: float) -> None:
        family, address = self.address
        self._socket = socket.socket(family)
        self._socket.setblocking(False)
        if family != socket.AF_UNIX:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        failure = self._socket.connect_ex(address)
        if failure == errno.EINPROGRESS:
            await self._ready(io, True, until)
            failure = self._live.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if failure:
            raise OSError(failure, os.strerror(failure))

    async def secure(self, io: Io, settings: Settings, host: str, until: float) -> None:
        import ssl

        assert settings.tls is not None
        self._wants_read, self._wants_write = (ssl.SSLWantReadError,), (ssl.SSLWantWriteError,)
        self._socket = tls = settings.tls.wrap_socket(self._live, server_hostname=host, do_handshake_on_connect=False)
        try:
            await self._persist(io, False, until, tls.do_handshake)
        except ssl.SSLCertVerificationError as error:
            advice = "PALISADE_AUTHORITIES or authorities= names the authority, and the URL a name in the certificate"
            raise Unusable(f"its certificate is not trusted: {error.verify_message} ({advice})") from None
        except ssl.SSLError as error:
            if error.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
                raise Unusable("does not speak TLS: is it http://?") from None
            raise

    async def send(self, io: Io, request: bytes, until: float) -> None:
        self.response = Response()
        while request:
            request = request[await self._persist(io, True, until, self._live.send, request) :]

    async def read(self, io: Io, until: float) -> bytes:
        """Waits for more of the response, and returns what of it is body."""
        # TLS may hold bytes that the socket no longer shows.
        if not self._wants_read:
            await self._ready(io, False, until)
        return self.response.feed(await self._persist(io, False, until, self._live.recv, 65536))

    async def read_head(self, io: Io, until: float) -> bytes:
        body = b""
        while not self.response.status:
            body = await self.read(io, until)
            if not self.response.status and now() > until:
                raise TimeoutError("gave no answer in time")
        return body

    async def read_rest(self, io: Io, begun: bytes, until: float) -> bytes:
        if self.response.done:
            return begun
        body = bytearray(begun)
        while not self.response.done:
            if now() > until:
                raise TimeoutError("gave no whole answer in time")
            body += await self.read(io, until)
            if len(body) > BODY_MAX:
                raise Malformed("sent an answer that is too long")
        return bytes(body)

    async def _persist(self, io: Io, write: bool, until: float, step: Callable[..., T], *arguments: object) -> T:
        while True:
            try:
                return step(*arguments)
            except BlockingIOError:
                wants_write = write
            except self._wants_read:
                wants_write = False
            except self._wants_write:
                wants_write = True
            await self._ready(io, wants_write, until)

    async def _ready(self, io: Io, write: bool, until: float) -> None:
        if not await io.ready(self._live.fileno(), write, until):
            raise TimeoutError("gave no answer in time")

    def interrupt(self) -> None:
        """Wakes whoever reads, from any thread."""
        with suppress(OSError):
            socket.socket.shutdown(self._live, socket.SHUT_RDWR)

    def close(self) -> None:
        """Says nothing to the peer, so a forked child may close its copy."""
        closing, self._socket = self._socket, None
        if closing is not None:
            closing.close()

    __del__ = close


def _close_inherited() -> None:
    for connection in list(_all):
        connection.close()


os.register_at_fork(after_in_child=_close_inherited)
