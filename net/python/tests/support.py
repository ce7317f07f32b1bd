"""The cluster of the tests, programs that use it, and servers that misbehave."""

import asyncio
import importlib.util
import json
import logging
import os
import re
import socket
import subprocess
import sys
import textwrap
import threading
import time
import unittest
import uuid
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

import palisade
from palisade._io import BLOCKING, now, run
from palisade._runtime import flush_log

ROOT = Path(__file__).resolve().parents[1]
# Far longer than anything takes. It only turns a hang into a failure.
PATIENCE = 60
HOUR = 3600
EACH = object()

# Tests that expect a warning say so with `assertLogs`.
logging.getLogger("palisade").addHandler(logging.NullHandler())


def skip(why):
    print(f"SKIPPED: {why}", file=sys.stderr)
    raise unittest.SkipTest(why)


def need(module):
    if not importlib.util.find_spec(module):
        skip(f"{module} is not installed")


def snippet(page, words):
    """The one code block of a page in docs/clients that contains these words."""
    text = (ROOT.parents[1] / "docs/clients" / page).read_text()
    (block,) = (block for block in re.findall(r"```\w+\n(.*?)```", text, re.DOTALL) if words in block)
    return block


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "it never happened"
        time.sleep(0.01)
    return result


def in_thread(function, *arguments):
    future = Future()

    def work():
        try:
            future.set_result(function(*arguments))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=work, daemon=True).start()
    return future


def elsewhere(function, *arguments):
    return in_thread(function, *arguments).result(PATIENCE)


def operate(*arguments):
    command = [os.environ.get("PALISADE_BIN", "palisade"), *map(str, arguments), "--reason", "a test"]
    subprocess.run(command, check=True, capture_output=True, timeout=PATIENCE)


def sessions(client):
    return list(client._core().shards.sessions.values())


def lapse(client):
    """Ends the leases by the client's clock, while the cluster still has the sessions."""
    for session in sessions(client):
        session._renewed -= HOUR
        session.remaining()


def renew(client):
    """Fetches what the next renewals would report."""
    for session in sessions(client):
        run(session.fetch_losses(BLOCKING, now() + PATIENCE))


class Log(logging.Handler):
    """The library's messages that name a key, until the end of a test."""

    def __init__(self, test, key):
        super().__init__()
        self._key, self._records, logger = key, [], logging.getLogger("palisade")
        test.addCleanup(logger.setLevel, logger.level)
        test.addCleanup(logger.removeHandler, self)
        logger.setLevel(logging.INFO)
        logger.addHandler(self)

    def emit(self, record):
        self._records.append(record)

    def lines(self, words="", level=logging.WARNING):
        until(flush_log)
        lines = [record.getMessage() for record in self._records if record.levelno == level]
        return [line for line in lines if self._key in line and words in line]


class Programs:
    def start(self, *arguments, **variables):
        environment = {**os.environ, "PYTHONPATH": str(ROOT), **variables}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        program = subprocess.Popen([sys.executable, "-u", *map(str, arguments)], env=environment, text=True, **pipes)
        watchdog = threading.Timer(PATIENCE, program.kill)
        watchdog.start()
        self.addCleanup(program.__exit__, None, None, None)
        self.addCleanup(program.kill)
        self.addCleanup(watchdog.cancel)
        return program

    def script(self, source, **variables):
        return self.start("-c", textwrap.dedent(source), **variables)

    def output(self, program, warnings=""):
        """What a program prints that ends well, and has only these warnings on stderr."""
        out, err = program.communicate()
        self.assertEqual(program.returncode, 0, out + err)
        self.assertRegex(err, f"(?s)^(?:{warnings})$")
        return out


class WithCluster(Programs):
    """With a TTL of an hour, whatever is freed during a test was released."""

    def setUp(self):
        if "PALISADE_URL" not in os.environ:
            skip("PALISADE_URL names no cluster")
        self.key = f"python/{uuid.uuid4().hex}"
        # Keys of one shard.
        self.a, self.b, self.c = (f"{{{self.key}}}/{name}" for name in "abc")
        self.client = self.new_client()
        self.rival = self.new_client(owner="rival")

    def new_client(self, *arguments, ttl=HOUR, **options):
        client = palisade.Client(*arguments, ttl=ttl, **options)
        self.addCleanup(client._core.release_and_close)
        return client

    def lock(self, client=None, **options):
        return (client or self.client).lock(self.key, advisory=True, **options)

    def run_with(self, main, ttl=HOUR, **options):
        async def within():
            client = palisade.aio.Client(ttl=ttl, patience=PATIENCE, **options)
            try:
                return await asyncio.wait_for(main(client), PATIENCE * 2)
            finally:
                await client._core().close(client._io, frees_handles=True)

        return asyncio.run(within())

    def claims(self, key=None):
        seen = self.rival.describe(key or self.key)
        return seen.holding, seen.waiting

    def last_epoch(self, key=None):
        return self.rival.describe(key or self.key).epoch

    def assert_next(self, epoch, before):
        """No grant lies between the two. An election in between makes the epoch leap."""
        self.assertTrue(epoch == before + 1 or epoch > before + 100, f"{epoch} after {before}")

    def until_claims(self, holding, waiting):
        until(lambda: self.claims() == (holding, waiting))

    def force(self, held):
        operate("force-release", held.key, "--epoch", held.epoch)

    def script(self, source, **variables):
        return super().script(f"KEY = {self.key!r}\n" + textwrap.dedent(source), **variables)


def response(body, status=200, **headers):
    text = json.dumps(body).encode()
    head = "".join(f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items()).encode()
    return b"HTTP/1.1 %d X\r\n%sContent-Length: %d\r\n\r\n%s" % (status, head, len(text), text)


def problem(status, code, **headers):
    return response({"status": status, "code": code}, status, **headers)


def events(*messages):
    lines = (f"event: {kind}\nid: {cursor}\ndata: {json.dumps(data)}\n\n" for kind, cursor, data in messages)
    return b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n" + "".join(lines).encode()


def put(key, revision):
    return {"what": "put", "space": "ephemeral", "key": key, "value": "v", "revision": str(revision)}


def granting(path, body, **headers):
    """Answers as a proxy of a cluster in which every key is free."""
    key = body.get("key")
    answers = {
        "/v1/cluster/id": {"cluster": headers.get("Palisade_Cluster", "0123456789abcdef")},
        "/v1/keys/shard": {"shard": 0, "shards": 1},
        "/v1/sessions/open": {"session": f"0-1.{body.get('secret')}", "ttl_ms": body.get("ttl_ms")},
        "/v1/sessions/renew": {"lost_tickets": []},
        "/v1/locks/acquire": {"state": "granted", "ticket": body.get("ticket"), "key": key, "epoch": "1"}
        | {"fence": f"{key}@1/1"},
        "/v1/release": {"outcome": "released"},
        "/v1/keys/get": {"item": {"key": key, "value": key}, "consistency": "linearizable", "revision": "1"},
    }
    return EACH if path == "/v1/batch" else response(answers.get(path, {}), **headers)


def _batch(replies):
    if not all(replies):
        return b""
    answers = [{"status": int(reply[9:12]), "body": json.loads(reply.partition(b"\r\n\r\n")[2])} for reply in replies]
    return response({"answers": answers})


def _named(reply, head):
    """Adds the header by which a proxy names the request, unless the reply is the page of a web server."""
    start, _, body = reply.partition(b"\r\n\r\n")
    if b"Palisade-Answer" in start or not (body.startswith(b"{") or b"text/event-stream" in start):
        return reply
    return reply.replace(b"\r\n", f"\r\nPalisade-Answer: {head['Palisade-Request']}\r\n".encode(), 1)


class Server:
    """Answers each request by the bytes that `answer(path, body)` returns, and closes the connection at None.

    A batch for which it returns `EACH` gets the answers of its calls, and none if one of those is silent.
    """

    def __init__(self, test, answer, keep_alive=True, tls=None):
        self.heads = []
        self.requests = []
        self.connections = 0
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"127.0.0.1:{self._listener.getsockname()[1]}"
        test.addCleanup(self._listener.close)
        test.addCleanup(self._listener.shutdown, socket.SHUT_RDWR)
        in_thread(self._accept, answer, keep_alive, tls)

    def _accept(self, *how):
        while True:
            connection, _ = self._listener.accept()
            self.connections += 1
            in_thread(self._serve, connection, *how)

    def _serve(self, connection, answer, keep_alive, tls):
        if tls:
            connection = tls.wrap_socket(connection, server_side=True)
        with suppress(OSError), connection, connection.makefile("rb") as requests:
            while line := requests.readline():
                head = dict(field.decode().strip().split(": ", 1) for field in iter(requests.readline, b"\r\n"))
                self.heads.append(head)
                path, body = line.split()[1].decode(), json.loads(requests.read(int(head["Content-Length"])) or "{}")
                self.requests.append((path, body))
                if (reply := answer(path, body)) is EACH:
                    reply = _batch([answer(call["path"], call["body"]) for call in body["calls"]])
                connection.sendall(_named(reply or b"", head))
                if reply is None or not keep_alive:
                    return
