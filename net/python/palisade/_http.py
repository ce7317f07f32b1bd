"""Parsers of HTTP/1.1 responses and server-sent events. They do no I/O, and bound what they keep.

`http.client` cannot serve asyncio, and needs longer for the headers alone than this client for a whole request.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from ._errors import Failure

HEAD_MAX = 64 * 1024
EVENT_MAX = 1024 * 1024

_STATUS = re.compile(rb"HTTP/1\.([01]) ([1-5]\d\d)(?: |$)")
_FIELDS = re.compile(
    rb"\r\n(content-length|content-type|transfer-encoding|connection|retry-after|palisade-(?:answer|cluster)):([^\r]*)"
)
_CHUNK = re.compile(rb"([0-9a-fA-F]{1,15})[ \t]*(?:;|$)")


class Malformed(Failure):
    """The peer has broken the protocol."""


class NotHttp(Malformed):
    """The peer speaks another protocol."""


class Unanswered(Failure):
    """The peer has closed the connection before its answer began."""


class Response:
    """Takes the bytes of a connection as they come, and hands out those of the body."""

    __slots__ = ("_left", "_rest", "_step", "done", "fields", "reusable", "status")

    def __init__(self) -> None:
        self.status = 0
        # The headers that the client reads, all in lower case.
        self.fields: dict[bytes, bytes] = {}
        self.done = False
        self.reusable = False
        self._rest = b""
        self._left = 0
        # A step consumes some of `_rest`, and returns the body in it, or None if it needs more.
        self._step: Callable[[Response], bytes | None] = Response._head

    def feed(self, data: bytes) -> bytes:
        """No bytes mean that the peer has closed the connection."""
        if not data:
            if self._step is not Response._until_close:
                if self.status:
                    raise Failure("the response was cut off")
                raise Unanswered("the connection closed without a response")
            self.done = True
        self._rest += data
        body = []
        while self._rest and not self.done and (part := self._step(self)) is not None:
            body.append(part)
        if self.done and self._rest:
            self.reusable = False
        return b"".join(body)

    def _up_to(self, end: bytes) -> bytes | None:
        at = self._rest.find(end, 0, HEAD_MAX)
        if at < 0:
            if len(self._rest) >= HEAD_MAX:
                raise Malformed("the response headers are too large")
            return None
        taken, self._rest = self._rest[:at], self._rest[at + len(end) :]
        return taken

    def _head(self) -> bytes | None:
        if not b"HTTP/1.".startswith(self._rest[:7]):
            raise NotHttp("the server does not speak HTTP")
        if (head := self._up_to(b"\r\n\r\n")) is None:
            return None
        if not (line := _STATUS.match(head.partition(b"\r\n")[0])):
            raise Malformed("the response has a malformed status line")
        if (status := int(line[2])) < 200:
            return b""
        fields = self.fields
        for name, value in _FIELDS.findall(head.lower()):
            fields[name] = fields[name] + b"," + value if name in fields else value.strip()
        self.status = status
        self.reusable = line[1] == b"1" and b"close" not in fields.get(b"connection", b"")
        self._frame(fields.get(b"transfer-encoding"), fields.get(b"content-length"))
        return b""

    def _frame(self, encoding: bytes | None, length: bytes | None) -> None:
        if self.status in (204, 304):
            self.done = True
        elif encoding == b"chunked":
            self._step = Response._chunk_size
        elif encoding is not None:
            raise Malformed("the response has an unknown Transfer-Encoding")
        elif length is None:
            self._step, self.reusable = Response._until_close, False
        elif length.isdigit() and len(length) < 16:
            self._step, self._left = Response._counted, int(length)
            self.done = not self._left
        else:
            raise Malformed("the response has a malformed Content-Length")

    def _take(self) -> bytes:
        taken, self._rest = self._rest[: self._left], self._rest[self._left :]
        self._left -= len(taken)
        return taken

    def _counted(self) -> bytes:
        taken = self._take()
        self.done = not self._left
        return taken

    def _until_close(self) -> bytes:
        taken, self._rest = self._rest, b""
        return taken

    def _chunk_size(self) -> bytes | None:
        if (line := self._up_to(b"\r\n")) is None:
            return None
        if not (size := _CHUNK.match(line)):
            raise Malformed("the response has a malformed chunk")
        self._left = int(size[1], 16)
        self._step = Response._chunk if self._left else Response._trailer
        return b""

    def _chunk(self) -> bytes:
        taken = self._take()
        if not self._left:
            self._step = Response._chunk_end
        return taken

    def _chunk_end(self) -> bytes | None:
        if line := self._up_to(b"\r\n"):
            raise Malformed("a chunk of the response is longer than its declared size")
        if line is not None:
            self._step = Response._chunk_size
        return line

    def _trailer(self) -> bytes | None:
        if (line := self._up_to(b"\r\n")) is None:
            return None
        self.done = not line
        return b""


class Message(NamedTuple):
    event: str
    id: str | None
    data: bytes


class EventStream:
    """Takes the body of a `text/event-stream` as it comes, and hands out whole messages."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self._after_return = False
        self._fields: dict[bytes, bytes] = {}
        self._data = bytearray()

    def feed(self, data: bytes) -> list[Message]:
        if not data:
            return []
        pieces = (data.removeprefix(b"\n") if self._after_return else data).splitlines(keepends=True)
        self._after_return = data.endswith(b"\r")
        messages = []
        for piece in pieces:
            self._rest += piece
            if piece.endswith((b"\r", b"\n")):
                line, self._rest = bytes(self._rest).rstrip(b"\r\n"), bytearray()
                if message := self._line(line):
                    messages.append(message)
        if len(self._rest) + len(self._data) > EVENT_MAX:
            raise Malformed("an event is too large")
        return messages

    def _line(self, line: bytes) -> Message | None:
        name, _, value = line.partition(b":")
        value = value.removeprefix(b" ")
        if name == b"data":
            self._data += value + b"\n"
        elif name in (b"event", b"id"):
            self._fields[name] = value
        elif not line:
            event, cursor = (self._fields.pop(field, b"").decode(errors="replace") for field in (b"event", b"id"))
            data, self._data = self._data, bytearray()
            if data:
                return Message(event, cursor or None, bytes(data[:-1]))
        return None
