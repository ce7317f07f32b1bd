import http.client
import io
import random
import unittest
from types import SimpleNamespace

from palisade._errors import Malformed
from palisade._events import EVENT_MAX, Message
from palisade._http import LINE_MAX, Exchange

from .fuzz import STREAM, TARGETS, exchange, messages, pieces, read, some_response


def damaged(draw, data):
    data = bytearray(data)
    for _ in range(draw.randint(1, 4)):
        at = draw.randrange(len(data) + 1)
        data[at : at + draw.randrange(3)] = bytes(draw.choices(b"\r\n:-_ 09f\xff\0", k=draw.randrange(3)))
    return bytes(data)


class Damage(unittest.TestCase):
    def test_the_fuzz_targets_hold_for_damaged_input(self):
        draw = random.Random(3)
        for check, some_input in TARGETS.values():
            for _ in range(2000):
                check(damaged(draw, some_input(draw)))


class Requests(unittest.TestCase):
    def test_a_line_break_cannot_add_a_header(self):
        for text in ("a\r\nX: y", "a\nX: y", "a\rX: y"):
            self.assertRaisesRegex(ValueError, "line break", Exchange, "/", {"Host": text}, b"")
            self.assertRaisesRegex(ValueError, "line break", Exchange, text, {}, b"")


class Responses(unittest.TestCase):
    def test_the_body_is_the_same_however_it_is_framed_and_cut(self):
        draw = random.Random(1)
        for _ in range(1000):
            data, body, _ = some_response(draw)
            self.assertEqual(read(pieces(draw, data))[:2], (202, body), data)

    def test_odd_responses_read_as_with_http_client_wherever_they_are_cut(self):
        for data in [
            b"HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n",
            b"HTTP/1.1 304 Not Modified\r\nTransfer-Encoding: identity\r\n\r\nnext",
            b"HTTP/1.0 200 OK\nContent-Length: 1\n\nab",
            b"HTTP/1.1  503 \xe9\r\nContent-Length:\t002 \r\n\r\nabc",
            b"HTTP/1.1 200 OK\r\nX: folded\r\n Content-Length: 1\r\n\r\nab",
            b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\nab",
            b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n2 \r\nab\r\n00\r\n\r\n",
            b"HTTP/1.1 100 Continue\r\nContent-Length: 1\r\n\r\nHTTP/1.1 200 OK\r\n\r\nab",
        ]:
            standard = http.client.HTTPResponse(SimpleNamespace(makefile=lambda _, data=data: io.BytesIO(data)))
            standard.begin()
            expected = (standard.status, standard.read(), "")
            for cut in range(len(data)):
                self.assertEqual(read([data[:cut], data[cut:]]), expected, (data, cut))

    def test_a_part_of_an_answer_is_no_answer(self):
        draw = random.Random(2)
        for _ in range(1000):
            data, _, framing = some_response(draw)
            if framing != "close":
                self.assertIsNone(read([data[: draw.randrange(len(data))]]), data)

    def test_what_follows_an_interim_response_must_be_http_wherever_it_is_cut(self):
        data = b"HTTP/1.1 103 Early Hints\r\n\r\n HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
        for cut in range(len(data)):
            self.assertIsNone(read([data[:cut], data[cut:]]), cut)

    def test_a_connection_is_kept_only_if_the_next_answer_can_be_told_apart(self):
        for data, reusable in [
            (b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\na", True),
            (b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nab", False),
            (b"HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\na", False),
            (b"HTTP/1.1 200 OK\r\nConnection: x, Close\r\nContent-Length: 1\r\n\r\na", False),
        ]:
            response = exchange()
            self.assertEqual((response.feed(data), response.done, response.reusable), (b"a", True, reusable))

    def test_what_is_endless_or_malformed_is_refused(self):
        chunked = b"Transfer-Encoding: chunked\r\n\r\n"
        for rest in [
            b"x" * 2 * LINE_MAX,
            b"X: y\r\n" * 200,
            chunked + b"1" * 2 * LINE_MAX,
            chunked + b"0\r\n" + b"X: y\r\n" * 200,
            chunked + b"z\r\n",
            chunked + b"1\r\nab\r\n",
            b"Content-Length: -1\r\n\r\n",
            b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
        ]:
            with self.assertRaises(Malformed):
                exchange().feed(b"HTTP/1.1 200 OK\r\n" + rest)
        self.assertRaises(Malformed, exchange().feed, b"HTTP/1.1 100 Continue\r\n\r\n" * 200)


class Events(unittest.TestCase):
    def test_messages_are_the_same_whatever_ends_the_lines_and_however_they_are_cut(self):
        draw = random.Random(4)
        for _ in range(500):
            data = STREAM.replace(b"\n", draw.choice((b"\n", b"\r\n", b"\r")))
            self.assertEqual(messages(pieces(draw, data)), [Message("row", None, b"a\n b"), ("listed", "7", b"{}")])

    def test_an_endless_event_is_refused(self):
        for piece in (b"x" * 1024, b"data: " + b"x" * 1024 + b"\n"):
            with self.assertRaises(Malformed):
                messages([piece] * (EVENT_MAX // 1024 + 1))
