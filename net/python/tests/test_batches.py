"""Calls that travel together, against servers that the tests control."""

import asyncio
import threading
import unittest
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, Log, Server, granting, in_thread, problem, response, until

ACQUIRE, BATCH, GET, RELEASE, WAIT = "/v1/locks/acquire", "/v1/batch", "/v1/keys/get", "/v1/release", "/v1/wait"
KEYS = [f"k{number}" for number in range(40)]
# From a proxy behind a gateway that changes the path, a web server, and a gateway that writes problems too.
BLOCKED = (problem(404, "no_route"), response("not found", 404), problem(404, "not_found"))
BLOCKED += (response("forbidden", 403), response("not allowed", 405), problem(403, "forbidden"))


def calls_of(server):
    """The paths and bodies in each request."""
    return [
        [(call["path"], call["body"]) for call in body["calls"]] if path == BATCH else [(path, body)]
        for path, body in server.requests.copy()
    ]


async def soon(condition):
    return await asyncio.to_thread(until, condition)


class Batches(unittest.TestCase):
    def run_with(self, answer, main):
        """The client knows its cluster, and has a session, before `main` begins."""

        async def within():
            async with palisade.aio.Client(self.server.url, ttl=HOUR, patience=PATIENCE) as client:
                await client.lock("first", advisory=True).acquire(blocking=False)
                self.server.requests.clear()
                return await asyncio.wait_for(main(client), PATIENCE)

        self.server = Server(self, answer)
        return asyncio.run(within())

    def test_each_request_for_a_slot_goes_alone_and_names_its_job(self):
        named = {"nightly": "nightly", "a/é +%\r\n": "a%2F%C3%A9%20%2B%25%0D%0A", "k" * 512: "k" * 512}
        keys = [*named, "", "\ud800", "é" * 257]

        def answer(path, body):
            if path == "/v1/jobs/slot":
                return response({"slot": "s"})
            return problem(400, "bad_request") if path == "/v1/jobs/once" else granting(path, body)

        async def work(run):
            self.fail("the job was refused")

        async def main(client):
            self.server.heads.clear()
            runs = [client.once(key, schedule="@daily", zone="UTC").run(work) for key in keys]
            for error in await asyncio.gather(*runs, return_exceptions=True):
                self.assertIsInstance(error, palisade.Refused)

        self.run_with(answer, main)
        self.assertEqual([path for path, _ in self.server.requests].count("/v1/jobs/slot"), len(keys))
        sent = [head["Palisade-Job"] for head in self.server.heads if "Palisade-Job" in head]
        self.assertCountEqual(sent, named.values())

    def read_all(self, answer):
        async def main(client):
            self.assertEqual(await asyncio.gather(*map(client.get, KEYS)), KEYS)

        self.run_with(answer, main)

    def test_the_calls_of_one_turn_share_a_request(self):
        self.read_all(granting)
        self.assertEqual(sorted(len(calls) for calls in calls_of(self.server) if calls[0][0] == GET), [1, 39])

    def test_threads_gather_behind_two_requests(self):
        def answer(path, body):
            go_on.wait(PATIENCE if path == GET else 0)
            return granting(path, body)

        go_on, server = threading.Event(), Server(self, answer)
        with palisade.Client(server.url, ttl=HOUR) as client, mock.patch("palisade._proxies.ANSWER_TIME", HOUR):
            client.lock("first", advisory=True).acquire()
            server.requests.clear()
            reads = [in_thread(client.get, key) for key in KEYS]
            lane = client._core().shards.lanes.of(palisade._io.BLOCKING, None)
            until(lambda: len(lane.others) + sum(map(len, calls_of(server))) == len(KEYS) and len(server.requests) == 2)
            go_on.set()
            self.assertEqual([read.result(PATIENCE) for read in reads], KEYS)
            self.assertLessEqual(len(server.requests), 4)

    def test_a_call_that_ends_in_a_silent_batch_is_left_out_of_the_retry_that_serves_the_others(self):
        async def main(client):
            reads = [asyncio.create_task(client.get(key)) for key in KEYS]
            attempt = asyncio.create_task(client.lock("hasty", advisory=True).acquire(blocking=False))
            await soon(lambda: len(self.server.requests) > 1)
            reads.pop(1).cancel()
            with self.assertRaises(palisade.Unavailable):
                await attempt
            self.assertEqual(await asyncio.gather(*reads), [KEYS[0], *KEYS[2:]])

        def answer(path, body):
            return b"" if body.get("key") in (KEYS[1], "hasty") else granting(path, body)

        with mock.patch("palisade._claim.LEAST_TIME", 0.1), mock.patch("palisade._proxies.ANSWER_TIME", 1):
            self.run_with(answer, main)

    def test_a_stale_read_does_not_wait_with_calls_that_need_a_leader(self):
        async def main(client):
            reads = [asyncio.create_task(client.get(key)) for key in KEYS]
            await soon(lambda: len(self.server.requests) > 1)
            self.assertEqual(await client.get("old", consistency="stale"), "old")
            for read in reads:
                read.cancel()

        with mock.patch("palisade._proxies.ANSWER_TIME", HOUR):
            self.run_with(lambda path, body: b"" if body.get("key") in KEYS else granting(path, body), main)

    def test_releases_go_first(self):
        async def main(client):
            lock = await client.lock("held", advisory=True).acquire()
            await asyncio.gather(*(client.get(str(key)) for key in range(600)), lock.release())

        self.run_with(granting, main)
        (first, *_) = (calls for calls in calls_of(self.server) if any(body.get("key") == "1" for _, body in calls))
        self.assertEqual(first[0][0], RELEASE)

    def test_claims_that_must_pause_hold_up_no_release(self):
        def answer(path, body):
            if path == ACQUIRE and body["key"] in KEYS:
                return response({"status": 429, "code": "too_many_requests", "retry_after_ms": 60_000}, 429)
            return granting(path, body)

        async def main(client):
            lock = await client.lock("held", advisory=True).acquire()
            claims = asyncio.gather(*(client.lock(key, advisory=True).acquire() for key in KEYS))
            await soon(lambda: client._core().proxies.routes.urls[0].failure)
            await asyncio.wait_for(lock.release(), PATIENCE / 2)
            claims.cancel()
            await asyncio.gather(claims, return_exceptions=True)

        self.run_with(answer, main)

    def test_a_claim_gets_the_refusal_that_has_finished_its_ticket(self):
        refused = set()

        def answer(path, body):
            if path != ACQUIRE or body["key"] == "first":
                return granting(path, body)
            if body["ticket"] in refused:
                return response({"status": 409, "code": "ticket_finished", "outcome": "refused"}, 409)
            refused.add(body["ticket"])
            return problem(400, "bad_request")

        async def main(client):
            claims = (client.lock(key, advisory=True).acquire() for key in KEYS)
            errors = await asyncio.gather(*claims, return_exceptions=True)
            self.assertEqual([error.code for error in errors], ["bad_request"] * len(KEYS))

        self.run_with(answer, main)

    def test_a_call_that_keeps_failing_or_is_refused_concerns_no_other(self):
        def answer(path, body):
            failures = {"busy": (503, "unavailable"), "secret": (403, "not_allowed"), "odd": (400, "bad_request")}
            return problem(*failures[body["key"]]) if body.get("key") in failures else granting(path, body)

        async def main(client):
            failing = asyncio.gather(*(client.get("busy") for _ in range(5)))
            secret, odd, *values = await asyncio.gather(
                *map(client.get, ["secret", "odd", *KEYS]), return_exceptions=True
            )
            self.assertEqual(
                (secret.code, odd.code, values, await client.get("k")), ("not_allowed", "bad_request", KEYS, "k")
            )
            failing.cancel()
            await asyncio.gather(failing, return_exceptions=True)

        self.run_with(answer, main)

    def test_an_answer_that_does_not_fit_each_call_is_no_answer(self):
        def answer(path, body):
            if path != BATCH or not lies:
                return granting(path, body)
            false = {"status": 200, "body": {"consistency": "stale", "revision": "1"}}
            return response({"answers": lies.pop()([false] * len(body["calls"]))})

        lies = [lambda answers: answers[1:], lambda answers: [*answers[1:], {"status": 200, "body": {}}]]
        self.read_all(answer)

    def test_a_batch_that_a_balancer_finds_too_large_is_split(self):
        self.read_all(
            lambda path, body: response("too large", 413) if len(body.get("calls", ())) > 5 else granting(path, body)
        )
        self.assertTrue(any(1 < len(calls) <= 5 for calls in calls_of(self.server)))

    def test_a_gateway_that_blocks_batches_fails_their_calls_with_the_path(self):
        async def main(client):
            client._core().settings.patience = 0
            errors = await asyncio.gather(*map(client.get, KEYS), return_exceptions=True)
            self.assertGreater(sum(isinstance(it, palisade.Error) and BATCH in str(it) for it in errors), 1, errors)

        for refusal in BLOCKED:
            with mock.patch("palisade._lanes.ANSWER_TIME", 0):
                self.run_with(lambda path, body, no=refusal: no if path == BATCH else granting(path, body), main)

    def wait_through(self, reply, main):
        def answer(path, body):
            if path == ACQUIRE and "wait_ms" in body and not waits:
                return response({"state": "queued", "ticket": body["ticket"]}, 202)
            if path == WAIT:
                waits.append(body)
            return reply if path == WAIT else granting(path, body)

        waits = []
        return self.run_with(answer, main)

    def test_a_gateway_that_blocks_the_shared_wait_is_reported_with_the_path(self):
        async def main(client):
            log, waiter = Log(self, WAIT), asyncio.ensure_future(client.lock("k", advisory=True).acquire())
            await soon(lambda: waiter.done() or log.lines(f"pass {WAIT}") or log.lines(f"serve {WAIT}"))
            if not waiter.cancel():
                self.assertIn(WAIT, str(waiter.exception()))
            await asyncio.wait([waiter])

        for refusal in BLOCKED:
            self.wait_through(refusal, main)

    def test_a_claim_asks_for_itself_if_the_shared_wait_fails_for_another_reason(self):
        for reply in (problem(400, "bad_request"), response("too large", 413)):
            self.assertTrue(self.wait_through(reply, lambda client: client.lock("k", advisory=True).acquire()))

    def test_a_shared_wait_takes_no_grant_of_another_key_or_ticket(self):
        def answer(path, body):
            if path == ACQUIRE and "wait_ms" in body:
                return response({"state": "queued", "ticket": body["ticket"]}, 202)
            if path != WAIT:
                return granting(path, body)
            grant = {"state": "granted", "ticket": body["tickets"][0], "key": "k", "epoch": "1", "fence": "k@1/1"}
            return response({"granted": [grant | changes.pop()], "ask_again": []})

        async def main(client):
            return (await client.lock("k", advisory=True).acquire()).epoch

        changes = [{"epoch": "7"}, {"key": "other"}, {"ticket": 99}, {"fence": None}]
        self.assertEqual(self.run_with(answer, main), 7)

    def test_an_event_loop_that_stops_with_calls_in_flight_holds_up_nobody_and_can_go_on(self):
        server = Server(self, granting)
        client, loop = palisade.aio.Client(server.url, patience=PATIENCE), asyncio.new_event_loop()
        self.addCleanup(loop.close)

        async def read_all():
            return await asyncio.gather(*map(client.get, KEYS))

        stopped = loop.create_task(read_all())
        while len(server.requests) < 2:
            loop.run_until_complete(asyncio.sleep(0))
        self.assertEqual(in_thread(asyncio.run, read_all()).result(PATIENCE), KEYS)
        self.assertEqual(loop.run_until_complete(stopped), KEYS)
