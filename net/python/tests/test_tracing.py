"""Spans and histograms, with the real SDK of OpenTelemetry, and tools that patch the standard library."""

import asyncio
import threading
import unittest
from collections import Counter
from contextvars import ContextVar
from unittest import mock

import palisade

from .support import HOUR, PATIENCE, Server, WithCluster, granting, in_thread, lapse, need, renew, response, until

WAIT, HOLD = "palisade.wait", "palisade.hold"


def field(span, name):
    return span.attributes.get(f"palisade.{name}")


class Traced(WithCluster):
    def setUp(self):
        super().setUp()
        need("opentelemetry"), need("opentelemetry.sdk")
        from opentelemetry.sdk.metrics import MeterProvider
        from opentelemetry.sdk.metrics.export import InMemoryMetricReader
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import SimpleSpanProcessor
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

        self.exporter, self.reader, self.provider = InMemorySpanExporter(), InMemoryMetricReader(), TracerProvider()
        self.provider.add_span_processor(SimpleSpanProcessor(self.exporter))
        # A process can set its providers only once.
        self.use("opentelemetry.trace.get_tracer_provider", self.provider)
        self.use("opentelemetry.metrics.get_meter_provider", MeterProvider([self.reader]))

    def use(self, name, provider):
        patch = mock.patch(name, lambda: provider)
        patch.start()
        self.addCleanup(patch.stop)

    def spans(self, name):
        return [it for it in self.exporter.get_finished_spans() if it.name == name and self.key in field(it, "key")]

    def outcomes(self, name):
        return [field(span, "outcome") for span in self.spans(name)]

    def points(self, name):
        (scope,) = self.reader.get_metrics_data().resource_metrics[0].scope_metrics
        (metric,) = (metric for metric in scope.metrics if metric.name == f"{name}.duration")
        self.assertEqual((scope.scope.name, metric.unit), ("palisade", "s"))
        return metric.data.data_points

    def counts(self, name):
        return {tuple(point.attributes.values()): point.count for point in self.points(name)}

    def until_queued(self, client, callers):
        def line():
            return client._core().queues._lines.get(self.key)

        until(lambda: (it := line()) and len(it.queued) + len(it.sent) == callers)


class Spans(Traced, unittest.TestCase):
    def test_both_spans_are_children_of_the_callers_span_and_never_current(self):
        from opentelemetry.trace import get_current_span

        self.key += "/zürich"
        with self.provider.get_tracer("test").start_as_current_span("request") as request, self.lock() as lock:
            self.assertIs(get_current_span(), request)
        (wait,), (hold,) = self.spans(WAIT), self.spans(HOLD)
        self.assertEqual([wait.parent, hold.parent], [request.get_span_context()] * 2)
        common, epoch = {"palisade.key": self.key, "palisade.kind": "lock"}, lock.epoch
        self.assertEqual(dict(wait.attributes), common | {"palisade.outcome": "granted"})
        own = {"palisade.outcome": "released", "palisade.fence": f"{self.key}@{epoch}/{epoch}", "palisade.epoch": epoch}
        self.assertEqual(dict(hold.attributes), common | own)
        self.assertEqual([self.counts(WAIT), self.counts(HOLD)], [{("lock", "granted"): 1}, {("lock", "released"): 1}])
        self.assertEqual(self.points(WAIT)[0].explicit_bounds[::6], (0.001, 1, 1800))

    def test_every_waiter_names_the_first_holder_even_from_the_clients_own_queue(self):
        def work():
            with self.lock():
                pass

        for holder in (self.rival, self.client):
            self.exporter.clear()
            with self.lock(holder):
                waiters = [in_thread(work) for _ in range(6)]
                self.until_queued(self.client, 6)
                self.until_claims(1, 2)
            for waiter in waiters:
                waiter.result(PATIENCE)
            first, (free, *behind) = min(self.spans(HOLD), key=lambda span: field(span, "epoch")), self.spans(WAIT)
            self.assertIsNone(field(free, "holder.epoch"))
            self.assertEqual([field(span, "holder.fence") for span in behind], [field(first, "fence")] * 6)
            owners = {field(span, "holder.owner") for span in behind}
            self.assertEqual([owner == "rival" for owner in owners], [holder is self.rival])

    def test_a_caller_names_no_holder_that_had_left_before_it_came(self):
        first = self.lock().acquire()
        second = in_thread(self.lock().acquire)
        self.until_claims(1, 1)
        first.release()
        second = second.result(PATIENCE)
        self.assertFalse(in_thread(lambda: self.lock().acquire(timeout=0.01)).result(PATIENCE))
        self.assertEqual([field(span, "holder.epoch") for span in self.spans(WAIT)], [None, first.epoch, second.epoch])

    def test_a_shared_holder_or_a_place_is_named_without_a_fence(self):
        for key, held, wanted in ((self.a, {"shared": True}, {}), (self.b, {"of": 1}, {"of": 1})):
            with self.rival.lock(key, advisory=True, **held) as holder:
                for timeout in (0, 0.01):
                    self.assertFalse(self.client.lock(key, advisory=True, **wanted).acquire(timeout=timeout))
                    seen = [field(self.spans(WAIT)[-1], name) for name in ("outcome", "holder.epoch", "holder.fence")]
                    self.assertEqual(seen, ["busy", holder.epoch, None])

    def test_a_wait_that_is_cancelled_or_refused_says_so(self):
        async def main(client):
            waiter = asyncio.ensure_future(self.lock(client).acquire())
            await asyncio.to_thread(self.until_claims, 1, 1)
            waiter.cancel()
            await asyncio.wait([waiter])

        with self.lock(self.rival):
            self.run_with(main)
        self.assertRaises(palisade.Refused, self.client.lock(self.key + "x" * 600, advisory=True).acquire)
        self.assertEqual(self.outcomes(WAIT), ["granted", "canceled", "error"])
        self.assertEqual([span.status.is_ok for span in self.spans(WAIT)], [True, True, False])

    def test_a_hold_ends_once_at_any_kind_of_loss(self):
        def forced(lock):
            self.force(lock)
            renew(self.client)

        ways = [forced, lambda _: lapse(self.client), lambda lock: lock.lost.wait(PATIENCE)]
        for count, (key, lose, max_hold) in enumerate(zip((self.a, self.b, self.c), ways, (None, None, 0.2)), 1):
            lock = self.client.lock(key, advisory=True, max_hold=max_hold).acquire()
            lose(lock)
            until(lambda count=count: len(self.spans(HOLD)) == count)
            self.assertRaises(palisade.LockLost, lock.release)
        # Only the release or the job's result reveals these losses.
        with self.assertRaises(palisade.LockLost), self.lock() as lock:
            self.force(lock)
        self.assertRaises(palisade.NotRecorded, self.client.once(self.key + "/job", slot="s").run, self.force)
        self.assertEqual(
            [(field(span, "outcome"), span.status.is_ok) for span in self.spans(HOLD)], [("lost", False)] * 5
        )

    def test_a_close_ends_a_hold_that_is_never_released(self):
        self.lock().acquire()
        self.client._core.release_and_close()
        until(lambda: self.outcomes(HOLD) == ["lost"])

    def test_a_reentered_lock_has_one_hold_until_its_last_level_ends(self):
        outer, inner = (self.lock(reentrant=True).acquire() for _ in range(2))
        outer.release()
        self.assertEqual(self.spans(HOLD), [])
        inner.release()
        self.assertEqual((self.outcomes(WAIT), self.outcomes(HOLD)), (["granted"], ["released"]))

    def test_each_key_of_a_set_has_spans_but_elections_members_and_registrations_have_none(self):
        with self.client.lock_all([self.a, self.b], advisory=True), self.client.elect(self.c):
            self.client.register(self.key, "v").release()
        member = self.new_client(ttl=3)
        member.share(self.key + "/pool", 1, lambda _: in_thread(member.close), advisory=True)
        for name in (WAIT, HOLD):
            self.assertCountEqual([field(span, "key") for span in self.spans(name)], [self.a, self.b])

    def test_a_job_has_one_wait_for_each_call(self):
        job = self.client.once(self.key, schedule="0 0 1 1 *", zone="UTC", retry_after=0.05)
        self.assertRaises(ZeroDivisionError, job.run, lambda _: 1 / 0)
        self.assertEqual([job.run(lambda _: None) for _ in range(2)], [True, False])
        self.assertEqual(self.counts(WAIT), {("job", "granted"): 2, ("job", "done"): 1})
        self.assertEqual(self.counts(HOLD), {("job", "released"): 2})

    def test_only_a_recorded_wait_changes_its_request_and_all_are_measured(self):
        from opentelemetry.sdk.trace import TracerProvider, sampling

        server = Server(self, granting)
        client = self.new_client(server.url)
        for provider in (self.provider, TracerProvider(sampling.ALWAYS_OFF)):
            self.use("opentelemetry.trace.get_tracer_provider", provider)
            self.lock(client).acquire().release()
        self.assertEqual([body["wait_ms"] for path, body in server.requests if "acquire" in path], [1, 1000])
        self.assertEqual((len(self.spans(WAIT)), self.counts(WAIT)), (1, {("lock", "granted"): 2}))

    def test_a_provider_that_raises_breaks_no_lock(self):
        spans = ("", ".is_recording", ".set_attributes", ".end")
        faults = ["get_tracer", *(f"get_tracer.return_value.start_span{it and '.return_value'}{it}" for it in spans)]
        faults += ["get_meter", "get_meter.return_value.create_histogram.return_value.record"]
        for fault in faults:
            provider = mock.Mock(**{f"{fault}.side_effect": ZeroDivisionError})
            self.use("opentelemetry.trace.get_tracer_provider", provider)
            self.use("opentelemetry.metrics.get_meter_provider", provider)
            with self.lock():
                self.assertEqual(self.claims(), (1, 0))
            self.assertEqual(self.claims(), (0, 0))

    def test_an_exporter_that_hangs_at_a_loss_holds_up_no_renewal(self):
        client, has_begun, may_end = self.new_client(ttl=3), threading.Event(), threading.Event()
        self.addCleanup(may_end.set)
        lock = self.lock(client).acquire()
        with mock.patch.object(self.exporter, "export", lambda _: has_begun.set() or may_end.wait(PATIENCE)):
            self.force(lock)
            self.assertTrue(has_begun.wait(PATIENCE))
            (session,) = client._core().shards.sessions.values()
            renewed = session._renewed
            until(lambda: session._renewed > renewed + 1.5)


class Tools(WithCluster, unittest.TestCase):
    def test_opentelemetry_is_not_imported_and_can_be_configured_late(self):
        need("opentelemetry"), need("opentelemetry.sdk")
        source = """
            import sys, palisade
            lock = palisade.lock(KEY, advisory=True)
            lock.acquire().release()
            print("opentelemetry" in sys.modules)
            from opentelemetry import trace
            from opentelemetry.sdk.trace import TracerProvider, export
            lock.acquire().release()
            provider = TracerProvider()
            exporter = export.ConsoleSpanExporter(formatter=lambda span: span.name + " ")
            provider.add_span_processor(export.SimpleSpanProcessor(exporter))
            trace.set_tracer_provider(provider)
            lock.acquire().release()
        """
        self.assertEqual(self.output(self.script(source)).split(), ["False", WAIT, HOLD])

    def test_a_forked_child_leaves_the_open_spans_to_its_parent(self):
        need("opentelemetry"), need("opentelemetry.sdk")
        source = """
            import os, sys, palisade
            from opentelemetry import trace
            from opentelemetry.sdk.trace import TracerProvider, export
            trace.set_tracer_provider(provider := TracerProvider())
            exporter = export.ConsoleSpanExporter(formatter=lambda span: span.name + " ")
            provider.add_span_processor(export.SimpleSpanProcessor(exporter))
            with palisade.lock(KEY, advisory=True):
                if not os.fork():
                    sys.exit()
                os.wait()
        """
        self.assertEqual(self.output(self.script(source, PYTHONWARNINGS="ignore")).split(), [WAIT, HOLD])

    def test_no_thread_of_the_client_starts_in_the_context_of_a_request(self):
        request, seen, start = ContextVar("request", default=None), Counter(), threading.Thread.start

        def traced_start(thread):
            seen[request.get()] += 1
            start(thread)

        request.set("first")
        with mock.patch.object(threading.Thread, "start", traced_start), self.lock(max_hold=HOUR):
            self.client.register(self.a, "v").update("w")
            with self.client.follow(self.a) as views:
                next(views)
        self.assertEqual(list(seen), [None])

    def test_a_tool_that_replaces_the_http_classes_breaks_neither_a_lock_nor_a_takeover(self):
        gate = Server(self, lambda *_: response("taken over"))
        replaced = mock.patch.multiple("http.client", HTTPConnection=None, HTTPResponse=None)
        with replaced, self.lock(fence_at=f"http://{gate.url}") as lock:
            self.assertEqual(gate.heads[0]["Palisade-Fence"], lock.fence)
