"""Lets `http.client` write requests and parse responses in memory, because its own I/O would block.

Importing `http.client` is slow, and imports `ssl`, which gevent must patch first. So a client imports this module at
its first call.
"""

from __future__ import annotations

from http.client import HTTPConnection, HTTPException, HTTPResponse
from io import BytesIO
from socket import socket
from typing import Any, cast

from ._errors import Failure, Malformed, NotHttp, Unanswered

HEAD_MAX = 64 * 1024


class _Incomplete(Exception):
    """The parser needs bytes that have not arrived."""


class _Wire:
    """Stands in for the socket, and for the file that `http.client` reads."""

    def __init__(self) -> None:
        self.sent = b""
        self.received = BytesIO()

    def sendall(self, data: bytes) -> None:
        self.sent += data

    def makefile(self, _mode: str) -> _Wire:
        return self

    def readline(self, limit: int) -> bytes:
        if not (line := self.received.readline(limit)).endswith(b"\n") and len(line) < limit:
            raise _Incomplete
        return line

    def read(self, size: int) -> bytes:
        if len(data := self.received.read(size)) < size:
            raise _Incomplete
        return data

    def read1(self, size: int) -> bytes:
        if not (data := self.received.read(size)):
            raise _Incomplete
        return data

    def close(self) -> None:
        """The bytes after a response stay readable."""

    flush = close


class _Response(HTTPResponse):
    # If an interrupt ends the constructor early, the finalizer still reads this. Python 3.13 prints its errors.
    fp: Any = None


class Exchange:
    """The bytes of a request, and its response as far as that has arrived."""

    def __init__(self, target: str, headers: dict[str, str], body: bytes) -> None:
        self._wire = _Wire()
        writer = HTTPConnection(headers["Host"])
        writer.sock = cast(socket, self._wire)
        writer.request("POST", target, body, headers)
        self.request = self._wire.sent
        self.status = 0
        self.done = self.reusable = False
        self._response = _Response(writer.sock)
        self._unparsed = b""

    def header(self, name: str) -> str:
        """The value in lower case, which is empty if the response lacks the header."""
        return self._response.getheader(name, "").strip().lower()

    def feed(self, data: bytes) -> bytes:
        """Returns the part of the data that is body. No data means that the peer has closed the connection."""
        if not data:
            if not self.status:
                raise Unanswered("the connection closed without a response")
            if self._response.chunked or self._response.length:
                raise Failure("the response was cut off")
            self.done = True
            return b""
        data, body = self._unparsed + data, []
        self._wire.received = received = BytesIO(data)
        while not self.done and (part := self._step()) is not None:
            body.append(part)
        self._unparsed = received.read()
        if self.done:
            self.reusable = not (self._response.will_close or self._unparsed)
            # Its finalizer would do this, and would swallow an exception from a signal handler.
            self._response.close()
        elif len(self._unparsed) > HEAD_MAX:
            raise Malformed("the response headers are too large")
        return b"".join(body)

    def _step(self) -> bytes | None:
        """Parses the head or a piece of the body. The parser cannot pause, so a step that lacks bytes is undone."""
        response, body = self._response, b""
        state, position = vars(response).copy(), self._wire.received.tell()
        if not (self.status or b"HTTP/1.".startswith(self._wire.received.getvalue()[position : position + 7])):
            raise NotHttp("the server does not speak HTTP")
        try:
            if self.status:
                body = response.read1(HEAD_MAX)
            else:
                response.begin()
        except _Incomplete:
            vars(response).update(state)
            self._wire.received.seek(position)
            return None
        except HTTPException as error:
            raise Malformed(f"the response is malformed ({type(error).__name__})") from None
        if response.status < 200:
            self._response = _Response(cast(socket, self._wire))
        else:
            self.status, self.done = response.status, response.isclosed() or response.length == 0
        return body
