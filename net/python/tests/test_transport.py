"""Against servers that are no healthy proxy."""

import asyncio
import json
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
import unittest
from pathlib import Path
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, Programs, Server, in_thread, response, skip


def item(path, body):
    return response({"item": {"value": body["key"]}})


def events(*messages):
    lines = (f"event: {kind}\nid: {cursor}\ndata: {json.dumps(data)}\n\n" for kind, cursor, data in messages)
    return b"HTTP/1.1 200 OK\r\n\r\n" + "".join(lines).encode()


def put(key, revision):
    return {"what": "put", "space": "ephemeral", "key": key, "value": "v", "revision": str(revision)}


class Transport(Programs, unittest.TestCase):
    def folder(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return Path(folder.name)

    def test_requests_share_a_connection(self):
        server = Server(self, item)
        client = palisade.Client(server.url)
        self.assertEqual([client.get(key) for key in "abc"], ["a", "b", "c"])
        self.assertEqual(server.connections, 1)

    def test_a_crowd_of_tasks_shares_few_connections_also_beyond_its_patience(self):
        async def crowd(client):
            return await asyncio.gather(*map(client.get, keys))

        server, keys = Server(self, item), [str(number) for number in range(200)]
        self.assertEqual(asyncio.run(crowd(palisade.aio.Client(server.url, patience=0))), keys)
        self.assertLessEqual(server.connections, 32)

    def test_a_connection_that_was_closed_while_idle_is_no_failure(self):
        client = palisade.Client(Server(self, item, keep_alive=False).url, patience=0)
        self.assertEqual([client.get(key) for key in "abc"], ["a", "b", "c"])

    def test_a_silent_proxy_is_passed_and_then_left_alone(self):
        silent, healthy = Server(self, lambda *_: b""), Server(self, item)
        with mock.patch("palisade._core.ANSWER_TIME", 0.2):
            client = palisade.Client([silent.url, healthy.url])
            self.assertEqual(client.get("a"), "a")
        before = len(silent.heads)
        self.assertEqual((client.get("b"), len(silent.heads)), ("b", before))

    def test_a_wrong_port_is_named_without_waiting(self):
        for answer, words in [
            (b"\x10\0\0\0frame", "binary port"),
            (b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", "administration port"),
        ]:
            client = palisade.Client(Server(self, lambda *_, answer=answer: answer).url, ttl=HOUR, patience=HOUR)
            with self.assertRaisesRegex(palisade.Unavailable, words):
                client.lock("k", advisory=True).acquire()

    def test_without_a_cluster_a_wait_for_ever_ends_with_advice(self):
        with socket.socket() as nobody:
            nobody.bind(("127.0.0.1", 0))
            client = palisade.Client(f"127.0.0.1:{nobody.getsockname()[1]}", patience=0)
            with client, self.assertRaisesRegex(palisade.Unavailable, "refused.*palisade dev"):
                client.lock("k", advisory=True).acquire()

    def test_a_resolver_that_hangs_holds_up_no_known_address(self):
        server, hang = Server(self, item, keep_alive=False), threading.Event()
        self.addCleanup(hang.set)
        port = int(server.url.split(":")[1])
        answers = [[(socket.AF_INET, 0, 0, "", ("127.0.0.1", port))]]
        with mock.patch("socket.getaddrinfo", lambda *_, **__: answers.pop() if answers else hang.wait() and []):
            client = palisade.Client(f"proxy.invalid:{port}")
            self.assertEqual(in_thread(lambda: [client.get(key) for key in "abc"]).result(PATIENCE), ["a", "b", "c"])

    def test_a_token_file_is_read_again_and_may_vanish_for_a_moment(self):
        server, file = Server(self, item), self.folder() / "token"
        file.write_bytes(b"\xef\xbb\xbffirst\r\n")
        client = palisade.Client(server.url, token_file=file)
        for change in (lambda: None, file.unlink, lambda: file.write_text("second\n")):
            change()
            client.get("k")
        self.assertEqual([head["Authorization"] for head in server.heads], ["Bearer first"] * 2 + ["Bearer second"])

    def test_a_token_file_is_read_as_editors_save_it(self):
        server, file = Server(self, item), self.folder() / "token"
        for text, encoding in [("t", "utf-8"), ("\ufeff\n\ufefft\n", "utf-8"), ("\ufefft\r\n", "utf-16-le")]:
            file.write_bytes(text.encode(encoding))
            palisade.Client(server.url, token_file=file).get("k")
            self.assertEqual(server.heads[-1]["Authorization"], "Bearer t")

    def test_tls_checks_authority_and_name_and_carries_large_bodies(self):
        if not shutil.which("openssl"):
            skip("openssl is not installed")
        folder = self.folder()
        command = "openssl req -x509 -newkey ed25519 -nodes -keyout key -out crt -subj /CN=test -addext"
        subprocess.run([*command.split(), "subjectAltName=DNS:localhost"], cwd=folder, check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder / "crt", folder / "key")
        by_address = "https://" + Server(self, item, tls=tls).url
        by_name, large = by_address.replace("127.0.0.1", "localhost"), "x" * 5_000_000
        self.assertTrue(palisade.Client(by_name, authorities=folder / "crt").get(large) == large)
        self.assertTrue(asyncio.run(palisade.aio.Client(by_name, authorities=folder / "crt").get(large)) == large)
        for start, encoding in [("# für uns\n", "utf-8"), ("\ufeff\n\ufeff", "utf-8"), ("\ufeff", "utf-16-le")]:
            (folder / "saved").write_text(start + (folder / "crt").read_text(), encoding, newline="\r\n")
            self.assertEqual(palisade.Client(by_name, authorities=folder / "saved").get("k"), "k")
        for client in (palisade.Client(by_name), palisade.Client(by_address, authorities=folder / "crt")):
            with self.assertRaisesRegex(palisade.Unavailable, "not trusted"):
                client.get("k")

    def test_a_watch_that_breaks_within_a_revision_gives_each_change_once(self):
        streams = {
            None: events(("listing", "", {}), ("listed", "1", {}), ("change", "", put("a", 2))),
            "1": events(("change", "", put("a", 2)), ("change", "2", put("b", 2)), ("error", "", {"status": 503})),
            "2": events(("change", "3", put("c", 3)), ("error", "", {"status": 403, "code": "not_allowed"})),
        }
        server, seen = Server(self, lambda _, body: streams[body["cursor"]], keep_alive=False), []
        with self.assertRaises(palisade.NotAllowed):
            for event in palisade.Client(server.url).watch(prefix=""):
                seen.append(event.key or event.kind)
        self.assertEqual(seen, ["listing", "listed", "a", "b", "c"])

    def test_a_program_ends_although_its_close_is_never_answered(self):
        answers = {
            "/v1/sessions/open": response({"session": "s", "ttl_ms": HOUR * 1000}),
            "/v1/locks/acquire": response({"state": "granted"}),
        }
        server = Server(self, lambda path, _: answers.get(path, b""))
        source = "import palisade; palisade.Client(ttl=3600, patience=3600).lock('k', advisory=True).acquire()"
        self.output(self.script(source, PALISADE_URL=server.url))
        self.assertEqual(len(server.heads), 3)
