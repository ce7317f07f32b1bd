"""The parser of server-sent events. It does no I/O, and bounds what it keeps."""

from __future__ import annotations

from typing import NamedTuple

from ._errors import Malformed

EVENT_MAX = 1024 * 1024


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
