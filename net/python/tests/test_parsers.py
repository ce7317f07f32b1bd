import random
import unittest

from palisade._http import EVENT_MAX, HEAD_MAX, EventStream, Malformed, Message, Response


def pieces(draw, data):
    cuts = sorted(draw.sample(range(1, len(data)), min(max(len(data) - 1, 0), draw.choice((0, 1, 5, 1000)))))
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True)]


def some_response(draw):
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


def damaged(draw, data):
    data = bytearray(data)
    for _ in range(draw.randint(1, 4)):
        at = draw.randrange(len(data) + 1)
        data[at : at + draw.randrange(3)] = bytes(draw.choices(b"\r\n:-_ 09f\xff\0", k=draw.randrange(3)))
    return bytes(data)


def read(parts):
    response, body = Response(), b""
    try:
        for part in [*filter(None, parts), b""]:
            if not response.done:
                body += response.feed(part)
    except OSError:
        return None
    return response.status, body


class Responses(unittest.TestCase):
    def test_the_body_is_the_same_however_it_is_framed_and_cut(self):
        draw = random.Random(1)
        for _ in range(1000):
            data, body, _ = some_response(draw)
            self.assertEqual(read(pieces(draw, data)), (202, body), data)

    def test_a_part_of_an_answer_is_no_answer(self):
        draw = random.Random(2)
        for _ in range(1000):
            data, _, framing = some_response(draw)
            if framing != "close":
                self.assertIsNone(read([data[: draw.randrange(len(data))]]), data)

    def test_damage_gives_the_same_answer_or_an_os_error_however_it_is_cut(self):
        draw = random.Random(3)
        for _ in range(3000):
            data = damaged(draw, some_response(draw)[0])
            self.assertEqual(read(pieces(draw, data)), read([data]), data)

    def test_a_connection_is_kept_only_if_the_next_answer_can_be_told_apart(self):
        for data, reusable in [
            (b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\na", True),
            (b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nab", False),
            (b"HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\na", False),
            (b"HTTP/1.1 200 OK\r\nConnection: x, Close\r\nContent-Length: 1\r\n\r\na", False),
        ]:
            response = Response()
            self.assertEqual((response.feed(data), response.done, response.reusable), (b"a", True, reusable))

    def test_what_is_endless_or_ambiguous_is_refused(self):
        chunked = b"Transfer-Encoding: chunked\r\n\r\n"
        for rest in [
            b"x" * HEAD_MAX,
            chunked + b"1" * HEAD_MAX,
            chunked + b"-1\r\n",
            chunked + b"1\r\nab\r\n",
            b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
            b"Content-Length: 1_0\r\n\r\n",
            b"Transfer-Encoding: gzip\r\n\r\n",
        ]:
            with self.assertRaises(Malformed):
                Response().feed(b"HTTP/1.1 200 OK\r\n" + rest)


def messages(parts):
    stream = EventStream()
    return [message for part in parts for message in stream.feed(part)]


class Events(unittest.TestCase):
    STREAM = (
        b": hello\n\nevent: row\ndata: a\ndata:  b\n\nid: 7\nretry: 1\nevent:listed\ndata:{}\n\nevent: cut\ndata: x\n"
    )

    def test_messages_are_the_same_whatever_ends_the_lines_and_however_they_are_cut(self):
        draw = random.Random(4)
        for _ in range(500):
            data = self.STREAM.replace(b"\n", draw.choice((b"\n", b"\r\n", b"\r")))
            self.assertEqual(messages(pieces(draw, data)), [Message("row", None, b"a\n b"), ("listed", "7", b"{}")])

    def test_damage_gives_the_same_messages_however_it_is_cut(self):
        draw = random.Random(5)
        for _ in range(2000):
            data = damaged(draw, self.STREAM)
            self.assertEqual(messages(pieces(draw, data)), messages([data]), data)

    def test_an_endless_event_is_refused(self):
        for piece in (b"x" * 1024, b"data: " + b"x" * 1024 + b"\n"):
            with self.assertRaises(Malformed):
                messages([piece] * (EVENT_MAX // 1024 + 1))
