"""Which slot a job asks for, how it waits through an outage, and what counts as its success."""

import asyncio
import itertools
import signal
import ssl
import sys
import threading
import unittest
from contextlib import suppress
from unittest import mock

import palisade
from palisade import _outage

from .support import HOUR, PATIENCE, Server, WithCluster, granting, in_thread, problem, response, until

SHARD, SLOT, OPEN, RENEW = "/v1/keys/shard", "/v1/jobs/slot", "/v1/sessions/open", "/v1/sessions/renew"
ONCE, FINISH, RELEASE, WAIT = "/v1/jobs/once", "/v1/jobs/finish", "/v1/release", "/v1/wait"
DAILY = {"schedule": "0 4 * * *", "zone": "UTC"}
NAMED = {"slot": "s", "zone": "Asia/Tokyo", "next_in_ms": HOUR * 1000}
DOWN = problem(503, "unavailable")
# The next slot is due so soon, but not before a busy machine has named the present one.
SOON = {**NAMED, "next_in_ms": 1500}


def queued(body):
    return response({"state": "queued", "ticket": body["ticket"]}, 202)


def failing(times, reply=DOWN):
    """A route that works after so many requests."""
    count = itertools.count()
    return lambda _: reply if next(count) < times else False


class Threads(unittest.TestCase):
    def serve(self, routes, named=NAMED):
        """A route that returns `False` leaves the answer to a willing proxy."""

        def answer(path, body):
            if path in routes and (reply := routes[path](body)) is not False:
                return reply
            return response(named) if path == SLOT else granting(path.replace(ONCE, "/v1/locks/acquire"), body)

        self.server = Server(self, answer)

    def bodies(self, wanted):
        requests = self.server.requests.copy()
        calls = [(call["path"], call["body"]) for _, body in requests for call in body.get("calls", ())]
        return [body for path, body in requests + calls if path == wanted]

    def is_first_session(self):
        return len({body["secret"] for body in self.bodies(OPEN)}) == 1

    def client(self, kind, url=None, ttl=HOUR, patience=0.05):
        client = kind(url or self.server.url, ttl=ttl, patience=patience)
        self.addCleanup(lambda: self.close(client))
        return client

    def close(self, client):
        client.close()

    def start(self, job, key="k", client=None, **settings):
        """Returns a future of the slot that has run."""
        self.last = client or self.client(palisade.Client, **settings)
        return in_thread(self.last.once(key, **job)(lambda run: run.slot))

    def outcome(self, job, **settings):
        return self.start(job, **settings).result(PATIENCE)

    def test_every_step_outlasts_an_outage_and_the_time_of_the_call_is_kept(self):
        # Without an answer, the connection is closed, as by a proxy that is down.
        for reply, timeout in [(DOWN, HOUR), (None, None)]:
            self.serve({path: failing(5, reply) for path in (SHARD, SLOT, OPEN, ONCE)})
            with mock.patch("palisade._handles.time") as clock:
                clock.time.side_effect = itertools.count(1000)
                self.assertEqual(self.outcome({**DAILY, "timeout": timeout}), "s")
            self.assertEqual(self.bodies(SLOT), [{**DAILY, "time": 1000}] * 6)

    def test_a_named_slot_is_resolved_once_and_waits_for_a_cluster_that_has_never_responded(self):
        self.serve({SHARD: failing(6, None), ONCE: failing(2)})
        slots = iter("abc")
        self.assertEqual(self.outcome({"slot": lambda: next(slots), "timeout": None}), "a")

    def test_each_claim_has_the_schedule_if_and_only_if_the_proxy_has_named_a_zone(self):
        last = {"slot": "s", "state": "failed", "tries": 1, "epoch": "1", "ago_ms": 9000, "time": "t"}
        for named, expected in [(NAMED, ("0 4 * * *", "Asia/Tokyo")), ({"slot": "s"}, (None, None))]:
            first = [DOWN, response({"state": "given_up", "ticket": 1, "run": last})]
            self.serve({ONCE: lambda _, first=first: bool(first) and first.pop(0)}, named)
            self.assertEqual(self.outcome({**DAILY, "retry_after": 1}), "s")
            self.assertEqual([(body.get("schedule"), body.get("zone")) for body in self.bodies(ONCE)], [expected] * 3)

    def test_a_notice_is_a_warning(self):
        self.serve({}, {**NAMED, "notice": "100% late"})
        with self.assertLogs("palisade", "WARNING") as logged:
            self.outcome(DAILY)
        self.assertIn("WARNING:palisade:100% late", logged.output)

    def test_a_slot_that_is_named_after_the_next_one_is_due_does_not_run(self):
        self.serve({SLOT: failing(2)}, {**NAMED, "next_in_ms": 1})
        self.assertRaisesRegex(palisade.Unavailable, "next slot", self.outcome, DAILY)
        self.assertEqual(self.bodies(ONCE), [])

    def test_an_outage_ends_the_call_when_the_next_slot_is_due_or_the_timeout_ends(self):
        scenes = [(OPEN, DOWN, {}), (OPEN, b"", {}), (ONCE, DOWN, {"timeout": None}), (ONCE, b"", {})]
        scenes += [(SLOT, DOWN, {"timeout": 0.2}), (SLOT, DOWN, {"timeout": 0}), (SHARD, None, {"timeout": 0})]
        calls = []
        for path, reply, options in scenes:
            self.serve({path: lambda _, reply=reply: reply}, SOON)
            calls.append(self.start({**DAILY, **options}))
        for scene, call in zip(scenes, calls):
            self.assertIsInstance(call.exception(PATIENCE), palisade.Unavailable, scene)

    def test_neither_the_next_slot_nor_a_lost_session_ends_the_wait_behind_a_running_job(self):
        def renew(_):
            # The second renewal comes after the next slot, and after the client's patience.
            return len(self.bodies(RENEW)) > 1 and problem(410, "cluster_reset")

        def claim(body):
            return self.is_first_session() and queued(body)

        self.serve({ONCE: claim, WAIT: lambda _: b"", RENEW: renew}, SOON)
        self.assertEqual(self.outcome(DAILY, ttl=6, patience=3), "s")

    def test_a_waiter_whose_session_is_lost_in_an_outage_fails_as_unavailable(self):
        def down(_):
            return bool(self.bodies(ONCE)) and DOWN

        for job in (DAILY, {"slot": "s", "timeout": 2}):
            self.serve({ONCE: queued, WAIT: down, RENEW: down, OPEN: down}, SOON)
            self.assertRaises(palisade.Unavailable, self.outcome, job, ttl=1)

    def test_an_outage_is_logged_once(self):
        self.serve({SLOT: failing(3), ONCE: failing(3)})
        with mock.patch.object(_outage, "WARN_AFTER", 0.01), self.assertLogs("palisade", "WARNING") as logged:
            self.outcome(DAILY, key="logged", patience=PATIENCE)
        self.assertEqual(sum("job 'logged' is still waiting" in line for line in logged.output), 1)

    def test_other_errors_are_not_waited_for(self):
        for path in (SLOT, ONCE):
            self.serve({path: lambda _: problem(401, "unauthenticated")})
            self.assertRaises(palisade.Unauthenticated, self.outcome, DAILY)
        for cause in ("other_schedule", "slot_forgotten"):
            refusal = response({"status": 400, "code": "bad_request", "cause": cause, "detail": "the reason"}, 400)
            self.serve({ONCE: lambda _, refusal=refusal: refusal})
            self.assertRaisesRegex(palisade.Refused, "the reason", self.outcome, DAILY)
        self.serve({})
        untrusted = ssl.SSLCertVerificationError()
        untrusted.verify_message = "self-signed"
        with mock.patch.object(ssl.SSLObject, "do_handshake", side_effect=untrusted):
            url = f"https://{self.server.url}"
            self.assertRaisesRegex(palisade.Unavailable, "not trusted", self.outcome, DAILY, url=url)

    def test_a_close_ends_the_wait_at_every_step(self):
        for path in (SHARD, SLOT, OPEN, ONCE):
            self.serve({path: lambda _: DOWN})
            call = self.start(DAILY)
            until(lambda path=path: self.bodies(path))
            self.close(self.last)
            self.assertIsInstance(call.exception(PATIENCE), palisade.Closed, path)

    def test_jobs_in_a_dead_shard_hold_up_no_other_job(self):
        def shard(body):
            return response({"shard": int(body["key"] == "live"), "shards": 2})

        def slot(body):
            return DOWN if body["zone"] == "UTC" else problem(403, "not_allowed")

        self.serve({SHARD: shard, SLOT: slot})
        self.start(DAILY)
        for key in "abc":
            self.start(DAILY, key, self.last)
        until(lambda: len(self.bodies(SLOT)) > 8)
        self.assertRaises(palisade.NotAllowed, self.outcome, {**DAILY, "zone": "CET"}, key="live", client=self.last)

    def test_a_run_whose_grant_is_lost_in_an_outage_is_stopped_before_it_is_released(self):
        def down(_):
            return self.is_first_session() and DOWN

        self.serve({ONCE: down, RENEW: down})
        self.assertEqual(self.outcome(DAILY, ttl=2), "s")
        lost = self.bodies(ONCE)[0]
        release = {"session": lost["session"], "ticket": lost["ticket"]}
        until(lambda: release in self.bodies(RELEASE))
        (stop,) = (body for body in self.bodies(FINISH) if body["session"] == lost["session"])
        self.assertEqual((stop["holds"], stop["stopped"], stop["status"]), (lost["ticket"], True, 1))


class Tasks(Threads):
    def setUp(self):
        self.loop = asyncio.new_event_loop()
        thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        thread.start()
        self.addCleanup(self.loop.close)
        self.addCleanup(thread.join)
        self.addCleanup(self.loop.call_soon_threadsafe, self.loop.stop)

    def close(self, client):
        asyncio.run_coroutine_threadsafe(client.aclose(), self.loop).result(PATIENCE)

    def start(self, job, key="k", client=None, **settings):
        async def work(run):
            return run.slot

        self.last = client or self.client(palisade.aio.Client, **settings)
        return asyncio.run_coroutine_threadsafe(self.last.once(key, **job)(work)(), self.loop)

    def test_a_cancellation_ends_the_wait(self):
        async def main():
            job = self.client(palisade.aio.Client).once("k", **DAILY)
            call = asyncio.create_task(job.run(self.fail))
            await asyncio.to_thread(until, lambda: self.bodies(SLOT))
            call.cancel()
            await asyncio.wait([call])
            return call.cancelled()

        self.serve({SLOT: lambda _: DOWN})
        self.assertTrue(asyncio.run_coroutine_threadsafe(main(), self.loop).result(PATIENCE))


async def survive_a_task_group(_):
    async def fail():
        raise ValueError

    with suppress(Exception):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())


class Successes(WithCluster, unittest.TestCase):
    def newest(self):
        return until(lambda: [(run.state, run.tries) for run in self.rival.runs(self.key) if run.state != "running"])[0]

    def test_an_exit_with_status_0_is_a_stopped_run(self):
        for code in (None, 0, False):
            with self.assertLogs("palisade", "WARNING") as logged, self.assertRaises(SystemExit) as caught:
                self.client.once(self.key, slot="s").run(lambda _, code=code: sys.exit(code))
            self.assertEqual((caught.exception.code, self.newest()), (code, ("failed", 0)))
            self.assertIn("is not done", logged.output[0])

    def test_a_job_that_a_signal_handler_exits_is_a_stopped_run(self):
        start = """
            import asyncio, signal, sys, time, palisade
            signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
            def block(run):
                print("running")
                time.sleep(3600)
            async def block_loop(run):
                block(run)
            async def wait(run):
                asyncio.get_running_loop().call_soon(print, "running")
                await asyncio.sleep(3600)
            """
        calls = ["palisade.once(KEY, slot='s').run(block)"]
        calls += [f"asyncio.run(palisade.aio.once(KEY, slot='s').run({work}))" for work in ("block_loop", "wait")]
        for call in calls:
            program = self.script(start + call)
            self.assertEqual(program.stdout.readline(), "running\n")
            program.send_signal(signal.SIGTERM)
            self.assertEqual(program.wait(), 0)
            self.until_claims(0, 0)
            self.assertEqual(self.newest(), ("failed", 0), call)

    def outcome(self, work, tries=2):
        """Whether the call was cancelled, and the record of its run. Each call has a new key."""

        async def main():
            async with palisade.aio.Client() as client:
                call = asyncio.create_task(client.once(self.key, slot="s", tries=tries).run(work))
                await asyncio.wait([call])
                return call.cancelled() or not call.result()

        self.key += "x"
        return asyncio.run(main()), *self.newest()

    @unittest.skipIf(sys.version_info < (3, 11), "a task does not count its cancellations")
    def test_a_job_that_returns_after_a_cancellation_is_not_done(self):
        async def pending(_):
            asyncio.current_task().cancel()

        async def swallow(_):
            asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

        async def swallow_around_group(_):
            asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)
            with suppress(asyncio.CancelledError):
                async with asyncio.TaskGroup() as group:
                    group.create_task(asyncio.Event().wait())

        async def swallow_after_group(run):
            await survive_a_task_group(run)
            await swallow(run)

        for work in (pending, swallow, swallow_around_group, swallow_after_group):
            self.assertEqual(self.outcome(work), (True, "failed", 0), work)
        self.assertEqual(self.outcome(swallow, tries=1), (True, "failed", 1))

    @unittest.skipIf(sys.version_info < (3, 11), "asyncio has neither timeouts nor task groups")
    def test_a_job_that_handles_its_own_timeout_or_failed_task_is_done(self):
        async def time_out(_):
            with suppress(TimeoutError):
                async with asyncio.timeout(0):
                    await asyncio.Event().wait()

        for work in (time_out, survive_a_task_group):
            self.assertEqual(self.outcome(work), (False, "done", 1), work)

    def test_a_cancellation_after_a_job_has_returned_leaves_it_done(self):
        async def work(_):
            asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)

        self.assertEqual(self.outcome(work)[1:], ("done", 1))

    def test_a_process_that_ends_inside_a_job_is_not_done(self):
        self.output(
            self.script("import os, palisade\npalisade.Client(ttl=2).once(KEY, slot='s').run(lambda _: os._exit(0))")
        )
        self.assertEqual(self.newest(), ("lost", 1))

    def test_a_grant_that_an_outage_has_swallowed_uses_no_attempt(self):
        """The session lapses only in the client, as it does when the cluster restarts."""

        def swallow(claim, ticket, grant):
            patch.stop()
            ticket.session.end(palisade._session.LAPSED, has_lapsed=True)
            raise palisade.Unavailable("no response")

        patch = mock.patch("palisade._claim.Claim._believe", swallow)
        patch.start()
        self.assertTrue(self.client.once(self.key, slot="s", tries=1).run(lambda _: None))
        self.assertEqual(self.newest(), ("done", 1))

    def test_two_schedules_on_one_key_are_an_error(self):
        self.assertTrue(self.client.once(self.key, schedule="0 0 29 2 *", zone="UTC").run(lambda _: None))
        with self.assertRaises(palisade.Refused) as caught:
            self.rival.once(self.key, schedule="0 0 29,30 2 *", zone="UTC").run(self.fail)
        self.assertEqual(caught.exception.cause, "other_schedule")
