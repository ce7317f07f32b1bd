"""What holds for any input of the parsers. `test_parsers` tries seeded inputs, and `tests/fuzz/run` runs atheris."""

from __future__ import annotations

import os
import random
import re
import sys
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path

from palisade._events import EventStream, Message
from palisade._http import Exchange

STREAM = b": hello\n\nevent: row\ndata: a\ndata:  b\n\nid: 7\nretry: 1\nevent:listed\ndata:{}\n\nevent: cut\ndata: x\n"


def pieces(draw: random.Random, data: bytes) -> list[bytes]:
    cuts = sorted(draw.sample(range(1, len(data)), min(max(len(data) - 1, 0), draw.choice((0, 1, 5, 1000)))))
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)])]


def some_response(draw: random.Random) -> tuple[bytes, bytes, str]:
    body = bytes(draw.choices(b"ab0\r\n:;", k=draw.randrange(200)))
    head = draw.choice((b"", b"HTTP/1.1 100 Continue\r\n\r\n", b"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n"))
    head += draw.choice((b"HTTP/1.1 202 Accepted", b"HTTP/1.1 202 ", b"HTTP/1.1 202"))
    head += b"\r\nServer: nginx\r\nX-Content-Length: 7\r\n"
    framing = draw.choice(("length", "chunks", "close"))
    if framing == "length":
        name = draw.choice((b"Content-Length: ", b"content-length:"))
        return head + name + b"%d\r\n\r\n" % len(body) + body, body, framing
    if framing == "close":
        return head + b"\r\n" + body, body, framing
    chunks = b"".join(
        draw.choice((b"%x", b"%04X", b"%x;a=b")) % len(piece) + b"\r\n" + piece + b"\r\n"
        for piece in pieces(draw, body)
        if piece
    )
    end = draw.choice((b"0\r\n\r\n", b"0\r\nTrailer: x\r\n\r\n"))
    return head + b"Transfer-Encoding: Chunked\r\n\r\n" + chunks + end, body, framing


def exchange() -> Exchange:
    return Exchange("/", {"Host": "localhost"}, b"")


def read(parts: Iterable[bytes]) -> tuple[int, bytes, str] | None:
    response, body = exchange(), b""
    try:
        for part in [*filter(None, parts), b""]:
            if not response.done:
                body += response.feed(part)
    except OSError:
        return None
    return response.status, body, response.header("Server")


def messages(parts: Iterable[bytes]) -> list[Message]:
    stream = EventStream()
    return [message for part in parts for message in stream.feed(part)]


def splits(data: bytes) -> list[list[bytes]]:
    """The input whole, in two pieces, and in pieces of a few bytes."""
    number = zlib.crc32(data)
    cut, size = number % (len(data) + 1), 1 + number % 5
    return [[data], [data[:cut], data[cut:]], [data[at : at + size] for at in range(0, len(data), size)]]


def check_response(data: bytes) -> None:
    """Any split gives the same answer, or an OSError."""
    whole, *others = map(read, splits(data))
    assert others == [whole, whole], data


def check_events(data: bytes) -> None:
    """Any split gives the messages that a simple parser finds in the whole stream."""
    expected, lines = [], []
    for line in re.split(rb"\r\n|\r|\n", data)[:-1]:
        if line:
            lines.append(re.split(rb": ?", line if b":" in line else line + b":", maxsplit=1))
            continue
        event, cursor = (dict(lines).get(name, b"").decode(errors="replace") for name in (b"event", b"id"))
        if body := [value for name, value in lines if name == b"data"]:
            expected.append(Message(event, cursor or None, b"\n".join(body)))
        lines = []
    assert all(messages(parts) == expected for parts in splits(data)), data


TARGETS: dict[str, tuple[Callable[[bytes], None], Callable[[random.Random], bytes]]] = {
    "python-response": (check_response, lambda draw: some_response(draw)[0]),
    "python-events": (check_events, lambda draw: STREAM.replace(b"\n", draw.choice((b"\n", b"\r\n", b"\r")))),
}

if __name__ == "__main__":
    import atheris

    check, some_input = TARGETS[os.environ["FUZZ_TARGET"]]
    for seed in range(20) if "FUZZ_CORPUS" in os.environ else ():
        Path(os.environ["FUZZ_CORPUS"], f"seed-{seed}").write_bytes(some_input(random.Random(seed)))
    for method in [*vars(Exchange).values(), *vars(EventStream).values()]:
        if callable(method):
            atheris.instrument_func(method)
    atheris.Setup(sys.argv, check)
    atheris.Fuzz()
