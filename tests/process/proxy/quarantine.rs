//! Quarantine and forced releases over HTTP. An eviction stands in for the expiry, because the TTL is 5 minutes.

use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::kit::{Caller, Proxy, waiting_for};
use super::ties::{renewal, tie, until_closed};
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster, until};

const ACQUIRE: &str = "/v1/locks/acquire";
const CAMPAIGN: &str = "/v1/elections/campaign";
const FORCE: &str = "/v1/locks/force-release";

fn claim(key: &str) -> Value {
    json!({"key": key, "advisory": true, "quarantine": true, "open": {"ttl_ms": 300_000}})
}

fn claim_in(session: &Value, ticket: u64, key: &str) -> Value {
    json!({"key": key, "advisory": true, "quarantine": true, "session": session, "ticket": ticket})
}

fn batch(proxy: &Proxy, claims: impl IntoIterator<Item = Value>) -> Value {
    let calls: Value = claims.into_iter().map(|body| json!({"path": ACQUIRE, "body": body})).collect();
    proxy.post("/v1/batch", &json!({"calls": calls})).ok()["answers"].take()
}

fn holder(proxy: &Proxy, key: &str) -> Value {
    proxy.post("/v1/locks/describe", &json!({"key": key})).ok()["holders"][0].clone()
}

fn evict_into_quarantine(cluster: &Cluster, proxy: &Proxy, key: &str) {
    cluster.prints(&format!("palisade evict {} --reason test", holder(proxy, key)["session_id"]));
    assert_eq!(holder(proxy, key)["standing"], "quarantined", "{key}");
}

#[test]
fn only_its_holder_or_an_operator_frees_a_lock_with_quarantine() {
    let _one = one_cluster();
    let mut cluster = super::cluster();
    let proxy = Proxy::start(&cluster, "a", "");
    every_kind_of_lock_waits_for_an_operator(&cluster, &proxy);
    no_web_page_forces_a_release(&cluster, &proxy);
    a_close_frees_all(&proxy);
    a_dead_waiter_leaves_the_queue(&proxy);
    a_waiter_that_has_hung_up_gets_only_an_offer(&proxy);
    only_a_waiter_that_asks_for_it_gets_an_offer_between_polls(&proxy);
    a_broken_tie_frees_nothing(&mut cluster);
}

fn every_kind_of_lock_waits_for_an_operator(cluster: &Cluster, proxy: &Proxy) {
    for (key, field, value) in
        [("one", "shared", json!(false)), ("many", "shared", json!(true)), ("pool", "of", json!(1))]
    {
        let mut request = claim(key);
        request[field] = value;
        let epoch = proxy.post(ACQUIRE, &request).ok()["epoch"].take();
        evict_into_quarantine(cluster, proxy, key);
        request["shared"] = false.into();
        has(&proxy.post(ACQUIRE, &request).is(409, "held")["detail"].to_string(), "in quarantine");

        proxy.post(FORCE, &json!({"key": key, "epoch": "999", "reason": "test"})).is(409, "not_held");
        let force = json!({"key": key, "epoch": epoch, "reason": "test"});
        let forced = proxy.post(FORCE, &force).ok();
        assert_eq!(batch(proxy, [request])[0]["status"], 200);
        assert_eq!(proxy.post(FORCE, &force).ok(), forced, "a retry must spare the next holder");
        evict_into_quarantine(cluster, proxy, key);
    }
}

fn no_web_page_forces_a_release(cluster: &Cluster, proxy: &Proxy) {
    proxy.holder("kept");
    let force = json!({"key": "kept", "epoch": holder(proxy, "kept")["epoch"], "reason": "test"});
    let batch = json!({"calls": [{"path": FORCE, "body": force}]});
    for (path, body) in [(FORCE, force), ("/v1/batch", batch)] {
        for origin in ["Origin: http://localhost", "Origin: https://example.org"] {
            proxy.tcp().with(origin).post(path, &body).is(403, "foreign_origin");
        }
        let admin = TcpStream::connect(("127.0.0.1", cluster.port(1) + 100)).expect("a connection");
        assert_eq!(Caller::on(admin).post(path, &body).status, 404);
    }
    assert_eq!(holder(proxy, "kept")["standing"], "live");
}

/// The session has more locks than one refusal of the leader names.
fn a_close_frees_all(proxy: &Proxy) {
    let (session, key) = (proxy.holder("{closed}1"), |ticket: u64| format!("{{closed}}{ticket}"));
    let answers = batch(proxy, (2..40).map(|ticket| claim_in(&session, ticket, &key(ticket))));
    assert!(answers.as_array().expect("answers").iter().all(|answer| answer["status"] == 200), "{answers}");
    proxy.post("/v1/sessions/close", &json!({"session": session})).ok();
    assert_eq!(renewal(proxy, &session), 410);
    (1..40).for_each(|ticket| assert_eq!(holder(proxy, &key(ticket)), Value::Null));
}

fn a_dead_waiter_leaves_the_queue(proxy: &Proxy) {
    proxy.holder("awaited");
    let mut request = waiting_for("awaited");
    request["quarantine"] = true.into();
    let session = batch(proxy, [request])[0]["body"]["session"].take();
    drop(tie(proxy, &session));
    until_closed(proxy, &session);
}

fn a_waiter_that_has_hung_up_gets_only_an_offer(proxy: &Proxy) {
    let first = proxy.holder("{polled}k");
    let mut request = claim_in(&proxy.holder("{polled}other"), 2, "{polled}k");
    request["wait_ms"] = 30_000.into();
    let mut waiter = proxy.unix();
    waiter.send(ACQUIRE, &request).stream.get_ref().shutdown(std::net::Shutdown::Write).expect("a socket");
    assert_eq!(waiter.answer().status, 202);
    // A release may overtake the leader's own commands, but this claim follows them.
    proxy.holder("{polled}later");
    proxy.post("/v1/sessions/close", &json!({"session": first})).ok();
    until("the offer is withdrawn", || is_left_alone(proxy, "{polled}k"));
}

fn is_left_alone(proxy: &Proxy, key: &str) -> Option<()> {
    let described = proxy.post("/v1/locks/describe", &json!({"key": key})).ok();
    assert_eq!(described["holders"], json!([]));
    (described["waiting"] == 0).then_some(())
}

/// A caller of an earlier release may pause between two polls, so only `offer` makes a turn in that pause an offer.
fn only_a_waiter_that_asks_for_it_gets_an_offer_between_polls(proxy: &Proxy) {
    let cases = [(true, "polls"), (true, "pauses"), (true, "batches"), (false, "pauses"), (false, "batches")];
    for (path, (offer, then)) in [ACQUIRE, CAMPAIGN].into_iter().flat_map(|path| cases.map(|it| (path, it))) {
        let [key, other, later] =
            ["k", "other", "later"].map(|name| format!("{{{path}{offer}{then}}}{name}"));
        let mut request = match path {
            ACQUIRE => claim(&key),
            _ => json!({"key": key, "open": {"ttl_ms": 300_000}}),
        };
        let first = proxy.post(path, &request).ok()["session"].take();
        request.as_object_mut().expect("a request").remove("open");
        (request["session"], request["ticket"]) = (proxy.holder(&other), 2.into());
        (request["wait_ms"], request["offer"]) = (10.into(), offer.into());
        if then == "batches" {
            let calls = json!({"calls": [{"path": path, "body": request}]});
            assert_eq!(proxy.post("/v1/batch", &calls).ok()["answers"][0]["status"], 202);
        } else {
            assert_eq!(proxy.post(path, &request).status, 202);
        }
        let mut waiter = proxy.unix();
        if then == "polls" {
            request["wait_ms"] = 30_000.into();
            waiter.send(path, &request);
        }
        proxy.holder(&later);
        proxy.post("/v1/sessions/close", &json!({"session": first})).ok();
        match (offer, then) {
            (_, "polls") => assert_eq!(waiter.answer().status, 200),
            (true, _) => until("the offer is withdrawn", || is_left_alone(proxy, &key)),
            (false, _) => until("the key is granted", || holder(proxy, &key).is_object().then_some(())),
        }
    }
    let plain = json!({"key": "plain", "advisory": true, "offer": true});
    has(&proxy.post(ACQUIRE, &plain).is(400, "bad_request")["detail"].to_string(), "add `quarantine`");
}

/// The proxy of the tie never sees the claim. Its close also reaches a leader that has only just started.
fn a_broken_tie_frees_nothing(cluster: &mut Cluster) {
    let proxy = Proxy::start(cluster, "claims", "");
    let session = proxy.holder("{tied}plain");
    for is_restarted in [false, true] {
        let mut other = Proxy::start(cluster, "ties", "");
        let tied = tie(&other, &session);
        proxy.post(ACQUIRE, &claim_in(&session, 2, "{tied}k")).ok();
        if is_restarted {
            cluster.kill_all();
        }
        drop(tied);
        if is_restarted {
            cluster.start_all();
        }
        until("the proxy has tried to close", || (other.tcp().metric("ties") == 0).then_some(()));
        proxy.tcp().retrying().post("/v1/sessions/renew", &json!({"session": session})).ok();
        other.process.signal(Signal::TERM);
        other.process.wait();
    }
    evict_into_quarantine(cluster, &proxy, "{tied}k");
}
