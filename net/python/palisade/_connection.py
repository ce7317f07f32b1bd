"""One connection to a proxy. It never waits, so any thread or event loop can use it next, and several at a time."""

from __future__ import annotations

import _socket
import errno
import os
import weakref
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from ._errors import Failure, Unanswered, Unusable
from ._runtime import after_fork, raise_if_foreign

if TYPE_CHECKING:
    from ssl import SSLContext

    from ._http import Exchange

Address = tuple[int, Any]

_all: weakref.WeakSet[Connection] = weakref.WeakSet()


class Connection:
    """Carries one request at a time. Whoever is interrupted in the middle of one closes it.

    gevent and eventlet do not patch `_socket` or TLS in memory, so it behaves the same under them.
    """

    exchange: Exchange
    _socket: _socket.socket | None = None

    def __init__(self, address: Address, tls: SSLContext | None, host: str) -> None:
        self._tls = _Tls(tls, host) if tls else None
        self._unsent = bytearray()
        self._is_connecting = True
        _all.add(self)
        try:
            self._socket = _socket.socket(address[0])
            self._socket.setblocking(False)
            if is_tcp := address[0] in (_socket.AF_INET, _socket.AF_INET6):
                self._socket.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
            code = self._socket.connect_ex(address[1])
            # Windows reports a pending connection as EWOULDBLOCK. For a Unix socket, that code means a full backlog.
            if code not in (0, errno.EINPROGRESS) and not (is_tcp and code == errno.EWOULDBLOCK):
                raise OSError(code, os.strerror(code))
        except OSError as error:
            self.close()
            raise self._failure(error) from None

    @property
    def interest(self) -> tuple[int, bool]:
        """What to wait for before `read`."""
        assert self._socket is not None
        return self._socket.fileno(), bool(self._unsent)

    def send(self, exchange: Exchange) -> None:
        """Sends what it can. `read` sends the rest."""
        self.exchange, request = exchange, exchange.request
        self._unsent += self._tls.exchange(request, b"")[0] if self._tls else request
        self._flush()

    def read(self) -> bytes:
        """Takes in what has come of the response, and returns the part of it that is body."""
        self._flush()
        if self._socket is None or self._is_connecting:
            return b""
        try:
            data = self._socket.recv(65536)
        except OSError as error:
            self._check(error)
            return b""
        if not (self._tls and data):
            return self.exchange.feed(data)
        to_send, data = self._tls.exchange(b"", data)
        self._unsent += to_send
        self._flush()
        body = self.exchange.feed(data) if data else b""
        if self._tls.is_closed:
            # The next read then finds the end, also if the peer leaves the socket open.
            self.interrupt()
        return body

    def _flush(self) -> None:
        if self._socket is None:
            raise Failure("the connection is closed")
        try:
            if self._is_connecting and (code := self._socket.getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR)):
                raise OSError(code, os.strerror(code))
            if self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
                self._is_connecting = False
        except OSError as error:
            self._check(error)

    def _check(self, error: OSError) -> None:
        """Returns if the socket is merely not ready."""
        failure = self._failure(error)
        if not isinstance(error, BlockingIOError) and not (self._is_connecting and error.errno == errno.ENOTCONN):
            raise failure from None

    def _failure(self, error: OSError) -> Failure:
        raise_if_foreign(error)
        is_cut = error.errno in (errno.ECONNRESET, errno.ECONNABORTED, errno.EPIPE)
        is_unanswered = is_cut and (self._is_connecting or not self.exchange.status)
        return (Unanswered if is_unanswered else Failure)(error.errno, error.strerror or str(error))

    def interrupt(self) -> None:
        """Wakes whoever reads, from any thread."""
        if live := self._socket:
            with suppress(OSError):
                live.shutdown(_socket.SHUT_RDWR)

    def close(self) -> None:
        """Says nothing to the peer, so a forked child may close its copy."""
        closing, self._socket = self._socket, None
        if closing is not None:
            closing.close()

    __del__ = close


class _Tls:
    def __init__(self, context: SSLContext, host: str) -> None:
        import ssl

        self.is_closed = False
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host.removesuffix("."))
        self._is_established = False
        self._request = bytearray()

    def exchange(self, request: bytes, received: bytes) -> tuple[bytes, bytes]:
        """Returns the bytes to send, and the plain text of those that were received."""
        import ssl

        self._request += request
        self._incoming.write(received)
        plain = b""
        try:
            if not self._is_established:
                self._session.do_handshake()
                self._is_established = True
            while self._request:
                del self._request[: self._session.write(self._request)]
            while piece := self._session.read(65536):
                plain += piece
            self.is_closed = True
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLZeroReturnError:
            self.is_closed = True
        except ssl.SSLCertVerificationError as error:
            advice = "set PALISADE_AUTHORITIES to the CA file, and use a host name that is in the certificate"
            raise Unusable(
                f"the server's certificate is not trusted ({error.verify_message}); hint: {advice}"
            ) from None
        except ssl.SSLError as error:
            if error.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
                raise Unusable("the server does not speak TLS; hint: use http://, or check the port") from None
            raise Failure(str(error)) from None
        return self._outgoing.read(), plain


def _close_inherited() -> None:
    for connection in list(_all):
        connection.close()


after_fork(_close_inherited)
