"""A client checks that its addresses are one cluster before it uses any."""

import asyncio
import socket
import threading
import unittest
from unittest import mock

import palisade
from palisade import manual

from .support import PATIENCE, Server, granting, in_thread, problem, until

OURS, THEIRS = "0123456789abcdef", "fedcba9876543210"
ID = "/v1/cluster/id"


class Check(unittest.TestCase):
    def proxy(self, cluster):
        return Server(self, lambda *request: granting(*request, Palisade_Cluster=cluster))

    def assert_mixed(self, call, *words):
        with self.assertRaises(palisade.Refused) as raised:
            call()
        self.assertEqual(raised.exception.code, "other_cluster")
        for word in (OURS, THEIRS, "PALISADE_CLUSTER_ID", *words):
            self.assertIn(word, str(raised.exception))

    def test_two_clusters_fail_every_kind_of_call_before_anything_is_sent(self):
        async def crowd():
            client = palisade.aio.Client(urls)
            errors = await asyncio.gather(*map(client.get, "abcdefgh"), return_exceptions=True)
            self.assertEqual({error.code for error in errors}, {"other_cluster"})
            await client.lead("k", "v", self.fail)

        servers = [self.proxy(OURS), self.proxy(THEIRS)]
        client = palisade.Client(urls := [server.url for server in servers])
        for call in [
            client.lock("k", advisory=True).acquire,
            client.list_keys,
            lambda: client.lead("k", "v", self.fail),
            lambda: client.lead("k", "v", self.fail, on_leader=self.fail),
            lambda: client.once("k", schedule="* * * * *", zone="UTC")(lambda run: None)(),
            lambda: next(client.watch("k")),
            lambda: next(client.follow("")),
            lambda: manual.Session(client, "k", ttl=30, timeout=PATIENCE),
            lambda: asyncio.run(crowd()),
        ]:
            self.assert_mixed(call, *urls)
        self.assertEqual({path for server in servers for path, _ in server.requests}, {ID})

    def test_each_address_of_a_name_is_asked(self):
        ports = [int(self.proxy(cluster).url.rpartition(":")[2]) for cluster in (OURS, THEIRS)]
        rows = [(socket.AF_INET, 0, 0, "", ("127.0.0.1", port)) for port in ports]
        with mock.patch("socket.getaddrinfo", return_value=rows):
            self.assert_mixed(lambda: palisade.Client("proxies.invalid:1").get("k"))

    def test_a_check_without_an_answer_decides_nothing(self):
        def proxy(cluster):
            def answer(*request):
                return granting(*request, Palisade_Cluster=cluster) if is_up else problem(401, "unauthenticated")

            return Server(self, answer).url

        is_up, client = False, palisade.Client([proxy(OURS), proxy(THEIRS)])
        self.assertRaises(palisade.Unauthenticated, client.get, "k")
        is_up = True
        self.assert_mixed(lambda: client.get("k"))

    @mock.patch("palisade._check.CHECK_TIME", PATIENCE)
    def test_callers_share_a_check_that_outlives_a_canceled_one(self):
        async def main():
            client = palisade.aio.Client([server.url for server in servers], patience=PATIENCE)
            first, *others = [asyncio.ensure_future(client.get(key)) for key in "abcd"]
            await asyncio.wrap_future(in_thread(until, lambda: servers[1].requests))
            first.cancel()
            await asyncio.wait([first])
            gate.set()
            return await asyncio.gather(*others)

        gate = threading.Event()
        servers = [self.proxy(OURS), Server(self, lambda *request: gate.wait(PATIENCE) and granting(*request))]
        self.assertEqual(asyncio.run(main()), list("bcd"))
        self.assertEqual([server.requests.count((ID, {})) for server in servers], [1, 1])

    @mock.patch("palisade._check.CHECK_TIME", PATIENCE)
    def test_a_hung_address_leaves_a_strict_timeout_time_for_its_request(self):
        client = palisade.Client([self.proxy(OURS).url, Server(self, lambda *_: b"").url])
        self.assertEqual(manual.get_item(client, "k", timeout=4).value, "k")
