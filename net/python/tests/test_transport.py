"""Against servers that are no healthy proxy."""

import asyncio
import json
import os
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
import unittest
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, Programs, Server, events, granting, in_thread, problem, put, response, skip, until


def save_secret(file: Path, content: bytes, mode: int = 0o600) -> None:
    file.unlink(missing_ok=True)
    file.write_bytes(content)
    file.chmod(mode)


class Transport(Programs, unittest.TestCase):
    def folder(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return Path(folder.name)

    @mock.patch("palisade._proxies.ELECTION_TIME", 0)
    def test_a_lasting_outage_causes_one_warning_although_no_call_fails(self):
        for failure in (None, problem(503, "unavailable")):
            replies = [failure] * 4
            server = Server(self, lambda *request, left=replies: left.pop() if left else granting(*request))
            with self.assertLogs("palisade") as logged, palisade.Client(server.url, patience=PATIENCE) as client:
                client.lock("k", advisory=True).acquire().release()
            self.assertEqual(str(logged.output).count("cannot reach the cluster"), 1)

    def test_the_cause_decides_whether_the_session_is_full(self):
        for cause, is_full in [("keys_per_session", True), ("claims", False), ("", False)]:
            full = {"status": 409, "code": "limit_reached", **({"cause": cause} if cause else {})}
            server = Server(self, lambda path, body, full=full: response(full, 409))
            with palisade.Client(server.url) as client, self.assertRaises(palisade.Refused) as raised:
                client.get("k")
            self.assertEqual((raised.exception.cause, "additional client" in str(raised.exception)), (cause, is_full))

    def test_requests_share_a_connection(self):
        server = Server(self, granting)
        client = palisade.Client(server.url)
        self.assertEqual([client.get(key) for key in "abc"], ["a", "b", "c"])
        self.assertEqual(server.connections, 1)

    def test_a_crowd_of_tasks_shares_few_connections_also_beyond_its_patience(self):
        async def crowd(client):
            return await asyncio.gather(*map(client.get, keys))

        server, keys = Server(self, granting), [str(number) for number in range(200)]
        self.assertEqual(asyncio.run(crowd(palisade.aio.Client(server.url, patience=0))), keys)
        self.assertLessEqual(server.connections, 4)

    def test_a_connection_that_was_closed_while_idle_is_no_failure(self):
        client = palisade.Client(Server(self, granting, keep_alive=False).url, patience=0)
        self.assertEqual([client.get(key) for key in "abc"], ["a", "b", "c"])

    def test_a_silent_proxy_is_passed_and_then_left_alone(self):
        silent, healthy = Server(self, lambda *_: b""), Server(self, granting)
        with mock.patch("palisade._proxies.ANSWER_TIME", 0.2):
            client = palisade.Client([silent.url, healthy.url])
            self.assertEqual(client.get("a"), "a")
        before = len(silent.heads)
        self.assertEqual((client.get("b"), len(silent.heads)), ("b", before))

    def test_a_wrong_port_is_named_without_waiting(self):
        for answer, words in [
            (b"\x10\0\0\0frame", "binary port"),
            (b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", "admin port"),
        ]:
            client = palisade.Client(Server(self, lambda *_, answer=answer: answer).url, ttl=HOUR, patience=HOUR)
            with self.assertRaisesRegex(palisade.Unavailable, words):
                client.lock("k", advisory=True).acquire()

    def test_without_a_cluster_a_wait_for_ever_ends_and_advises_only_those_who_gave_no_url(self):
        with socket.socket() as nobody, mock.patch.dict(os.environ, PALISADE_URL="", PALISADE_ENDPOINTS=""):
            nobody.bind(("127.0.0.1", 0))
            url = f"127.0.0.1:{nobody.getsockname()[1]}"
            for given, words in [(url, r"refused\); hint: check [^`]*$"), (None, "refused.*palisade dev")]:
                with mock.patch("palisade._settings.DEFAULT_URL", url):
                    client = palisade.Client(given, patience=0)
                with client, self.assertRaisesRegex(palisade.Unavailable, words):
                    client.lock("k", advisory=True).acquire()

    def test_an_answer_that_comes_after_the_next_attempt_has_begun_is_taken(self):
        def late(path, body):
            if len(server.heads) > 1:
                return b""
            until(lambda: len(server.heads) > 9)
            return granting(path, body)

        server = Server(self, late)
        with mock.patch("palisade._proxies.ANSWER_TIME", 0.02):
            self.assertEqual(palisade.Client(server.url, patience=HOUR).get("a"), "a")
        self.assertEqual(len({head["Palisade-Request"] for head in server.heads[:10]}), 10)

    def test_what_a_proxy_would_not_send_is_no_answer(self):
        real = json.loads(granting("/v1/keys/get", {"key": "false"}).partition(b"\r\n\r\n")[2])
        healthy = Server(self, granting)
        for false in [
            response({"status": "ok"}),
            response({**real, "item": {"key": "k", "value": 7}}),
            response(real, Palisade_Answer="of another request"),
            response(real, 202),
            response({"status": 200, "code": "not_allowed"}, 403),
            problem(401, "unauthenticated"),
            problem(400, "bad_request"),
        ]:
            liar = Server(self, lambda *_, false=false: false)
            # Without a pin, the liar is asked only for its cluster.
            for pin in (None, "a" * 16):
                self.assertEqual(palisade.Client([liar.url, healthy.url], cluster_id=pin, patience=0).get("k"), "k")

    def test_a_url_that_asks_for_a_pause_gets_no_request_from_any_call(self):
        for pause in ["30", "Fri, 01 Jan 2100 00:00:00 GMT"]:
            server = Server(self, lambda *_, pause=pause: response("slow down", 429, Retry_After=pause))
            client = palisade.Client(server.url, patience=0.1)
            for _ in range(2):
                self.assertRaisesRegex(palisade.Unavailable, "429", client.get, "k")
            self.assertEqual(len(server.heads), 1)

    def test_a_pinned_client_names_both_clusters(self):
        ours, other = "a" * 16, "b" * 16
        server = Server(self, lambda *_: problem(421, "other_cluster", Palisade_Cluster=other))
        client = palisade.Client(server.url, cluster_id=f" {ours.upper()} ", patience=HOUR)
        with self.assertLogs("palisade", "ERROR") as logged:
            for _ in range(2):
                with self.assertRaisesRegex(palisade.Unavailable, f"{other}.*{ours}"):
                    client.lock("k", advisory=True).acquire()
        self.assertEqual((len(logged.output), server.heads[0]["Palisade-Cluster"]), (1, ours))

    def test_a_client_without_a_pin_follows_a_restore_and_loses_its_locks(self):
        def answer(path, body):
            if server.heads[-1].get("Palisade-Cluster", cluster) != cluster:
                return problem(421, "other_cluster", Palisade_Cluster=cluster)
            return granting(path, body, Palisade_Cluster=cluster)

        server, cluster = Server(self, answer), "a" * 16
        with palisade.Client(server.url, ttl=HOUR) as client, mock.patch("palisade._cluster.MOVE_TIME", 0.05):
            old, cluster = client.lock("old", advisory=True).acquire(), "b" * 16
            with self.assertLogs("palisade", "ERROR") as logged:
                new = client.lock("new", advisory=True).acquire()
            self.assertEqual((old.lost.is_set(), new.valid, cluster in logged.output[-1]), (True, True, True))
            new.release()

    def test_the_success_of_a_job_is_recorded_after_a_moment_with_a_wrong_token(self):
        def answer(path, body):
            if path == "/v1/jobs/finish" and refusals:
                return refusals.pop()
            return granting("/v1/locks/acquire" if path == "/v1/jobs/once" else path, body)

        refusals = [problem(401, "unauthenticated")] * 4
        with palisade.Client(Server(self, answer).url, ttl=HOUR) as client:
            self.assertTrue(client.once("k", slot="s").run(lambda _: None))

    def test_timeouts_and_cancellations_do_not_wait_for_the_cluster(self):
        async def main(client):
            async def hold():
                async with client.lock("held", advisory=True):
                    silent.update(["/v1/release", "/v1/locks/acquire"])
                    asyncio.current_task().cancel()
                    await asyncio.Event().wait()

            await asyncio.wait([asyncio.create_task(hold())])
            tries = [client.lock(str(key), advisory=True).acquire(timeout=key % 2 / 100) for key in range(100)]
            return {type(error) for error in await asyncio.gather(*tries, return_exceptions=True)}

        silent = set()
        server = Server(self, lambda path, body: b"" if path in silent else granting(path, body))
        client = palisade.aio.Client(server.url, ttl=HOUR, patience=HOUR)
        with mock.patch("palisade._claim.LEAST_TIME", 0.1):
            self.assertEqual(in_thread(asyncio.run, main(client)).result(PATIENCE), {palisade.Unavailable})
        asyncio.run(client.aclose())

    def test_a_resolver_that_hangs_holds_up_no_known_address(self):
        server, hang = Server(self, granting, keep_alive=False), threading.Event()
        self.addCleanup(hang.set)
        port = int(server.url.split(":")[1])
        answers = [[(socket.AF_INET, 0, 0, "", ("127.0.0.1", port))]]
        with mock.patch("socket.getaddrinfo", lambda *_, **__: answers.pop() if answers else hang.wait() and []):
            client = palisade.Client(f"proxy.invalid:{port}")
            self.assertEqual(in_thread(lambda: [client.get(key) for key in "abc"]).result(PATIENCE), ["a", "b", "c"])

    def test_a_token_file_is_read_again_and_may_vanish_for_a_moment(self):
        server, file = Server(self, granting), self.folder() / "token"
        save_secret(file, b"\xef\xbb\xbffirst\r\n")
        client = palisade.Client(server.url, token_file=file)
        for change in (lambda: None, file.unlink, lambda: save_secret(file, b"second\n")):
            change()
            client.get("k")
        self.assertEqual([head["Authorization"] for head in server.heads], ["Bearer first"] * 2 + ["Bearer second"])

    def test_a_pipe_is_read_once_for_all_clients(self):
        server, pipe = Server(self, granting), self.folder() / "pipe"
        os.mkfifo(pipe)
        in_thread(pipe.write_text, "piped\n")
        self.assertEqual([palisade.Client(server.url, token_file=pipe).get(key) for key in "ab"], ["a", "b"])
        self.assertEqual([head["Authorization"] for head in server.heads], ["Bearer piped"] * 2)

    def test_a_token_file_that_other_users_can_access_is_refused(self):
        file = self.folder() / "token"
        for mode in (0o600, 0o400, 0o444):
            save_secret(file, b"secret", mode)
            palisade.Client("localhost:1", token_file=file)
        for mode in (0o644, 0o604, 0o620, 0o466):
            save_secret(file, b"secret", mode)
            with self.assertRaisesRegex(ValueError, "other users can access.*chmod 600"):
                palisade.Client("localhost:1", token_file=file)
            with mock.patch.dict(os.environ, PALISADE_OPEN_SECRETS="yes"):
                palisade.Client("localhost:1", token_file=file)

    def test_a_running_client_keeps_its_token_while_the_new_file_is_exposed(self):
        server, file = Server(self, granting), self.folder() / "token"
        save_secret(file, b"first")
        client = palisade.Client(server.url, token_file=file)
        save_secret(file, b"second", 0o644)
        with self.assertLogs("palisade") as logged:
            for change in (lambda: None, lambda: None, lambda: file.chmod(0o600)):
                change()
                client.get("k")
        self.assertEqual([head["Authorization"] for head in server.heads], ["Bearer first"] * 2 + ["Bearer second"])
        self.assertEqual(["chmod 600" in line for line in logged.output], [True])

    def test_endpoints_without_a_url_are_refused(self):
        with mock.patch.dict(os.environ, PALISADE_URL="", PALISADE_ENDPOINTS=" "):
            palisade.Client()
        for nodes in ("127.0.0.1:7401", "a.invalid:7400", "?"):
            with mock.patch.dict(os.environ, PALISADE_URL=" ", PALISADE_ENDPOINTS=nodes):
                self.assertRaisesRegex(ValueError, "this library needs PALISADE_URL", palisade.Client)
                palisade.Client("localhost:1")

    def test_a_plain_url_beside_a_ca_is_warned_of(self):
        with self.assertLogs("palisade") as logged:
            palisade.Client("localhost:1", authorities=__file__)
            palisade.Client("proxy.invalid:1", authorities=__file__)
        self.assertRegex("|".join(logged.output), "^[^|]*proxy.invalid:1 is not encrypted[^|]*$")

    def test_a_token_file_is_read_as_editors_save_it(self):
        server, file = Server(self, granting), self.folder() / "token"
        for text, encoding in [("t", "utf-8"), ("\ufeff\n\ufefft\n", "utf-8"), ("t\r\n", "utf-8-sig")]:
            save_secret(file, text.encode(encoding))
            palisade.Client(server.url, token_file=file).get("k")
            self.assertEqual(server.heads[-1]["Authorization"], "Bearer t")

    def test_a_file_that_is_not_utf8_is_refused_with_the_cause(self):
        file = self.folder() / "saved"
        for saved in [b"\xff\xfet\0", b"\xfe\xff\0t", b"t\0", b"\xe9"]:
            save_secret(file, saved)
            for setting in ("token_file", "authorities"):
                with self.assertRaisesRegex(ValueError, "saved: the file is not UTF-8 text.*save the file as UTF-8"):
                    palisade.Client("https://localhost:1", **{setting: file})

    def test_tls_checks_authority_and_name_and_carries_large_bodies(self):
        if not shutil.which("openssl"):
            skip("openssl is not installed")
        folder = self.folder()
        command = "openssl req -x509 -newkey ed25519 -nodes -keyout key -out crt -subj /CN=test -addext"
        subprocess.run([*command.split(), "subjectAltName=DNS:localhost"], cwd=folder, check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder / "crt", folder / "key")
        by_address = "https://" + Server(self, granting, tls=tls).url
        by_name, large = by_address.replace("127.0.0.1", "localhost"), "x" * 5_000_000
        self.assertTrue(palisade.Client(by_name, authorities=folder / "crt").get(large) == large)
        self.assertTrue(asyncio.run(palisade.aio.Client(by_name, authorities=folder / "crt").get(large)) == large)
        for start, encoding in [("# für uns\n", "utf-8"), ("\ufeff\n\ufeff", "utf-8"), ("", "utf-8-sig")]:
            (folder / "saved").write_text(start + (folder / "crt").read_text().replace("\n", "\r\n"), encoding)
            self.assertEqual(palisade.Client(by_name, authorities=folder / "saved").get("k"), "k")
        for client in (palisade.Client(by_name), palisade.Client(by_address, authorities=folder / "crt")):
            with self.assertRaisesRegex(palisade.Unavailable, "not trusted"):
                client.get("k")

    def test_a_gate_is_trusted_through_an_intermediate_ca_and_by_a_name_that_ends_with_a_dot(self):
        class Gate(BaseHTTPRequestHandler):
            def do_OPTIONS(self):
                fences.append(self.headers["Palisade-Fence"])
                self.wfile.write(b"HTTP/1.1 204 No Content\r\n\r\n")

        if not shutil.which("openssl"):
            skip("openssl is not installed")
        folder, fences = self.folder(), []
        for name, more in [
            ("root", ""),
            ("issuing", "-CA root.crt -CAkey root.key"),
            ("localhost", "-CA issuing.crt -CAkey issuing.key -addext subjectAltName=DNS:gate.example"),
        ]:
            command = f"openssl req -x509 -newkey ed25519 -nodes -keyout {name}.key -out {name}.crt -subj /CN={name}"
            subprocess.run(f"{command} {more}".split(), cwd=folder, check=True, capture_output=True)
        tls, gate = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), HTTPServer(("127.0.0.1", 0), Gate)
        tls.load_cert_chain(folder / "localhost.crt", folder / "localhost.key")
        gate.socket = tls.wrap_socket(gate.socket, server_side=True)
        self.addCleanup(gate.server_close)
        self.addCleanup(gate.shutdown)
        in_thread(gate.serve_forever, 0.01)
        proxy = Server(self, lambda *request: granting(*request, Palisade_Cluster="a" * 16))
        client = palisade.Client(proxy.url, authorities=folder / "issuing.crt")
        address = (socket.AF_INET, socket.SOCK_STREAM, 0, "", gate.server_address)
        with client, mock.patch("socket.getaddrinfo", return_value=[address]):
            client.lock("k", resource="r", fence_at="https://gate.example.").acquire().release()
            with self.assertRaisesRegex(palisade.Error, "certificate"):
                client.lock("k", resource="r", fence_at="https://localhost").acquire()
        self.assertEqual(fences, ["k@1/1"])

    def test_a_watch_that_breaks_within_a_revision_gives_each_change_once(self):
        streams = {
            None: events(("listing", "", {}), ("listed", "1", {}), ("change", "", put("a", 2))),
            "1": events(
                ("progress", "1", {}),
                ("change", "", put("a", 2)),
                ("change", "2", put("b", 2)),
                ("error", "", {"status": 503}),
            ),
            "2": events(("change", "3", put("c", 3)), ("error", "", {"status": 403, "code": "not_allowed"})),
        }
        server, seen = Server(self, lambda _, body: streams[body["cursor"]], keep_alive=False), []
        with self.assertRaises(palisade.NotAllowed):
            for event in palisade.Client(server.url).watch(prefix=""):
                seen.append(event.key or event.kind)
        self.assertEqual(seen, ["listing", "listed", "a", "b", "c"])

    def test_a_program_ends_although_its_close_is_never_answered(self):
        server = Server(self, lambda path, body: b"" if path == "/v1/sessions/close" else granting(path, body))
        source = "import palisade; palisade.Client(ttl=3600, patience=3600).lock('k', advisory=True).acquire()"
        self.output(self.script(source, PALISADE_URL=server.url))
        self.assertGreaterEqual(len(server.heads), 4)
