"""Puts the application of each language through the events of production. README.md says what the applications do."""

import importlib
import json
import select
import socket
import urllib.request
from concurrent.futures import as_completed

from servers import until

from instances import new_trace

WAIT, HOLD = "palisade.wait", "palisade.hold"


def balances(requests):
    """Each balance occurs once only if no two requests have held the lock together."""
    results = [request.result() for request in requests]
    assert [it for it in results if it[0] != 200] == []
    return sorted(body["balance"] for _, body in results)


def test_a_burst_on_one_key_is_served_and_stalls_no_other_key(app, site):
    bank = site.start(app)
    assert bank.book("busy", -1).result()[0] == 409
    post(site, "locks/acquire", key="account/busy", resource="bank://accounts/busy", open={"ttl_ms": 120_000})
    burst = [bank.book("busy") for _ in range(100)]
    until(lambda: site.claims("account/busy")[1])
    assert balances([bank.book("other")]) == [1]
    assert not any(request.done() for request in burst)
    post(site, "locks/force-release", key="account/busy", epoch=holder_epoch(site, "account/busy"), reason="test")
    assert balances(burst) == list(range(1, 101))


def test_a_failover_fails_no_request(app, site):
    bank = site.start(app)
    leader = site.cluster.nodes[site.ask("status")[0]["leader"] - 1]
    burst = [bank.book("busy") for _ in range(100)]
    next(as_completed(burst))
    leader.stop()
    assert balances([*burst, bank.book("busy")]) == list(range(1, 102))


def test_sigterm_lets_a_holder_finish_and_leaves_no_session(app, site):
    bank = site.start(app, ttl=120)
    with site.slow_holder(bank, "a") as request:
        bank.terminate()
        until(lambda: not bank.is_listening())
        assert site.claims("account/a") == (1, 0)
    assert balances([request]) == [1]
    bank.await_exit()
    assert site.ask("sessions") == []


def test_a_job_keeps_its_lock_through_a_long_synchronous_call(app, site):
    ttl = 6
    first, second = site.start(app, ttl), site.start("fastapi")
    first.report_hangs.touch()
    running = first.report("2026-03-01")
    until(lambda: running.done() or first.report_running.exists())
    waiting = second.report("2026-03-01")
    # The job's lease would have ended before this one, which nobody renews.
    post(site, "locks/acquire", key="canary", advisory=True, open={"ttl_ms": 1500 * ttl})
    post(site, "locks/acquire", key="canary", advisory=True, open={"ttl_ms": 120_000}, wait_ms=40_000)
    assert not waiting.done(), waiting.result()
    first.report_running.unlink()
    assert (running.result(), waiting.result()) == ((200, {"ran": True}), (200, {"ran": False}))
    assert site.db.execute("SELECT day FROM reports").fetchall() == [("2026-03-01",)]


def test_a_waiter_finds_the_request_that_held_its_lock_in_another_language(app, site):
    ours, theirs = site.start(app), site.start("fastapi")
    scenes = []
    for account, holder, waiter in [("a", ours, theirs), ("b", theirs, ours), ("zürich", ours, ours)]:
        key, held, waits = f"account/{account}", new_trace(), [new_trace() for _ in range(5)]
        account = urllib.request.quote(account)
        with site.slow_holder(holder, account, held) as request:
            # Most of these callers queue inside their client.
            requests = [waiter.book(account, trace=trace) for trace in waits]
            until(lambda key=key: site.claims(key)[1] == 2)
            assert waiter.call("GET", "/health")[0] == 200
        assert balances([request, *requests]) == [1, 2, 3, 4, 5, 6]
        scenes.append((key, holder, held, waits))
    job = new_trace()
    assert [ours.report("2026-03-01", job).result()[1]["ran"] for _ in range(2)] == [True, False]
    for instance in (ours, theirs):
        instance.terminate()
        instance.await_exit()

    collector = site.collector
    holds = {span.attributes["palisade.fence"]: span for span in collector.spans if span.name == HOLD}
    for key, holder, held, traces in scenes:
        [hold] = collector.find(HOLD, held)
        assert (hold.attributes["palisade.key"], hold.attributes["palisade.outcome"]) == (key, "released")
        assert collector.request_of(hold).service == holder.service
        assert "palisade.holder.epoch" not in collector.find(WAIT, held)[0].attributes
        waits = [span for trace in traces for span in collector.find(WAIT, trace)]
        assert len(waits) == len(traces) and all(map(collector.request_of, waits))
        # A request may have reached the client only after the release.
        behind = [wait for wait in waits if wait.start < hold.end]
        assert len(behind) >= 2
        for wait in behind:
            assert holds[wait.attributes["palisade.holder.fence"]] is hold
            assert wait.attributes["palisade.holder.epoch"] == hold.attributes["palisade.epoch"]
            assert wait.attributes["palisade.outcome"] == "granted"
    assert sorted(span.attributes["palisade.outcome"] for span in collector.find(WAIT, job)) == ["done", "granted"]

    traced = {trace for _, _, held, waits in scenes for trace in (held, *waits)} | {job}
    assert [span for span in collector.spans if span.trace in traced and "/v1/" in str(span.attributes)] == []

    def counts(name):
        points = collector.histograms[ours.service, name]
        assert all(set(labels) == {"palisade.kind", "palisade.outcome"} for labels, _ in points)
        return {(labels["palisade.kind"], labels["palisade.outcome"]): count for labels, count in points}

    assert counts(f"{WAIT}.duration") == {("lock", "granted"): 12, ("job", "granted"): 1, ("job", "done"): 1}
    assert counts(f"{HOLD}.duration") == {("lock", "released"): 12, ("job", "released"): 1}


def test_its_unit_tests_pass_and_never_reach_the_real_cluster(app, site, build):
    with socket.create_server(("127.0.0.1", 0)) as production:
        address = f"127.0.0.1:{production.getsockname()[1]}"
        variables = {"PALISADE_URL": f"http://{address}", "PALISADE_ENDPOINTS": address}
        importlib.import_module(f"app_{app}").unit_tests(build(app)[0], variables | site.db.variables)
        assert select.select([production], [], [], 0)[0] == [], "a test has connected to production"
    assert site.db.value("SELECT count(*) FROM palisade_floor")


def post(site, path, **body):
    url = site.cluster.variables["PALISADE_URL"].partition(",")[0]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{url}/v1/{path}", json.dumps(body).encode()) as response:
        assert response.status == 200
        return json.load(response)


def holder_epoch(site, key):
    return post(site, "locks/describe", key=key)["holders"][0]["epoch"]
