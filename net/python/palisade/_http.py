"""Writes HTTP/1.1 requests and parses responses in memory. `http.client` would block, and test tools replace it."""

from __future__ import annotations

import re
import sys

from ._errors import Failure, Malformed, NotHttp, Unanswered

LINE_MAX = 64 * 1024
HEAD_LINES_MAX = 100


class Exchange:
    """The bytes of a request, and its response as far as that has arrived."""

    def __init__(self, target: str, headers: dict[str, str], body: bytes, method: str = "POST") -> None:
        lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
        if "\r" in (text := "".join(lines)) or "\n" in text:
            raise ValueError("an HTTP header cannot contain a line break")
        lines += ["Accept-Encoding: identity", f"Content-Length: {len(body)}", "", ""]
        self.request = "\r\n".join(lines).encode("latin-1") + body
        # It is 0 until the headers are complete.
        self.status = 0
        self.done = self.reusable = False
        self._headers: dict[str, str] = {}
        self._unparsed = b""
        # What the next line is, and how many bytes of the body come before that line.
        self._next, self._left = "status", 0
        self._pending_status = self._head_lines = 0
        self._is_old = False

    def header(self, name: str) -> str:
        """The value in lower case, which is empty if the response lacks the header."""
        return self._headers.get(name.lower(), "")

    def feed(self, data: bytes) -> bytes:
        """Returns the part of the data that is body. No data means that the peer has closed the connection."""
        if not data:
            if not self.status:
                raise Unanswered("the connection closed without a response")
            if not (self.done or self._next == "close"):
                raise Failure("the response was cut off")
            self.done = True
            return b""
        data, at, body = self._unparsed + data, 0, []
        while not self.done and at < len(data):
            if self._left:
                body.append(part := data[at : at + self._left])
                at, self._left = at + len(part), self._left - len(part)
            elif self._next == "status" and not b"HTTP/1.".startswith(data[at : at + 7]):
                raise NotHttp("the server does not speak HTTP")
            elif (end := data.find(b"\n", at, at + LINE_MAX)) >= 0:
                self._read_line(data[at:end].decode("latin-1").lower().rstrip("\r"))
                at = end + 1
            elif len(data) - at >= LINE_MAX:
                raise Malformed("the response headers are too large")
            else:
                break
            self.done = self._next == "end" and not self._left
        self._unparsed = data[at:]
        self.reusable = self.done and not (self._unparsed or self._is_old or "close" in self.header("Connection"))
        return b"".join(body)

    def _read_line(self, line: str) -> None:
        # Interim responses count too, because a server could send them without end.
        self._head_lines += self._next in ("status", "header", "trailer")
        if self._head_lines > HEAD_LINES_MAX:
            raise Malformed("the response has too many headers")
        if self._next == "status":
            parts = _parsed(r"http/1\.([0-9]) +([1-9][0-9][0-9])(?: .*)?", line, "status line")
            self._is_old, self._pending_status = parts[1] == "0", int(parts[2])
            self._next, self._headers = "header", {}
        elif self._next == "chunk":
            self._left = int(_parsed(r"([0-9a-f]{1,15})[ \t]*(?:;.*)?", line, "chunk size")[1], 16)
            self._next = "chunk end" if self._left else "trailer"
        elif self._next == "chunk end":
            _parsed("", line, "chunk")
            self._next = "chunk"
        elif line:
            if self._next == "header":
                name, _, value = line.partition(":")
                earlier = f"{self._headers[name]}, " if name in self._headers else ""
                self._headers[name] = earlier + value.strip()
        elif self._next == "trailer":
            self._next = "end"
        elif self._pending_status < 200:
            self._next = "status"
        else:
            self._begin_body()

    def _begin_body(self) -> None:
        self.status, self._next = self._pending_status, "end"
        if self.status in (204, 304):
            return
        if self.header("Transfer-Encoding") == "chunked":
            self._next = "chunk"
        elif length := self.header("Content-Length"):
            self._left = int(_parsed(r"([0-9]{1,18})(?:, \1)*", length, "length")[1])
        else:
            self._next, self._left = "close", sys.maxsize


def _parsed(pattern: str, text: str, what: str) -> re.Match[str]:
    if match := re.fullmatch(pattern, text):
        return match
    raise Malformed(f"the response is malformed (invalid {what})")
