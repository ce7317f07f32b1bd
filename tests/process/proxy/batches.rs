//! Many calls in one request, and one wait for many claims.

use serde_json::{Value, json};

use super::kit::{Proxy, includes};
use crate::support::{Cluster, one_cluster, until};

pub(super) fn batch(calls: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    let calls: Vec<_> = calls.into_iter().map(|(path, body)| json!({"path": path, "body": body})).collect();
    json!({"calls": calls})
}

fn queue_for(session: &Value, ticket: u64, key: &str) -> (&'static str, Value) {
    let body = json!({"session": session, "ticket": ticket, "key": key, "advisory": true, "wait_ms": 60_000});
    ("/v1/locks/acquire", body)
}

fn release(session: &Value, ticket: u64) -> (&'static str, Value) {
    ("/v1/release", json!({"session": session, "ticket": ticket}))
}

#[test]
fn calls_travel_in_batches_and_claims_share_a_wait() {
    let _one = one_cluster();
    let cluster = super::cluster();
    let both = [Proxy::start(&cluster, "a", ""), Proxy::start(&cluster, "b", "")];
    each_call_gets_the_answer_of_a_single_request(&both);
    a_bad_batch_or_wait_is_told_why(&both[0]);
    one_wait_hears_of_claims_that_another_proxy_has_queued(&both);
    quotas_count_each_call_in_its_own_lane(&cluster);
    the_reads_of_a_batch_have_a_bound_together(&both[0]);
}

fn the_reads_of_a_batch_have_a_bound_together(proxy: &Proxy) {
    let session = proxy.holder("{big}");
    for ticket in 2..=16 {
        let (key, value) = (format!("{{big}}{ticket}"), "v".repeat(16_000));
        proxy
            .post("/v1/keys/put", &json!({"session": session, "ticket": ticket, "key": key, "value": value}))
            .ok();
    }
    let lists = vec![("/v1/keys/list", json!({"prefix": "{big}", "consistency": "stale"})); 150];
    until("the last lists are refused", || {
        let answer = proxy.post("/v1/batch", &batch(lists.iter().cloned()));
        assert!(answer.text.len() < 33 << 20);
        answer.text.contains(r#""code":"too_large""#).then_some(())
    });
}

fn each_call_gets_the_answer_of_a_single_request(both: &[Proxy; 2]) {
    let (session, _other) = (both[0].holder("{b}mine"), both[0].holder("{b}held"));
    let calls = batch([
        queue_for(&session, 2, "{b}free"),
        queue_for(&session, 3, "{b}held"),
        ("/v1/locks/acquire", json!({"session": session, "ticket": 4, "key": "{b}held"})),
        release(&session, 1),
        ("/v1/locks/describe", json!({"key": "{b}held"})),
        ("/v1/cluster/id", Value::Null),
        ("/v1/sessions/renew", json!({"session": session})),
        ("/v1/batch", json!({})),
        ("/v1/watch", json!({"prefix": ""})),
        ("/v1/nothing", json!({})),
    ]);
    let alone = json!({"status": 400, "body": {"code": "bad_request", "field": "path"}});
    // The second time is a retry.
    let epochs = both.each_ref().map(|proxy| {
        let answers = json!([
            {"status": 200, "body": {"state": "granted", "ticket": 2}},
            {"status": 202, "body": {"state": "queued", "ticket": 3, "place": 0}},
            {"status": 400, "body": {"status": 400, "field": "resource"}},
            {"status": 200, "body": {"outcome": "released"}},
            {"status": 200, "body": {"holding": 1}},
            {"status": 200},
            alone, alone, alone,
            {"status": 404, "body": {"code": "no_route"}},
        ]);
        let answered = proxy.post("/v1/batch", &calls).ok();
        includes(&answered["answers"], answers);
        answered["answers"][0]["body"]["epoch"].clone()
    });
    assert!(epochs[0].is_string() && epochs[0] == epochs[1], "{epochs:?}");
    assert_eq!(both[1].tcp().metric(r#"requests_total{route="/v1/release",status="200"}"#), 1);
}

fn a_bad_batch_or_wait_is_told_why(proxy: &Proxy) {
    let (session, id) = (proxy.holder("bad"), ("/v1/cluster/id", json!({})));
    for (path, body, field) in [
        ("/v1/batch", batch([]), "calls"),
        ("/v1/batch", batch(vec![id.clone(); 257]), "calls"),
        ("/v1/batch", batch([id.clone(), ("/v1/release", json!([1]))]), "calls[1].body"),
        ("/v1/wait", json!({"session": session, "tickets": [], "wait_ms": 1}), "tickets"),
        ("/v1/wait", json!({"session": session, "tickets": vec![1; 10_001], "wait_ms": 1}), "tickets"),
    ] {
        assert_eq!(proxy.post(path, &body).is(400, "bad_request")["field"], field);
    }
    proxy.post("/v1/batch", &batch(vec![id; 256])).ok();
}

fn one_wait_hears_of_claims_that_another_proxy_has_queued([a, b]: &[Proxy; 2]) {
    let (holder, session) = (a.holder("{w}holder"), a.holder("{w}waiter"));
    for session in [&holder, &session] {
        a.post("/v1/batch", &batch((2..=201).map(|n| queue_for(session, n, &format!("{{w}}{n}"))))).ok();
    }
    let wait = |tickets: &[u64]| json!({"session": session, "tickets": tickets, "wait_ms": 60_000});
    let mut tickets: Vec<u64> = (2..=201).collect();

    // Whichever wait reaches the leader later ends the other, and remains to hear of the grant.
    for (proxies, ticket) in [([a, b], 2), ([b, b], 3)] {
        let (done, ended) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            for mut caller in proxies.map(Proxy::tcp) {
                let (done, body) = (done.clone(), wait(&[ticket, 201]));
                scope.spawn(move || done.send(caller.post("/v1/wait", &body).ok()).expect("a receiver"));
            }
            assert_eq!(ended.recv().expect("an answer"), json!({"granted": [], "ask_again": []}));
            a.post("/v1/batch", &batch([release(&holder, ticket)])).ok();
        });
        let key = format!("{{w}}{ticket}");
        let epoch = a.post("/v1/locks/describe", &json!({"key": key})).ok()["epoch"].take();
        let grant = json!({"state": "granted", "ticket": ticket, "key": key, "epoch": epoch});
        includes(&ended.recv().expect("an answer"), json!({"granted": [grant], "ask_again": []}));
    }

    // These are granted while nobody waits.
    a.post("/v1/batch", &batch((2..=200).map(|n| release(&holder, n)))).ok();
    while tickets != [201] {
        let answer = b.post("/v1/wait", &wait(&tickets)).ok();
        let granted = answer["granted"].as_array().expect("a list");
        assert!(!granted.is_empty());
        tickets.retain(|ticket| granted.iter().all(|grant| grant["ticket"] != *ticket));
    }
    a.post("/v1/batch", &batch([release(&session, 201)])).ok();
    assert_eq!(b.post("/v1/wait", &wait(&tickets)).ok(), json!({"granted": [], "ask_again": [201]}));
    a.post("/v1/sessions/close", &json!({"session": session})).ok();
    b.post("/v1/wait", &wait(&tickets)).is(410, "session_ended");
}

fn quotas_count_each_call_in_its_own_lane(cluster: &Cluster) {
    let proxy = Proxy::start(cluster, "narrow", "--requests-max 4");
    let session = proxy.holder("{q}1");
    let claims = (2..=7).map(|n| queue_for(&session, n, &format!("{{q}}{n}")));
    let calls = batch(claims.chain([release(&session, 1)]));
    // A call that is answered at once frees its place for the next one.
    until("two calls are over the quota", || {
        let answers = proxy.post("/v1/batch", &calls).ok();
        let statuses: Vec<_> = (0..7).map(|at| answers["answers"][at]["status"].clone()).collect();
        (statuses == [200, 200, 200, 200, 429, 429, 200]).then_some(())
    });
}
